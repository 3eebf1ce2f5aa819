/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file finds out whether the guest runs, or was stopped by an I/O error or
 * a panic. QEMU rate-limits some events, so an event only triggers a
 * query-status, and the reply counts. The file also writes crash dumps.
 */
#include "daemon/guest_watch.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "core/guest_fault.h"
#include "core/process.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/guest_agent.h"
#include "daemon/qemu_monitor.h"
#include "daemon/qemu_process.h"
#include "hypervisor/live_domain.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_client.h"
#include "hypervisor/virt.h"

#define DUMPS_MAX 5u /* dump files per VM */
/* A dying disk must not push other events out of the history. */
#define SECTOR_EVENTS_MAX 32u /* per QEMU */

/* The fixed width keeps the dumps of "web-1" from counting for "web". */
#define DUMP_SUFFIX_GLOB "-??????????[-]????????.kdump" /* [-]: no trigraph */

struct kmr_guest_watch {
    bool querying;    /* A query-status is in flight. */
    bool query_again; /* Its reply will be out of date. */
    bool crashed;     /* libvirt shows the domain as crashed. */

    /* These describe the last I/O error. */
    char disk[KMR_REASON_MAX]; /* its name, and the cause if known */
    bool no_space;
    uint64_t error_ms;

    char bad_sector[KMR_REASON_MAX]; /* the one that has stopped the guest */
    unsigned sector_events;

    struct kmr_guest_agent agent;

    uint32_t dump_tag;         /* the tag of the running KMR_COMMAND_DUMP */
    struct kmr_child *listing; /* lists the VM's earlier dumps */
    char dump_path[512];
};

static enum kmr_run_state parse_run_state(const char *status)
{
    static const char *const names[] = {
#define X(name, text) text,
        KMR_RUN_STATES(X)
#undef X
    };

    /* Skip KMR_RUN_UNKNOWN, which is not a run state of QEMU. */
    for (unsigned i = KMR_RUN_RUNNING; i < KMR_RUN_COUNT; i++) {
        if (strcmp(names[i], status) == 0) {
            return (enum kmr_run_state)i;
        }
    }
    return KMR_RUN_PAUSED; /* for example by a debugger */
}

static void on_resumed(const struct kmr_virt_reply *reply, void *user)
{
    (void)reply; /* libvirt may refuse if the domain already runs. */
    (void)user;
}

/*
 * Returns true if the guest may never have run, and starts it if possible.
 *
 * A kemarid that dies between creating QEMU and resuming it leaves the run
 * state "prelaunch". A standby inherits that state, but shows it only after its
 * takeover. Only the owner may run the guest, so a later poll may have to.
 */
static bool awaits_start(struct kmr_vm *vm, const char *status)
{
    if (strcmp(status, "prelaunch") != 0) {
        return strcmp(status, "inmigrate") == 0 ||
               strcmp(status, "finish-migrate") == 0;
    }
    if (kmr_phase_is_owner(vm->pair.phase)) {
        kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_RESUME, NULL,
                              KMR_COMMAND_TIMEOUT_MS, on_resumed);
    }
    return true;
}

static void announce_sleep(struct kmr_vm *vm, enum kmr_run_state state)
{
    if (state == KMR_RUN_SUSPENDED ||
        (state == KMR_RUN_RUNNING && vm->pair.fault.run == KMR_RUN_SUSPENDED)) {
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "guest",
                            kmr_run_state_text(state),
                            state == KMR_RUN_SUSPENDED
                                ? "the guest sleeps (suspend to RAM)"
                                : "the guest has woken up");
    }
}

/*
 * Handles the reply to query-status. The state machine gets an event if the run
 * state differs from the last one that it knows, `pair.fault.run`.
 */
