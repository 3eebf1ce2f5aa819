/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file translates each command of a VM's state machine into one or more
 * QMP commands for the checkpoint engine (the QAPI schema), and the
 * replies into events. It also polls the engine for statistics, and for state
 * changes whose QMP event was lost.
 *
 * The two flags of kmr_qemu_command_done() say whether the command succeeded,
 * and whether it may have taken effect despite a failure.
 */
#include "daemon/engine_driver.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "cluster/links.h"
#include "common/config.h"
#include "common/loop.h"
#include "core/command.h"
#include "core/postcopy.h"
#include "core/process.h"
#include "core/text.h"
#include "daemon/frame_relay.h"
#include "daemon/guest_watch.h"
#include "daemon/memory_keeper.h"
#include "daemon/node_attrs.h"
#include "daemon/node_load.h"
#include "daemon/online_verify.h"
#include "daemon/qemu_monitor.h"
#include "daemon/qemu_process.h"
#include "daemon/status.h"
#include "daemon/storage_fence.h"
#include "daemon/stream_commands.h"
#include "daemon/stream_setup.h"
#include "hypervisor/qmp_client.h"

#define POLL_MS 5000u           /* the normal poll interval */
#define POLL_FAST_MS 500u       /* the interval during a sync or an overload */
#define POLL_TRANSITION_MS 100u /* the delay after a phase change */
#define POLL_KEY_MS 2u          /* the interval while a TLS key is written */

struct kmr_engine_driver {
    struct kmr_sequence sequence;
    struct kmr_stream_end end;
    struct kmr_timer poll, key_poll;
    uint64_t polled_generation; /* pair.engine_generation at the last poll */
    bool overloaded;            /* The engine asks to continue unprotected. */
};

static void run_sequence(struct kmr_vm *vm);
static void poll_engine(void *data);

/* Returns the speed of the slower NIC. A restart forgets the standby's. */
static uint32_t link_mbit(struct kmr_vm *vm)
{
    struct kmr_stream_end *end = &vm->engine->end;
    uint32_t local;

    if (!end->links) {
        end->links = kmr_links_test(vm->daemon->config.replication_address, "");
    }
    local = kmr_links_mbit(end->links, kmr_links_choose(end->links, 0));
    return local && end->link_mbit ? MIN(local, end->link_mbit)
                                   : MAX(local, end->link_mbit);
}

static void store_status(struct kmr_vm *vm, const struct kmr_qmp_status *status)
{
    vm->engine->overloaded = status->unprotected;
    kmr_status_set_engine(vm, status,
                          status->state == KMR_ENGINE_PROTECTED ? link_mbit(vm)
                                                                : 0);
}

void kmr_engine_driver_reset(struct kmr_vm *vm)
{
    store_status(vm, &(struct kmr_qmp_status){ 0 });
    kmr_status_reset_progress(vm);
    kmr_timer_stop(&vm->engine->poll);
    kmr_timer_stop(&vm->engine->key_poll);
    kmr_online_verify_reset(vm);
}

void kmr_engine_driver_on_invite(struct kmr_vm *vm, const char *addresses)
{
    g_clear_pointer(&vm->engine->end.links, kmr_links_free);
    vm->engine->end.links =
        kmr_links_test(vm->daemon->config.replication_address, addresses);
}

void kmr_engine_driver_fill_ready(const struct kmr_vm *vm, struct kmr_msg *msg)
{
    kmr_text_set(msg->address, sizeof(msg->address), vm->engine->end.address);
    msg->staging_mib = vm->engine->end.staging_mib;
    msg->link_mbit = vm->engine->end.link_mbit;
    msg->sync_channels = vm->sync_channels;
    msg->compares_ram = kmr_memory_keeper_can_compare(vm);
}

void kmr_engine_driver_on_ready(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    kmr_text_set(vm->engine->end.address, sizeof(vm->engine->end.address),
                 msg->address);
    vm->engine->end.staging_mib = msg->staging_mib;
    vm->engine->end.link_mbit = msg->link_mbit;
    vm->sync_channels = msg->sync_channels;
    vm->engine->end.compares_ram = msg->compares_ram;
}

