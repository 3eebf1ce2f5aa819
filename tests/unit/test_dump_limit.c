/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests that each VM has its own limit of memory dumps in one directory. */
#include <stdlib.h>
#include <string.h>

#include <glib.h>

#include "daemon/broadcast.h"
#include "daemon/guest_watch.h"
#include "daemon/qemu_monitor.h"
#include "daemon/qemu_process.h"
#include "loop_help.h"

static struct kmr_daemon context;
static bool dumped, refused;

/* These functions stand in for the rest of the daemon. */

void kmr_broadcast_event(struct kmr_daemon *daemon G_GNUC_UNUSED,
                         const char *vm G_GNUC_UNUSED,
                         const char *from G_GNUC_UNUSED,
                         const char *to G_GNUC_UNUSED,
                         const char *reason G_GNUC_UNUSED)
{
}

int kmr_qemu_call_libvirt(struct kmr_vm *vm G_GNUC_UNUSED,
                          enum kmr_virt_op op G_GNUC_UNUSED, const char *text,
                          uint32_t timeout_ms G_GNUC_UNUSED,
                          kmr_virt_cb cb G_GNUC_UNUSED)
{
    dumped = g_file_set_contents(text, "", 0, NULL);
    return 0;
}

void kmr_qemu_command_done(struct kmr_vm *vm G_GNUC_UNUSED,
                           enum kmr_command command G_GNUC_UNUSED,
                           uint32_t tag G_GNUC_UNUSED, bool ok,
                           bool maybe G_GNUC_UNUSED,
                           const char *reason G_GNUC_UNUSED)
{
    refused = !ok;
}

int kmr_qemu_monitor_send(struct kmr_vm *vm G_GNUC_UNUSED,
                          const char *command G_GNUC_UNUSED,
                          kmr_qmp_client_cb cb G_GNUC_UNUSED)
{
    return 0;
}

void kmr_qemu_on_power_off(struct kmr_vm *vm G_GNUC_UNUSED)
{
}

void kmr_vm_step(struct kmr_vm *vm G_GNUC_UNUSED,
                 struct kmr_event *event G_GNUC_UNUSED)
{
}

static bool is_decided(void *arg G_GNUC_UNUSED)
{
    return dumped || refused;
}

static void assert_five_dumps(const char *name)
{
    static struct kmr_vm vm = { .daemon = &context };

    g_strlcpy(vm.pair.vm, name, sizeof(vm.pair.vm));
    kmr_guest_watch_attach(&vm);
    for (unsigned i = 1; i <= 6; i++) {
        dumped = refused = false;
        assert_int_equal(kmr_guest_watch_dump(&vm, i), 0);
        assert_true(run_until(is_decided, NULL, 60000));
        assert_int_equal(dumped, i <= 5);
    }
    kmr_guest_watch_detach(&vm);
}

static void test_similar_names(void **state G_GNUC_UNUSED)
{
    assert_five_dumps("web-1");
    assert_five_dumps("web");
}

static int setup(void **state G_GNUC_UNUSED)
{
    strcpy(context.config.dump_dir, "/tmp/kemari-dumps-XXXXXX");
    return mkdtemp(context.config.dump_dir) ? 0 : -1;
}

static int teardown(void **state G_GNUC_UNUSED)
{
    g_autofree char *command =
        g_strconcat("rm -r ", context.config.dump_dir, NULL);

    return system(command);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(test_similar_names) };

    return cmocka_run_group_tests(tests, setup, teardown);
}