static void on_status_reply(const struct kmr_qmp_client_reply *reply,
                            void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_guest_watch *guest = vm->guest;
    struct kmr_event event = { .type = KMR_EVENT_GUEST };
    char status[32];

    guest->querying = false;
    if (guest->query_again) {
        guest->query_again = false;
        kmr_guest_watch_query(vm);
    }
    if (reply->err != 0 ||
        kmr_qmp_parse_run_state(reply->text, status, sizeof(status)) != 0) {
        return; /* The next poll tries again. */
    }
    if (strcmp(status, "shutdown") == 0) {
        kmr_qemu_on_power_off(vm);
        return;
    }
    if (vm->pair.fault.run == KMR_RUN_UNKNOWN && awaits_start(vm, status)) {
        return;
    }
    event.guest.state = parse_run_state(status);
    if (event.guest.state == KMR_RUN_IO_ERROR) {
        event.guest.bad_sector = guest->bad_sector[0] != '\0';
        event.guest.no_space = guest->no_space && !event.guest.bad_sector;
        kmr_text_set(event.reason, sizeof(event.reason),
                     event.guest.bad_sector ? guest->bad_sector : guest->disk);
    } else if (event.guest.state == KMR_RUN_RUNNING && guest->crashed) {
        /* libvirt shows "crashed" until it has resumed the domain itself. */
        guest->crashed = false;
        kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_RESUME, NULL,
                              KMR_COMMAND_TIMEOUT_MS, on_resumed);
    }
    if (event.guest.state == KMR_RUN_RUNNING) {
        guest->agent.sets_clock = vm->daemon->config.set_clock;
        kmr_guest_agent_poll(&guest->agent, vm->pair.vm);
    }
    if (event.guest.state != vm->pair.fault.run ||
        event.guest.bad_sector != vm->pair.fault.bad_sector) {
        announce_sleep(vm, event.guest.state);
        kmr_vm_step(vm, &event);
    }
}

void kmr_guest_watch_query(struct kmr_vm *vm)
{
    if (!kmr_phase_has_qemu(vm->pair.phase) ||
        !kmr_process_is_active(&vm->lifecycle)) {
        return;
    }
    if (vm->guest->querying) {
        vm->guest->query_again = true;
        return;
    }
    vm->guest->querying = kmr_qemu_monitor_send(vm, KMR_QMP("query-status"),
                                                on_status_reply) == 0;
}

void kmr_guest_watch_on_io_error(struct kmr_vm *vm, const char *disk,
                                 bool stopped, bool no_space)
{
    struct kmr_guest_watch *guest = vm->guest;
    char text[KMR_REASON_MAX];
    bool is_new;

    kmr_text_set(text, sizeof(text), disk);
    if (no_space) {
        g_autofree char *path = kmr_live_domain_disk_source(vm->pair.vm, disk);

        g_snprintf(text, sizeof(text),
                   "%s: %s has no space left (ENOSPC) for %s", disk,
                   vm->pair.node, path ? path : "its image");
    }
    is_new = strcmp(guest->disk, text) != 0 ||
             kmr_now_ms() >= guest->error_ms + KMR_FAULT_RESET_MS;
    if (is_new || !stopped) {
        qb_log(LOG_ERR, "pair %s: I/O error on %s%s", vm->pair.vm, text,
               stopped ? "" : ", reported to the guest");
    }
    if (is_new && no_space) {
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "storage", "full", text);
    }
    strcpy(guest->disk, text);
    guest->no_space = no_space;
    guest->error_ms = kmr_now_ms();
    kmr_guest_watch_query(vm);
}

void kmr_guest_watch_on_bad_sector(struct kmr_vm *vm,
                                   const struct kmr_qmp_bad_sector *bad)
{
    struct kmr_guest_watch *guest = vm->guest;
    g_autofree char *text = g_strdup_printf(
        "%s cannot %s sector %" PRIu64 " of %s; %s", vm->pair.node,
        bad->write ? "write" : "read", bad->sector, bad->disk,
        bad->stops ? "the standby's replica is tried, if the guest can move"
                   : "the guest gets an I/O error");

    if (bad->stops) {
        snprintf(guest->bad_sector, sizeof(guest->bad_sector),
                 "%s, at the bad sector %" PRIu64, bad->disk, bad->sector);
    }
    qb_log(LOG_ERR, "pair %s: %s", vm->pair.vm, text);
    if (guest->sector_events < SECTOR_EVENTS_MAX) {
        guest->sector_events++;
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "storage", "bad-sector",
                            text);
    }
}

void kmr_guest_watch_on_resume(struct kmr_vm *vm)
{
    vm->guest->bad_sector[0] = '\0';
    kmr_guest_watch_query(vm);
}

void kmr_guest_watch_on_takeover(struct kmr_vm *vm)
{
    vm->guest->agent.inherited = true;
    kmr_guest_watch_query(vm);
}

void kmr_guest_watch_on_panic(struct kmr_vm *vm)
{
    vm->guest->crashed = true;
    kmr_guest_watch_query(vm);
}