bool kmr_engine_driver_is_local(const struct kmr_vm *vm, const char *instance)
{
    return instance[0] == '\0' || strcmp(instance, vm->pair.instance) == 0;
}

void kmr_engine_driver_on_status(struct kmr_vm *vm,
                                 const struct kmr_qmp_status *status,
                                 bool polled)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.unsolicited = !polled };

    event.engine.state = status->state;
    event.engine.role = status->role;
    event.engine.cause = status->cause;
    event.engine.postcopy = status->postcopy;
    event.engine.overloaded = status->unprotected;
    event.engine.output_held = status->held_requests + status->held_packets > 0;
    event.engine.silent_ms = (uint32_t)MIN(status->silent_ms, UINT32_MAX);
    event.engine.generation = status->generation;
    event.engine.checkpoint = status->checkpoint;
    event.engine.feed = status->feed;
    kmr_text_set(event.engine.id, sizeof(event.engine.id), status->instance);
    kmr_text_set(event.engine.peer, sizeof(event.engine.peer), status->peer);
    kmr_text_set(event.reason, sizeof(event.reason), status->reason);
    kmr_vm_step(vm, &event);
    kmr_frame_relay_on_engine_state(vm, event.engine.state);
    if (event.engine.state == KMR_ENGINE_RUNNING) {
        kmr_guest_watch_on_takeover(vm);
    }
}

/*
 * Completes KMR_COMMAND_QUERY. The state machine asks when it is unsure of the
 * engine's state, as for a QEMU that the previous kemarid has started.
 */
static void on_queried(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_sequence *sequence = &vm->engine->sequence;
    struct kmr_qmp_status status;
    uint32_t tag = sequence->tag;
    enum kmr_command command = sequence->command;

    if (vm->proc.pid == 0 && !kmr_qemu_search(vm)) {
        return; /* The previous kemarid's start never took place. */
    }
    if (reply->err == 0 && kmr_qmp_parse_query(reply->text, &status) == 0) {
        store_status(vm, &status);
        kmr_engine_driver_on_status(vm, &status, true);
        kmr_qemu_command_done(vm, command, tag, true, false, "");
    } else if (reply->err == -EREMOTEIO) {
        /* An unpatched QEMU has no engine, but it does run the guest. */
        memset(&status, 0, sizeof(status));
        kmr_engine_driver_on_status(vm, &status, true);
        kmr_qemu_command_done(vm, command, tag, true, false, "");
    } else {
        kmr_qemu_command_done(vm, command, tag, false, true, reply->error);
    }
}

/*
 * Sends the next QMP command of the sequence, or reports the result. -EREMOTEIO
 * means that QEMU refused; after any other error the outcome is uncertain.
 */
static void on_sequence_reply(const struct kmr_qmp_client_reply *reply,
                              void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_sequence *sequence = &vm->engine->sequence;
    char text[KMR_REASON_MAX];

    bool passed =
        reply->err == 0 || (reply->err == -EREMOTEIO &&
                            sequence->may_fail >> sequence->current & 1);

    if (passed && ++sequence->current < sequence->count) {
        run_sequence(vm);
        return;
    }
    kmr_guest_watch_on_command_done(vm, sequence->command);
    if (reply->err != -EREMOTEIO || !strstr(reply->error, "CommandNotFound")) {
        kmr_text_set(text, sizeof(text), reply->error);
    } else if (sequence->command == KMR_COMMAND_ADOPT_SYNC) {
        kmr_text_set(text, sizeof(text),
                     "with the emulator of Kemari 0.3, a synchronization "
                     "starts over after a restart of kemarid");
    } else {
        snprintf(text, sizeof(text), "%.200s is not the patched emulator",
                 vm->daemon->config.emulator[0] ? vm->daemon->config.emulator
                                                : "the domain's <emulator>");
    }
    kmr_qemu_command_done(vm, sequence->command, sequence->tag, reply->err == 0,
                          reply->err != 0 && reply->err != -EREMOTEIO, text);
}

