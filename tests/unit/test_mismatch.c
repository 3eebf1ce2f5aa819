/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * kemarid may evict a VM only when its list of mismatches is on disk. These
 * tests replace the file writer, and deliver its results by hand.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "daemon/broadcast.h"
#include "daemon/qemu_monitor.h"
#include "daemon/replica_mismatch.h"
#include "state/statefile.h"
#include "loop_help.h"

static struct kmr_daemon context;
static struct kmr_vm vm;
static uint64_t last_ticket;

/* These functions stand in for the rest of the daemon. */

uint64_t __wrap_kmr_statefile_write(struct kmr_statefile *files,
                                    const char *name, const char *text);

uint64_t __wrap_kmr_statefile_write(struct kmr_statefile *files G_GNUC_UNUSED,
                                    const char *name G_GNUC_UNUSED,
                                    const char *text G_GNUC_UNUSED)
{
    return ++last_ticket;
}

void kmr_broadcast_event(struct kmr_daemon *daemon G_GNUC_UNUSED,
                         const char *name G_GNUC_UNUSED,
                         const char *from G_GNUC_UNUSED,
                         const char *to G_GNUC_UNUSED,
                         const char *reason G_GNUC_UNUSED)
{
}

int kmr_qemu_monitor_send(struct kmr_vm *of G_GNUC_UNUSED,
                          const char *command G_GNUC_UNUSED,
                          kmr_qmp_client_cb cb G_GNUC_UNUSED)
{
    return -ENOTCONN;
}

struct kmr_vm *kmr_vm_lookup(struct kmr_daemon *daemon G_GNUC_UNUSED,
                             const char *name G_GNUC_UNUSED,
                             bool create G_GNUC_UNUSED)
{
    return NULL;
}

static int setup(void **state)
{
    (void)state;
    context.vms[0] = &vm;
    context.vm_count = 1;
    vm = (struct kmr_vm){ .daemon = &context, .pair.vm = "unit-test" };
    kmr_mismatch_attach(&vm);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    kmr_mismatch_detach(&vm);
    g_datalist_clear(&context.file_texts);
    return 0;
}

static void finish_write(uint64_t ticket, int err)
{
    kmr_mismatch_on_written("unit-test.mismatches", ticket, err, &context);
}

static void list_is_dirty_until_the_last_write_ends(void **state)
{
    (void)state;
    assert_true(kmr_mismatch_is_clean(&vm));
    kmr_mismatch_reset(&vm);
    kmr_mismatch_set_verified(&vm);
    finish_write(last_ticket - 1, 0);
    assert_false(kmr_mismatch_is_clean(&vm));
    finish_write(last_ticket, 0);
    assert_true(kmr_mismatch_is_clean(&vm));
}

static void list_is_dirty_after_a_failed_write(void **state)
{
    (void)state;
    kmr_mismatch_reset(&vm);
    finish_write(last_ticket, -ENOSPC);
    assert_false(kmr_mismatch_is_clean(&vm));
    kmr_mismatch_set_verified(&vm);
    finish_write(last_ticket, 0);
    assert_true(kmr_mismatch_is_clean(&vm));
}

static char *stored_replica_id(void)
{
    json_auto_t *file = json_loads(g_datalist_get_data(&context.file_texts,
                                                       "unit-test.mismatches"),
                                   0, NULL);

    return g_strdup(json_string_value(json_object_get(file, "replica")));
}

/* The second entry has the sectors 3 and 4 of its block. */
static void lost_sectors_are_named_and_outlast_a_forced_boot(void **state)
{
    json_auto_t *list =
        json_pack("[{s:s, s:s, s:i, s:i, s:s}, {s:s, s:s, s:i, s:i, s:s}]",
                  "disk", "vda", "replica",
                  "5b0e3c52-1f0a-4d57-9f51-0c5d0b8f3a11", "offset", 0, "bytes",
                  65536, "sectors", "/////////////////////w==", "disk", "vdb",
                  "replica", "ffffffff-ffff-ffff-9f51-0c5d0b8f3a11", "offset",
                  65536, "bytes", 65536, "sectors", "GAAAAAAAAAAAAAAAAAAAAA==");
    struct kmr_verify_status status;

    (void)state;
    vm.pair.consensus.record.replicated = true;
    kmr_mismatch_reset(&vm);
    kmr_mismatch_store(&vm, list);
    kmr_mismatch_status(&vm, &status);
    assert_int_equal(status.lost_bytes, 1024);
    assert_int_equal(status.mismatch_bytes, 65536 + 1024);
    assert_string_equal(status.first, "byte 67072 of vdb");

    /* A copy of the images must not pass for the origin of the sectors. */
    for (int changed = 0; changed <= 1; changed++) {
        g_autofree char *before = stored_replica_id(), *after = NULL;

        kmr_mismatch_keep_lost(&vm, changed);
        kmr_mismatch_status(&vm, &status);
        assert_int_equal(status.lost_bytes, 1024);
        assert_int_equal(status.mismatch_bytes, 1024);
        after = stored_replica_id();
        assert_int_equal(strcmp(before, after) != 0, changed);
    }
}

/* Begins again, as if kemarid had read this file at its start. */
static void load(char *text)
{
    teardown(NULL);
    setup(NULL);
    vm.pair.consensus.record.replicated = true;
    g_datalist_set_data_full(&context.file_texts, "unit-test.mismatches", text,
                             g_free);
}

static void list_of_each_release_is_read(void **state)
{
    const char *top = getenv("top_srcdir");
    g_autofree char *formats =
        g_build_filename(top ? top : ".", "tests/formats", NULL);
    g_autoptr(GDir) releases = g_dir_open(formats, 0, NULL);
    const char *release;
    unsigned count = 0;

    (void)state;
    assert_non_null(releases);
    while ((release = g_dir_read_name(releases))) {
        g_autofree char *path =
            g_build_filename(formats, release, "vm0.mismatches", NULL);
        struct kmr_verify_status status;
        char *text;

        if (g_file_get_contents(path, &text, NULL, NULL)) {
            load(text);
            kmr_mismatch_status(&vm, &status);
            assert_int_equal(status.mismatch_bytes, 65536);
            assert_string_equal(status.first, "byte 34603008 of virtio-disk0");
            assert_int_not_equal(status.verified_s, 0);
            count++;
        }
    }
    assert_true(count >= 2);
}

static void later_version_prevents_replication_and_stays(void **state)
{
    uint64_t before = last_ticket;

    (void)state;
    load(g_strdup("{\"format\": 9}"));
    assert_int_equal(kmr_mismatch_restore(&vm), -EPROTONOSUPPORT);
    kmr_mismatch_reset(&vm);
    assert_int_equal(last_ticket, before);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(list_is_dirty_until_the_last_write_ends),
        TEST(list_is_dirty_after_a_failed_write),
        TEST(lost_sectors_are_named_and_outlast_a_forced_boot),
        TEST(list_of_each_release_is_read),
        TEST(later_version_prevents_replication_and_stays),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