/* ---- recovery commands ---- */

void kmr_guest_watch_on_command_done(struct kmr_vm *vm,
                                     enum kmr_command command)
{
    if (command == KMR_COMMAND_RETRY_IO || command == KMR_COMMAND_REPORT_IO ||
        command == KMR_COMMAND_RESTART) {
        kmr_guest_watch_query(vm);
    }
}

static void on_dumped(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    qb_log(reply->err ? LOG_ERR : LOG_NOTICE, "pair %s: %s %s", vm->pair.vm,
           reply->err ? "cannot dump the guest's memory to"
                      : "dumped the guest's memory to",
           vm->guest->dump_path);
    /* `maybe` means that a failed request may still take effect. */
    kmr_qemu_command_done(vm, KMR_COMMAND_DUMP, vm->guest->dump_tag,
                          reply->err == 0, reply->maybe, reply->error);
}

static unsigned count_lines(const struct kmr_child_result *result)
{
    unsigned count = 0;

    for (size_t i = 0; i < result->out_len; i++) {
        count += result->out[i] == '\n';
    }
    return count;
}

/*
 * Starts the dump, unless the VM has too many. It must go through libvirt:
 * libvirtd 9.0 crashes at the completion event of a dump started over QMP.
 */
static void on_listed(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_guest_watch *guest = vm->guest;
    char reason[KMR_REASON_MAX] = "";
    int err;

    guest->listing = NULL;
    /* The state machine may have requested QEMU's kill during the listing. */
    if (vm->lifecycle.killed) {
        return;
    }
    if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        snprintf(reason, sizeof(reason), "cannot read %.100s: %.100s",
                 vm->daemon->config.dump_dir,
                 result->end == KMR_CHILD_TIMEOUT ? "timed out" : result->err);
    } else if (count_lines(result) >= DUMPS_MAX) {
        /* A guest that panics on every boot must not fill the disk. */
        snprintf(reason, sizeof(reason),
                 "%.100s already has %u dumps of this VM; delete one to "
                 "allow another",
                 vm->daemon->config.dump_dir, DUMPS_MAX);
    } else {
        /* The name is random, since libvirtd would follow a planted symlink. */
        snprintf(guest->dump_path, sizeof(guest->dump_path),
                 "%s/%s-%010llu-%08x.kdump", vm->daemon->config.dump_dir,
                 vm->pair.vm, (unsigned long long)(kmr_wall_us() / 1000000u),
                 g_random_int());
        err = kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_DUMP, guest->dump_path,
                                    KMR_VIRT_DEADLINE_MAX_MS, on_dumped);
        kmr_text_set(reason, sizeof(reason), err ? strerror(-err) : "");
    }
    if (reason[0]) {
        /* Report a definite failure: neither `ok` nor `maybe`. */
        kmr_qemu_command_done(vm, KMR_COMMAND_DUMP, guest->dump_tag, false,
                              false, reason);
    }
}

int kmr_guest_watch_dump(struct kmr_vm *vm, uint32_t tag)
{
    char pattern[KMR_VM_MAX + sizeof(DUMP_SUFFIX_GLOB)];
    /* A child lists the directory, which may be on an unresponsive server. */
    const char *argv[] = { "find",      "-H", vm->daemon->config.dump_dir,
                           "-maxdepth", "1",  "-name",
                           pattern,     NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = KMR_FILE_READ_TIMEOUT_MS,
                                   .out_max = 65536 };

    vm->guest->dump_tag = tag;
    snprintf(pattern, sizeof(pattern), "%s" DUMP_SUFFIX_GLOB, vm->pair.vm);
    return kmr_child_start(&spec, on_listed, vm, &vm->guest->listing);
}

void kmr_guest_watch_reset(struct kmr_vm *vm)
{
    kmr_child_cancel(vm->guest->listing);
    kmr_guest_agent_reset(&vm->guest->agent);
    *vm->guest = (struct kmr_guest_watch){ 0 };
}

void kmr_guest_watch_attach(struct kmr_vm *vm)
{
    vm->guest = g_new0(struct kmr_guest_watch, 1);
}

void kmr_guest_watch_detach(struct kmr_vm *vm)
{
    kmr_guest_watch_reset(vm);
    g_clear_pointer(&vm->guest, g_free);
}