static void run_sequence(struct kmr_vm *vm)
{
    struct kmr_sequence *sequence = &vm->engine->sequence;
    int err;

    err = kmr_qemu_monitor_send(vm, sequence->text[sequence->current],
                                on_sequence_reply);
    if (err) {
        kmr_qemu_command_done(vm, sequence->command, sequence->tag, false,
                              false, strerror(-err));
    }
}

static void run_sequence_after_key(void *data)
{
    struct kmr_vm *vm = data;
    struct kmr_sequence *sequence = &vm->engine->sequence;
    int err = kmr_stream_setup_finish_key(&sequence->key_job);
    char text[KMR_REASON_MAX];

    if (err == -EINPROGRESS) {
        kmr_timer_start(&vm->engine->key_poll, POLL_KEY_MS,
                        run_sequence_after_key, vm);
    } else if (err) {
        snprintf(text, sizeof(text),
                 "cannot write the TLS key to libvirt's domain directory: %s",
                 strerror(-err));
        qb_log(LOG_ERR, "pair %s: %s", vm->pair.vm, text);
        kmr_qemu_command_done(vm, sequence->command, sequence->tag, false,
                              false, text);
    } else {
        run_sequence(vm);
    }
}

static void on_reserved(struct kmr_vm *vm, const char *error)
{
    const struct kmr_sequence *sequence = &vm->engine->sequence;

    kmr_qemu_command_done(vm, sequence->command, sequence->tag, !error, false,
                          error);
}

static bool retries_io(enum kmr_command command)
{
    return command == KMR_COMMAND_RETRY_IO || command == KMR_COMMAND_REPORT_IO;
}

static void on_renewed(struct kmr_vm *vm, const char *error)
{
    if (error) {
        qb_log(LOG_WARNING, "pair %s: cannot renew the reservation: %s",
               vm->pair.vm, error);
    }
    run_sequence(vm);
}

/*
 * A write fails on a SCSI path that was down when the disk was reserved. That
 * path may be registered only while no standby can preempt this node (R6). With
 * a standby, the error leads to a handover, which registers the new owner's.
 */
static bool renew_reservation(struct kmr_vm *vm)
{
    return vm->pair.consensus.record.reserved &&
           vm->pair.consensus.record.mode != KMR_MODE_PAIRED &&
           kmr_storage_fence_run(vm, "renew", on_renewed) == 0;
}

