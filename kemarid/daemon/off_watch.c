/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks whether a guest that has gone off boots again. See off_watch.h. */
#include "daemon/off_watch.h"

#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/loop.h"
#include "core/guest_off.h"
#include "daemon/qemu_monitor.h"
#include "hypervisor/live_domain.h"
#include "hypervisor/qmp.h"

/* The resource may be enabled again before Pacemaker has stopped it. */
#define INTERVAL_MS 2000u
#define QUERY_TIMEOUT_MS (KMR_OFF_MS - INTERVAL_MS)

enum cause { CAUSE_NONE, CAUSE_SHUTDOWN, CAUSE_REBOOT };

struct kmr_off_watch {
    enum cause cause; /* of a power-off that no verdict has considered yet */
    struct kmr_child *child;
    struct kmr_timer pause; /* between two queries */
};

static bool libvirt_reboots(const struct kmr_vm *vm)
{
    struct kmr_live_domain live = {};
    bool reboots;

    kmr_live_domain_update(&live, vm->pair.vm);
    reboots = live.reboots;
    kmr_live_domain_clear(&live);
    return reboots;
}

/*
 * `virsh reboot` presses the power button, and resets the guest when it is off.
 * libvirt clears its note of that only after the reset. So either the note is
 * still there, or QEMU's RESET event is on its way.
 */
void kmr_off_watch_on_power_off(struct kmr_vm *vm)
{
    /* If kemarid has pressed the button, that was not the guest's decision. */
    if (kmr_pair_owns(&vm->pair) && !vm->pair.shutting_down) {
        vm->off->cause = libvirt_reboots(vm) ? CAUSE_REBOOT : CAUSE_SHUTDOWN;
    }
}

void kmr_off_watch_on_reset(struct kmr_vm *vm)
{
    if (vm->off->cause == CAUSE_SHUTDOWN) {
        vm->off->cause = CAUSE_REBOOT;
    }
}

static void on_pause_over(void *vm)
{
    kmr_off_watch_check(vm);
}

static void on_verdict(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_off_watch *watch = vm->off;
    bool answered = result->end == KMR_CHILD_EXITED && result->code == 0;
    struct kmr_event event = {
        .type = KMR_EVENT_OFF_VERDICT,
        .off_verdict.boot = strcmp(result->out, "boot\n") == 0,
    };

    watch->child = NULL;
    kmr_timer_start(&watch->pause, INTERVAL_MS, on_pause_over, vm);
    if (result->err[0]) {
        qb_log(answered ? LOG_NOTICE : LOG_WARNING, "pair %s: %s", vm->pair.vm,
               result->err);
    }
    if (answered || !kmr_guest_off_needs_verdict(&vm->pair)) {
        watch->cause = CAUSE_NONE;
    }
    if (event.off_verdict.boot || strcmp(result->out, "wait\n") == 0) {
        kmr_vm_step(vm, &event);
    }
}

static void query(struct kmr_vm *vm, const char *cause, kmr_child_cb done)
{
    g_autofree char *node = g_strconcat("node=", vm->pair.node, NULL);
    const char *argv[] = { "kemarictl", "resource", "off", vm->pair.vm,
                           node,        cause,      NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = QUERY_TIMEOUT_MS,
                                   .out_max = 1024 };

    if (kmr_child_start(&spec, done, vm, &vm->off->child) != 0) {
        kmr_timer_start(&vm->off->pause, INTERVAL_MS, on_pause_over, vm);
    }
}

/* An older QEMU does not know the command, and has not waited for it. */
static void pass_button(struct kmr_vm *vm)
{
    if (vm->monitor) {
        kmr_qemu_monitor_send(vm, KMR_QMP("x-kemari-pass-powerdown"), NULL);
    }
}

static void on_request_stored(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;

    vm->off->child = NULL;
    if (result->err[0]) {
        qb_log(LOG_WARNING, "pair %s: %s", vm->pair.vm, result->err);
    }
    pass_button(vm);
    kmr_off_watch_check(vm);
}

/*
 * libvirt's note stays on this host, but the guest may finish its shutdown on
 * another. So the guest sees the button only when the CIB has the request.
 */
void kmr_off_watch_on_button(struct kmr_vm *vm)
{
    if (!kmr_pair_hosts_guest(&vm->pair) || !libvirt_reboots(vm)) {
        pass_button(vm);
    } else if (!vm->off->child) {
        query(vm, "cause=request", on_request_stored);
    }
}

void kmr_off_watch_check(struct kmr_vm *vm)
{
    static const char *const causes[] = {
        [CAUSE_NONE] = "cause=none",
        [CAUSE_SHUTDOWN] = "cause=shutdown",
        [CAUSE_REBOOT] = "cause=reboot",
    };
    struct kmr_off_watch *watch = vm->off;

    /* QEMU's last events are known only when it has exited. */
    if (vm->pair.phase == KMR_PHASE_KILLING) {
        return;
    }
    if (kmr_phase_has_qemu(vm->pair.phase)) {
        watch->cause = CAUSE_NONE;
    } else if (!watch->child && !watch->pause.due_ms &&
               (watch->cause != CAUSE_NONE ||
                kmr_guest_off_needs_verdict(&vm->pair))) {
        /* A guest may also stay off on a node that is yet to be promoted. */
        query(vm, causes[watch->cause], on_verdict);
    }
}

void kmr_off_watch_attach(struct kmr_vm *vm)
{
    vm->off = g_new0(struct kmr_off_watch, 1);
}

void kmr_off_watch_detach(struct kmr_vm *vm)
{
    kmr_child_cancel(vm->off->child);
    kmr_timer_stop(&vm->off->pause);
    g_clear_pointer(&vm->off, g_free);
}
