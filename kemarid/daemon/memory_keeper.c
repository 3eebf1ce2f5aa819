/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file has the guest's RAM held while QEMU runs, because a crash gives no
 * warning. core/kept_memory.c decides when it is released.
 */
#include "daemon/memory_keeper.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/file_holder.h"
#include "common/loop.h"
#include "common/proc.h"
#include "core/kept_memory.h"
#include "daemon/broadcast.h"
#include "daemon/node_load.h"
#include "daemon/qemu_monitor.h"
#include "hypervisor/guest_ram.h"
#include "hypervisor/qmp.h"

#define FD_COMMAND(name, more)                                                \
    "{\"execute\":\"" name "\",\"arguments\":{\"fdname\":\"kemari-ram\"" more \
    "}}"

/* The commands behind this one wait, too, within KMR_COMMAND_TIMEOUT_MS. */
#define REUSE_COMMAND \
    FD_COMMAND("x-kemari-reuse-memory", ",\"timeout-ms\":5000")

/* No memory is kept while less than this share of the host's is available. */
#define RESERVE_PERCENT 3
#define MEMORY_POLL_MS 1000

struct kmr_memory_keeper {
    struct kmr_file_holder *ram; /* the guest's, or NULL */
    struct kmr_kept_memory kept;
    struct kmr_timer expiry;
    enum kmr_phase phase; /* the VM's phase at the last update */
    bool inspected; /* The current QEMU's memory is not to be opened again. */
};

/* Adds an event about the memory on `node`. */
static void report(struct kmr_vm *vm, const char *node, const char *what,
                   const char *reason)
{
    g_autofree char *text =
        g_strdup_printf("kept memory on %s %s: %s", node, what, reason);

    qb_log(LOG_NOTICE, "pair %s: %s", vm->pair.vm, text);
    kmr_broadcast_event(vm->daemon, vm->pair.vm, "memory", what, text);
}

static void release(struct kmr_memory_keeper *keeper)
{
    g_clear_pointer(&keeper->ram, kmr_file_holder_stop);
    keeper->kept = (struct kmr_kept_memory){ 0 };
    kmr_timer_stop(&keeper->expiry);
}

static void discard(struct kmr_vm *vm, const char *reason)
{
    if (vm->keeper->ram) {
        release(vm->keeper);
        /* Nobody expects the memory of a stopped guest to be kept. */
        if (vm->pair.consensus.record.mode != KMR_MODE_DOWN) {
            report(vm, vm->pair.node, "discarded", reason);
        }
    }
}

void kmr_memory_keeper_distrust(struct kmr_vm *vm, const char *reason)
{
    vm->keeper->inspected = true;
    discard(vm, reason);
}

/* The next step holds the memory again, unless the host is still short. */
static void give_up(struct kmr_vm *vm, const char *reason)
{
    discard(vm, reason);
    vm->keeper->inspected = vm->pair.demand.keeps_memory = false;
}

/* The OOM killer will choose a standby next, and that must free its memory. */
static void on_holder_killed(void *data)
{
    struct kmr_vm *vm = data;

    vm->daemon->memory_is_short = true;
    give_up(vm, "its process was killed");
}

/* Opens the current QEMU's memory once, unless the keeper has it already. */
static void open_memory(struct kmr_vm *vm)
{
    int fd, err;

    if (vm->keeper->ram || vm->keeper->inspected ||
        vm->daemon->memory_is_short || kmr_kept_memory_ms(&vm->pair) == 0) {
        return;
    }
    err = fd = kmr_guest_ram_open(&vm->proc);
    vm->keeper->inspected = true;
    if (fd >= 0) {
        err = kmr_file_holder_start(fd, on_holder_killed, vm, &vm->keeper->ram);
        close(fd);
    }
    if (fd == -ENOENT) {
        report(vm, vm->pair.node, "unavailable",
               "QEMU's log names a memory or disk option that rules this out");
    } else if (err && fd != -ESRCH) {
        report(vm, vm->pair.node, "unavailable", strerror(-err));
    }
}

/* Kept memory is not part of the node's load, so it yields to each QEMU. */
static void discard_excess(struct kmr_daemon *daemon)
{
    struct kmr_load load = kmr_node_load_get(daemon);

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];
        uint32_t mib;

        if (!vm->keeper->ram || kmr_phase_has_qemu(vm->pair.phase)) {
            continue;
        }
        mib = (uint32_t)(kmr_file_holder_size(vm->keeper->ram) >> 20);
        if (kmr_load_spare_lacks_mib(&load, mib) != 0) {
            discard(vm, "other VMs need the memory");
        } else {
            load.used_mib += mib;
        }
    }
}

/*
 * Killing a QEMU frees none of its guest's RAM while that is held. The OOM
 * killer takes the holders, too, but it may take large standbys first. Under
 * pressure, the memory of running QEMUs is therefore released in advance.
 */
static void check_host_memory(struct kmr_daemon *daemon)
{
    long long reserve_kib =
        kmr_proc_normal_memory_kib() * RESERVE_PERCENT / 100;

    /* Twice the reserve ends the shortage, so that it does not flap. */
    daemon->memory_is_short = kmr_proc_available_kib() <
                              reserve_kib * (daemon->memory_is_short ? 2 : 1);
    for (unsigned i = 0; daemon->memory_is_short && i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];

        if (vm->keeper->ram) {
            give_up(vm, "the host is short of memory");
        }
    }
}