void kmr_engine_driver_execute(struct kmr_vm *vm,
                               const struct kmr_effect *effect)
{
    struct kmr_sequence *sequence = &vm->engine->sequence;
    int err = 0;

    if (retries_io(sequence->command)) {
        /* A renewal must not outlast its retry. */
        kmr_storage_fence_cancel(vm);
    }
    kmr_timer_stop(&vm->engine->key_poll);
    sequence->command = effect->command;
    sequence->tag = effect->tag;
    sequence->current = 0;
    sequence->count = 1;
    sequence->may_fail = 0;
    /*
     * A case that returns has started an operation that reports its own result.
     * A case that breaks has either filled `sequence` or set `err`.
     */
    switch (effect->command) {
    case KMR_COMMAND_CREATE_PRIMARY:
    case KMR_COMMAND_CREATE_STANDBY:
        kmr_qemu_start(vm, effect);
        return;
    case KMR_COMMAND_END_FEED:
        strcpy(sequence->text[0], KMR_QMP("x-kemari-drop-spare"));
        break;
    case KMR_COMMAND_SYNC:
        kmr_status_report_period(vm);
        /* fall through */
    case KMR_COMMAND_FEED:
        kmr_timer_start(&vm->engine->poll, POLL_FAST_MS, poll_engine, vm);
        /* fall through */
    case KMR_COMMAND_PREPARE:
    case KMR_COMMAND_LISTEN:
        err = kmr_stream_commands_build(vm, effect, &vm->engine->end, sequence);
        if (!err) {
            run_sequence_after_key(vm);
            return;
        }
        break;
    case KMR_COMMAND_ADOPT_SYNC:
    case KMR_COMMAND_CONFIRM:
    case KMR_COMMAND_RELEASE:
    case KMR_COMMAND_TAKEOVER:
    case KMR_COMMAND_HANDOVER:
    case KMR_COMMAND_RETRY_IO:
    case KMR_COMMAND_REPORT_IO:
    case KMR_COMMAND_RESTART:
        if (effect->command == KMR_COMMAND_TAKEOVER) {
            kmr_frame_relay_prepare_takeover(vm);
        }
        err = kmr_qmp_engine_command(effect->command, effect->id,
                                     effect->generation, sequence->text[0],
                                     KMR_QMP_COMMAND_MAX);
        if (!err && retries_io(effect->command) && renew_reservation(vm)) {
            return;
        }
        break;
    case KMR_COMMAND_DUMP:
        err = kmr_guest_watch_dump(vm, effect->tag);
        if (!err) {
            return;
        }
        break;
    case KMR_COMMAND_SHUTDOWN:
        /* A guest that sleeps would not notice the power button. */
        if (vm->pair.fault.run == KMR_RUN_SUSPENDED) {
            strcpy(sequence->text[0], KMR_QMP("system_wakeup"));
            sequence->may_fail = 1;
            sequence->count = 2;
        }
        strcpy(sequence->text[sequence->count - 1],
               KMR_QMP("system_powerdown"));
        break;
    case KMR_COMMAND_QUERY:
        err = kmr_qemu_monitor_send(vm, KMR_QMP("query-kemari"), on_queried);
        if (!err) {
            return;
        }
        break;
    case KMR_COMMAND_RESERVE:
    case KMR_COMMAND_PREEMPT:
        /* Flush stale frames from the TAP devices, then reserve the disks. */
        kmr_frame_relay_prepare_takeover(vm);
        err = kmr_storage_fence_run(vm,
                                    effect->command == KMR_COMMAND_PREEMPT
                                        ? "preempt"
                                        : "take",
                                    on_reserved);
        if (!err) {
            return;
        }
        break;
    case KMR_COMMAND_NONE:
        return;
    }
    if (err) {
        qb_log(LOG_ERR, "pair %s: cannot execute command '%s': %s", vm->pair.vm,
               kmr_command_text(effect->command), strerror(-err));
        kmr_qemu_command_done(vm, effect->command, effect->tag, false, false,
                              strerror(-err));
        return;
    }
    run_sequence(vm);
}

/* ---- polling ---- */

static bool sends_memory(const struct kmr_pair *pair)
{
    return pair->phase == KMR_PHASE_SYNCING || kmr_postcopy_is_serving(pair);
}

/* Reports the progress of a sync, from the reply to query-migrate. */
static void on_progress(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_qmp_migration migration;

    if (reply->err == 0 && sends_memory(&vm->pair) &&
        kmr_qmp_parse_migrate(reply->text, &migration) == 0) {
        struct kmr_event event = { .type = KMR_EVENT_PROGRESS,
                                   .progress.percent = migration.percent };

        event.progress.advanced = kmr_status_update_progress(vm, &migration);
        kmr_vm_step(vm, &event);
        kmr_node_attrs_schedule(vm, false);
    }
}

static void on_poll(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_qmp_status status;

    if (reply->err != 0 || kmr_qmp_parse_query(reply->text, &status) != 0 ||
        !kmr_engine_driver_is_local(vm, status.instance)) {
        return;
    }
    store_status(vm, &status);
    /*
     * The reply replaces a lost event, but it is stale if a command was issued
     * after the poll. kemarid's own command number (`engine_generation`)
     * decides that, because the engine may never have received the command.
     */
    if (vm->pair.command == KMR_COMMAND_NONE &&
        vm->pair.phase != KMR_PHASE_ADOPTING &&
        vm->pair.engine_generation == vm->engine->polled_generation) {
        kmr_engine_driver_on_status(vm, &status, true);
    }
    kmr_node_attrs_schedule(vm, false);
}

