/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <qb/qblog.h>

#include "core/text.h"

/*
 * The guest of a QEMU that lives: does it run? QEMU limits its events of I/O
 * errors: an event is only a reason to ask.
 */

#define KMR_DUMPS_MAX 5u /* files of one VM */

static struct guest {
    bool asking;               /* a query-status is under way */
    bool ask_again;            /* its answer will be old */
    bool crashed;              /* libvirt thinks so */
    char disk[KMR_DISK_MAX];   /* had the last I/O error */
    uint32_t tag;              /* of the order to dump its memory */
    struct kmr_child *listing; /* counts its older dumps */
    char dump[512];            /* the new file */
} per_vm[KMR_VMS_MAX];

static enum kmr_run_state run_of(const char *status)
{
    static const char *const names[] = {
#define X(name, text) text,
        KMR_RUN_STATES(X)
#undef X
    };

    for (unsigned i = KMR_RUN_RUNNING; i < KMR_RUN_COUNT; i++) {
        if (strcmp(names[i], status) == 0) {
            return (enum kmr_run_state)i;
        }
    }
    return KMR_RUN_PAUSED; /* a handover, a standby, an operator's doing */
}

static void on_resumed(const struct kmr_virt_reply *reply, void *user)
{
    (void)reply; /* libvirt may have known better */
    (void)user;
}

static void on_guest(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_event event = { .type = KMR_EVENT_GUEST };
    char status[32];

    OWN(vm).asking = false;
    if (OWN(vm).ask_again) {
        OWN(vm).ask_again = false;
        kmr_guest_watch_query(vm);
    }
    if (reply->err != 0 ||
        kmr_qmp_parse_run_state(reply->text, status, sizeof(status)) != 0) {
        return; /* the next poll asks again */
    }
    if (strcmp(status, "shutdown") == 0) {
        kmr_qemu_on_power_off(vm);
        return;
    }
    event.guest.state = run_of(status);
    if (strcmp(status, "prelaunch") == 0 &&
        vm->pair.fault.run == KMR_RUN_UNKNOWN) {
        /* The last kemarid created this QEMU, and died before it ran the
         * guest. If we don't know yet that we own it, the next poll will. */
        if (kmr_phase_is_owner(vm->pair.phase)) {
            kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_RESUME, NULL,
                                  KMR_COMMAND_TIMEOUT_MS, on_resumed);
        }
        return;
    }
    if (event.guest.state == KMR_RUN_IO_ERROR) {
        kmr_text_set(event.reason, sizeof(event.reason), OWN(vm).disk);
    } else if (event.guest.state == KMR_RUN_RUNNING && OWN(vm).crashed) {
        /* libvirt calls it crashed for ever, unless it may resume it */
        OWN(vm).crashed = false;
        kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_RESUME, NULL,
                              KMR_COMMAND_TIMEOUT_MS, on_resumed);
    }
    if (event.guest.state != vm->pair.fault.run) {
        kmr_vm_step(vm, &event);
    }
}

void kmr_guest_watch_query(struct kmr_vm *vm)
{
    if (!kmr_phase_has_qemu(vm->pair.phase) ||
        !kmr_process_is_active(&vm->life)) {
        return;
    }
    if (OWN(vm).asking) {
        OWN(vm).ask_again = true;
        return;
    }
    OWN(vm).asking =
        kmr_qemu_monitor_send(vm, KMR_QMP("query-status"), on_guest) == 0;
}

void kmr_guest_watch_on_io_error(struct kmr_vm *vm, const char *disk,
                                 bool stopped)
{
    if (strcmp(OWN(vm).disk, disk) != 0 || !stopped) {
        qb_log(LOG_ERR, "pair %s: I/O error on %s%s", vm->pair.vm, disk,
               stopped ? "" : ", the guest is told");
    }
    kmr_text_set(OWN(vm).disk, sizeof(OWN(vm).disk), disk);
    kmr_guest_watch_query(vm);
}

void kmr_guest_watch_on_panic(struct kmr_vm *vm)
{
    OWN(vm).crashed = true;
    kmr_guest_watch_query(vm);
}

/* ---- orders ---- */

void kmr_guest_watch_on_command_done(struct kmr_vm *vm, enum kmr_command order)
{
    if (order == KMR_COMMAND_RETRY_IO || order == KMR_COMMAND_REPORT_IO ||
        order == KMR_COMMAND_RESTART) {
        kmr_guest_watch_query(vm);
    }
}

static void on_dumped(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    qb_log(reply->err ? LOG_ERR : LOG_NOTICE, "pair %s: %s %s", vm->pair.vm,
           reply->err ? "its memory could not be written to"
                      : "its memory is in",
           OWN(vm).dump);
    kmr_qemu_command_done(vm, KMR_COMMAND_DUMP, OWN(vm).tag, reply->err == 0,
                          reply->maybe, reply->error);
}

static unsigned lines(const struct kmr_child_result *result)
{
    unsigned count = 0;

    for (size_t i = 0; i < result->out_len; i++) {
        count += result->out[i] == '\n';
    }
    return count;
}

/*
 * By libvirt's function, not the monitor's command: at the event of its end
 * libvirtd 9.0 dies if it did not begin it.
 */
static void on_listed(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    char why[KMR_REASON_MAX] = "";
    int err;

    OWN(vm).listing = NULL;
    if (vm->life.killed) {
        return;
    }
    if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        snprintf(why, sizeof(why), "%.100s can't be read: %.100s",
                 vm->shell->config.dump_dir,
                 result->end == KMR_CHILD_TIMEOUT ? "no answer" : result->err);
    } else if (lines(result) >= KMR_DUMPS_MAX) {
        /* a guest that panics whenever it has booted must not fill the disk */
        snprintf(why, sizeof(why),
                 "%.100s has %u dumps of it, and gets no more",
                 vm->shell->config.dump_dir, KMR_DUMPS_MAX);
    } else {
        /* libvirtd would follow a link that was planted under a known name. */
        snprintf(OWN(vm).dump, sizeof(OWN(vm).dump), "%s/%s-%llu-%08x.kdump",
                 vm->shell->config.dump_dir, vm->pair.vm,
                 (unsigned long long)(kmr_wall_us() / 1000000u),
                 g_random_int());
        err = kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_DUMP, OWN(vm).dump,
                                    KMR_VIRT_DEADLINE_MAX_MS, on_dumped);
        kmr_text_set(why, sizeof(why), err ? strerror(-err) : "");
    }
    if (why[0]) {
        kmr_qemu_command_done(vm, KMR_COMMAND_DUMP, OWN(vm).tag, false, false,
                              why);
    }
}

int kmr_guest_watch_dump(struct kmr_vm *vm, uint32_t tag)
{
    char pattern[KMR_VM_MAX + 16];
    /* by a child: the folder may lie on a server that is away */
    const char *argv[] = { "find",      "-H", vm->shell->config.dump_dir,
                           "-maxdepth", "1",  "-name",
                           pattern,     NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = KMR_FILE_READ_TIMEOUT_MS,
                                   .out_max = 65536 };

    OWN(vm).tag = tag;
    snprintf(pattern, sizeof(pattern), "%s-[0-9]*.kdump", vm->pair.vm);
    return kmr_child_start(&spec, on_listed, vm, &OWN(vm).listing);
}

void kmr_guest_watch_reset(struct kmr_vm *vm)
{
    kmr_child_cancel(OWN(vm).listing);
    OWN(vm) = (struct guest){ 0 };
}