/* Runs while any memory is kept, or would be but for a shortage. */
static void poll_host_memory(void *data)
{
    struct kmr_daemon *daemon = data;
    bool was_short = daemon->memory_is_short, needed;

    check_host_memory(daemon);
    needed = daemon->memory_is_short;
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (was_short) {
            kmr_memory_keeper_update(daemon->vms[i]);
        }
        needed |= daemon->vms[i]->keeper->ram != NULL;
    }
    if (needed) {
        kmr_timer_start(&daemon->memory_timer, MEMORY_POLL_MS, poll_host_memory,
                        daemon);
    }
}

static void on_expiry(void *vm)
{
    kmr_memory_keeper_update(vm);
}

void kmr_memory_keeper_update(struct kmr_vm *vm)
{
    struct kmr_memory_keeper *keeper = vm->keeper;
    const char *reason;

    if (keeper->phase != vm->pair.phase) {
        keeper->phase = vm->pair.phase;
        check_host_memory(vm->daemon);
        discard_excess(vm->daemon);
    }
    if (vm->proc.pid == 0) {
        keeper->inspected = false;
    } else if (kmr_kept_memory_is_due(&vm->pair)) {
        open_memory(vm);
    }
    vm->pair.demand.keeps_memory = keeper->ram != NULL;
    if ((keeper->ram || vm->daemon->memory_is_short) &&
        !vm->daemon->memory_timer.due_ms) {
        kmr_timer_start(&vm->daemon->memory_timer, MEMORY_POLL_MS,
                        poll_host_memory, vm->daemon);
    }
    if (!keeper->ram) {
        return;
    }
    reason = kmr_kept_memory_step(&keeper->kept, &vm->pair, kmr_now_ms());
    if (reason) {
        discard(vm, reason);
    } else {
        kmr_timer_start_at(&keeper->expiry, keeper->kept.until_ms, 0, on_expiry,
                           vm);
    }
}

static void on_reuse_reply(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    if (reply->err) {
        /* An engine that lacks the command still has the descriptor. */
        kmr_qemu_monitor_send(vm, FD_COMMAND("closefd", ""), NULL);
        discard(vm, reply->error);
        open_memory(vm);
    }
}

void kmr_memory_keeper_pass(struct kmr_vm *vm)
{
    int fd, err;

    if (vm->keeper->kept.until_ms == 0) {
        open_memory(vm); /* The READY message needs to know about it. */
        return;
    }
    kmr_kept_memory_reuse(&vm->keeper->kept);
    fd = kmr_file_holder_open(vm->keeper->ram);
    err =
        fd < 0 ? fd : kmr_qemu_monitor_send_fd(vm, FD_COMMAND("getfd", ""), fd);
    if (!err) {
        err = kmr_qemu_monitor_send(vm, REUSE_COMMAND, on_reuse_reply);
    }
    if (err) {
        discard(vm, strerror(-err));
    }
}

pid_t kmr_memory_keeper_holder(const struct kmr_vm *vm)
{
    return vm->keeper->ram ? kmr_file_holder_pid(vm->keeper->ram) : 0;
}

bool kmr_memory_keeper_can_compare(const struct kmr_vm *vm)
{
    return vm->keeper->ram != NULL;
}

static void on_compare_reply(const struct kmr_qmp_client_reply *reply,
                             void *user)
{
    struct kmr_vm *vm = user;

    if (reply->err) {
        report(vm, vm->pair.peer_node, "overwritten", reply->error);
    }
}

void kmr_memory_keeper_compare(struct kmr_vm *vm, const char *peer)
{
    char text[KMR_QMP_COMMAND_MAX];
    int err;

    snprintf(text, sizeof(text),
             "{\"execute\":\"x-kemari-compare-ram\","
             "\"arguments\":{\"peer\":\"%s\"}}",
             peer);
    err = kmr_qemu_monitor_send(vm, text, on_compare_reply);
    if (err) {
        report(vm, vm->pair.peer_node, "overwritten", strerror(-err));
    }
}

/* Returns why every page was compared, for a KemariCompareScope. */
static const char *scope_text(const char *scope)
{
    if (strcmp(scope, "unlogged") == 0) {
        return ", because a dirty log is missing";
    }
    return strcmp(scope, "suspect") == 0
               ? ", because a page outside the dirty logs differs"
               : "";
}

void kmr_memory_keeper_on_compared(struct kmr_vm *vm, const char *data)
{
    json_auto_t *json = json_loads(data, 0, NULL);
    json_int_t total, compared, differing, duration_ms;
    char text[KMR_REASON_MAX];
    const char *scope;

    if (vm->pair.phase == KMR_PHASE_SYNCING &&
        json_unpack(json, "{s:s, s:I, s:I, s:I, s:I}", "scope", &scope, "total",
                    &total, "compared", &compared, "differing", &differing,
                    "duration-ms", &duration_ms) == 0 &&
        strcmp(scope, "empty") != 0) {
        snprintf(text, sizeof(text),
                 "%.1f of %.0f MiB differ; compared %.0f MiB in %.1f s%s",
                 (double)differing / (1 << 20), (double)total / (1 << 20),
                 (double)compared / (1 << 20), (double)duration_ms / 1000,
                 scope_text(scope));
        report(vm, vm->pair.peer_node, "reused", text);
    }
}

void kmr_memory_keeper_attach(struct kmr_vm *vm)
{
    vm->keeper = g_new0(struct kmr_memory_keeper, 1);
}

void kmr_memory_keeper_detach(struct kmr_vm *vm)
{
    release(vm->keeper);
    g_clear_pointer(&vm->keeper, g_free);
}