static void poll_engine(void *data)
{
    struct kmr_vm *vm = data;
    bool syncing = vm->pair.phase == KMR_PHASE_SYNCING;
    /* An overloaded guest is slowed down until kemarid has decided. */
    bool fast = syncing || vm->pair.spare.hurried ||
                (kmr_pair_owns(&vm->pair) &&
                 vm->pair.spare.choice.stage == KMR_SPARE_COPYING) ||
                vm->engine->overloaded ||
                kmr_postcopy_is_incomplete(vm->pair.postcopy.status);

    if (!kmr_phase_has_qemu(vm->pair.phase)) {
        return;
    }
    kmr_timer_start(&vm->engine->poll, fast ? POLL_FAST_MS : POLL_MS,
                    poll_engine, vm);
    /* Skip this poll during a command, or while QEMU starts or is killed. */
    if (vm->pair.command != KMR_COMMAND_NONE ||
        !kmr_process_is_active(&vm->lifecycle)) {
        return;
    }
    vm->engine->polled_generation = vm->pair.engine_generation;
    kmr_qemu_monitor_send(vm, KMR_QMP("query-kemari"), on_poll);
    kmr_guest_watch_query(vm);
    kmr_node_load_query_memory(vm);
    kmr_node_load_measure_cpus(vm);
    if (vm->pair.spare.caught_up) {
        vm->engine->end.unreached = 0;
    }
    if (sends_memory(&vm->pair)) {
        kmr_qemu_monitor_send(vm, KMR_QMP("query-migrate"), on_progress);
    }
    if (syncing && vm->pair.color == KMR_COLOR_RED) {
        /* The guest can leave this host only when it has a standby. */
        kmr_qemu_monitor_send(vm, KMR_QMP("x-kemari-expedite"), NULL);
    }
    if (syncing) {
        kmr_node_load_update_rate(vm, &vm->engine->end.rate_mib_s);
    }
}

void kmr_engine_driver_ensure_polling(struct kmr_vm *vm)
{
    if (!vm->engine->poll.due_ms && vm->proc.pid != 0 &&
        kmr_phase_has_qemu(vm->pair.phase)) {
        kmr_timer_start(&vm->engine->poll, POLL_FAST_MS, poll_engine, vm);
    }
}

void kmr_engine_driver_on_transition(struct kmr_vm *vm)
{
    if (vm->pair.phase == KMR_PHASE_STANDBY_SYNCING ||
        vm->pair.phase == KMR_PHASE_SYNCHRONIZED || kmr_pair_owns(&vm->pair)) {
        vm->engine->end.unreached = 0;
    }
    if (vm->pair.phase != KMR_PHASE_SYNCING &&
        vm->pair.phase != KMR_PHASE_IN_SYNC) {
        kmr_status_reset_progress(vm);
    }
    if (vm->pair.consensus.record.replicated && vm->engine->poll.due_ms) {
        kmr_timer_start(&vm->engine->poll, POLL_TRANSITION_MS, poll_engine, vm);
    }
}

void kmr_engine_driver_on_connected(void *user)
{
    struct kmr_vm *vm = user;

    if (vm->engine->poll.due_ms) {
        poll_engine(vm); /* Events may have been lost while disconnected. */
    }
    kmr_online_verify_query(vm);
}

void kmr_engine_driver_on_overload(struct kmr_vm *vm, bool unprotected)
{
    vm->engine->overloaded = unprotected;
    poll_engine(vm); /* The state machine acts on the reply. */
}

void kmr_engine_driver_attach(struct kmr_vm *vm)
{
    vm->engine = g_new0(struct kmr_engine_driver, 1);
}

void kmr_engine_driver_detach(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->engine->poll);
    kmr_timer_stop(&vm->engine->key_poll);
    kmr_job_free(vm->engine->sequence.key_job);
    g_clear_pointer(&vm->engine->end.links, kmr_links_free);
    g_clear_pointer(&vm->engine, g_free);
}
