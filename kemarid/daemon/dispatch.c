/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file is the center of kemarid. step() gives one event to a VM's state
 * machine (core/pair.h), executes the effects, saves the state, and lets the
 * other modules react to the change. The file also adds and evicts VMs, and
 * shuts the daemon down.
 *
 * The state machine does no I/O; an effect is its request for some. The nodes
 * decide by Paxos which QEMU runs each VM. A "claim" is this node's proposal in
 * that vote (core/claim.h). A kemarid that exits first tries to give up its
 * votes, so that later majorities do not depend on it.
 *
 * Safety rule R3 is defined in docs/design/ownership.md.
 */
#include "core/side_health.h"
#include "daemon/dispatch.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/loop.h"
#include "core/guest_fault.h"
#include "core/message.h"
#include "core/postcopy.h"
#include "core/wire.h"
#include "daemon/broadcast.h"
#include "daemon/chronicle.h"
#include "daemon/device_change.h"
#include "daemon/domain_config.h"
#include "daemon/domain_prepare.h"
#include "daemon/engine_driver.h"
#include "daemon/frame_relay.h"
#include "daemon/guest_watch.h"
#include "daemon/history.h"
#include "daemon/host_health.h"
#include "daemon/image_rescue.h"
#include "daemon/local_replica.h"
#include "daemon/membership.h"
#include "daemon/memory_keeper.h"
#include "daemon/network_watch.h"
#include "daemon/new_uuid.h"
#include "daemon/node_attrs.h"
#include "daemon/nvram_watch.h"
#include "daemon/off_watch.h"
#include "daemon/online_verify.h"
#include "daemon/oom_score.h"
#include "daemon/pending_request.h"
#include "daemon/persist.h"
#include "daemon/qemu_binary.h"
#include "daemon/qemu_events.h"
#include "daemon/qemu_process.h"
#include "daemon/read_only_watch.h"
#include "daemon/replica_mismatch.h"
#include "daemon/replica_watch.h"
#include "daemon/self_fence.h"
#include "daemon/side_watch.h"
#include "daemon/standby_invite.h"
#include "daemon/standby_queue.h"
#include "daemon/status.h"
#include "daemon/storage_fence.h"
#include "daemon/storage_watch.h"
#include "daemon/vm.h"
#include "daemon/verdict_watch.h"
#include "state/recorder.h"

#define SHUTDOWN_TIMEOUT_MS 2000u /* time for giving up the votes */
#define TICK_MIN_MS 5u /* A past deadline must not cause a busy loop. */

struct kmr_dispatch {
    struct kmr_timer tick; /* expires at the state machine's deadline */
    enum kmr_claim claim;  /* the claim in progress */
    uint64_t claim_us;     /* when that claim began */
    bool violation_logged; /* The broken invariant has been logged. */
};

/*
 * The phases that follow the loss of a peer are warnings. PROTECTED to IDLE is
 * an error: the primary's QEMU is gone without a handover.
 */
static int transition_log_level(const struct kmr_effect *effect)
{
    switch (effect->to) {
    case KMR_PHASE_HOLDING:
    case KMR_PHASE_PRIMARY_LOST:
    case KMR_PHASE_TAKING_OVER:
        return LOG_WARNING;
    default:
        if (effect->from == KMR_PHASE_PROTECTED &&
            effect->to == KMR_PHASE_IDLE) {
            return LOG_ERR;
        }
        return LOG_NOTICE;
    }
}

static void on_transition(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    qb_log(transition_log_level(effect), "pair %s: %s -> %s (%s)", vm->pair.vm,
           kmr_phase_text(effect->from), kmr_phase_text(effect->to),
           effect->reason);
    if (effect->from == KMR_PHASE_BOOTING) {
        vm->boot.ended_mono_us = kmr_now_us();
        kmr_text_set(vm->boot.failure, sizeof(vm->boot.failure),
                     effect->to == KMR_PHASE_DEGRADED ? "" : effect->reason);
    }
    kmr_persist_on_transition(vm, effect->to);
    kmr_engine_driver_on_transition(vm);
    kmr_online_verify_on_transition(vm);
    kmr_standby_invite_on_transition(vm);
    kmr_network_watch_on_transition(vm, effect->to);
    kmr_chronicle_transition(vm, effect, kmr_domain_prepare_restores(vm));
}

/* Executes an effect that is a message to the other nodes. */
static void send_effect(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    struct kmr_msg msg;

    if (!kmr_message_from_effect(&vm->pair, effect, &msg)) {
        return;
    }
    if (effect->type == KMR_EFFECT_READY) {
        kmr_engine_driver_fill_ready(vm, &msg);
    } else if (effect->type == KMR_EFFECT_DEATH) {
        qb_log(LOG_NOTICE, "pair %s: QEMU instance %s is dead (%s)",
               vm->pair.vm, effect->id, effect->reason);
    }
    if (effect->durable) {
        /* R3: a vote is sent only after it is on disk. */
        kmr_persist_send_when_saved(vm, &msg);
    } else {
        kmr_broadcast_message(vm->daemon, &msg);
    }
}

static void execute_effect(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    switch (effect->type) {
    case KMR_EFFECT_COMMAND:
        kmr_engine_driver_execute(vm, effect);
        break;
    case KMR_EFFECT_KILL:
        kmr_qemu_kill(vm, effect);
        break;
    case KMR_EFFECT_STORE:
        kmr_local_replica_submit(vm);
        break;
    case KMR_EFFECT_PROBE:
        kmr_side_watch_probe(vm, effect->tag);
        break;
    case KMR_EFFECT_INVITE:
        kmr_standby_invite_send(vm, effect);
        break;
    case KMR_EFFECT_PAXOS:
    case KMR_EFFECT_DEATH:
    case KMR_EFFECT_FROZEN:
    case KMR_EFFECT_READY:
    case KMR_EFFECT_REFUSE:
    case KMR_EFFECT_DROP:
    case KMR_EFFECT_JOIN:
    case KMR_EFFECT_DISMISS:
    case KMR_EFFECT_HANDOVER:
    case KMR_EFFECT_TAKEOVER:
        send_effect(vm, effect);
        break;
    case KMR_EFFECT_TRANSITION:
        on_transition(vm, effect);
        break;
    case KMR_EFFECT_LOG:
        qb_log(LOG_WARNING, "pair %s: %s: %s", vm->pair.vm,
               kmr_phase_text(vm->pair.phase), effect->reason);
        break;
    case KMR_EFFECT_PERSIST:
        break; /* step() saves the final state after all effects. */
    case KMR_EFFECT_BUG:
        qb_log(LOG_CRIT, "pair %s: BUG: %s -> %s: %s", vm->pair.vm,
               kmr_phase_text(effect->from), kmr_phase_text(effect->to),
               effect->reason);
        abort();
    }
}

static void on_tick(void *data)
{
    struct kmr_vm *vm = data;
    struct kmr_event event = { .type = KMR_EVENT_TICK };

    kmr_vm_step(vm, &event);
}

/* Stops the loop once no VM depends on this node's vote. */
static void stop_if_votes_removed(struct kmr_daemon *daemon)
{
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (!kmr_pair_has_left(&daemon->vms[i]->pair)) {
            return;
        }
    }
    kmr_loop_stop();
}

static void on_shutdown_timeout(void *data)
{
    (void)data;
    qb_log(LOG_WARNING,
           "exiting while still a voter on VM takeovers: the other nodes did "
           "not remove this node in time, and may lack a majority until "
           "kemarid is back");
    kmr_loop_stop();
}

/* Logs how long the consensus on a claim took, including the fsync calls. */
static void log_claim_duration(struct kmr_vm *vm, uint64_t start_us)
{
    const struct kmr_record *record = &vm->pair.consensus.record;
    enum kmr_claim now = vm->pair.claim;

    if (now == vm->dispatch->claim) {
        return;
    }
    if (vm->dispatch->claim != KMR_CLAIM_NONE) {
        qb_log(LOG_INFO,
               "pair %s: cluster vote on the claim to %s settled in "
               "%" PRIu64 " us: generation %" PRIu64 ", %s, %u voters",
               vm->pair.vm, kmr_claim_text(vm->dispatch->claim),
               kmr_now_us() - vm->dispatch->claim_us, record->generation,
               kmr_mode_text(record->mode), kmr_record_voters(record));
    }
    vm->dispatch->claim = now;
    vm->dispatch->claim_us = start_us;
}

/* Logs a broken phase invariant, which always means a bug in kemarid. */
static void check_phase(struct kmr_vm *vm)
{
    const char *violation = kmr_phase_check_invariant(&vm->pair);

    if (violation && !vm->dispatch->violation_logged) {
        kmr_recorder_write(vm->daemon->recorder, KMR_RECORDING);
        qb_log(LOG_ERR,
               "pair %s: internal error: invariant of phase %s violated: "
               "%s. Please report this bug and attach " KMR_RECORDING,
               vm->pair.vm, kmr_phase_text(vm->pair.phase), violation);
    }
    vm->dispatch->violation_logged = violation != NULL;
}

/* Adds the events of a post-copy migration, which change no phase. */
static void report_postcopy(struct kmr_vm *vm, enum kmr_reason_code old_code,
                            uint64_t old_fallback_ms)
{
    const struct kmr_pair *pair = &vm->pair;

    if (pair->fallback_until_ms > old_fallback_ms) {
        g_autofree char *text =
            g_strconcat("migrates by pre-copy instead: ", pair->migration_error,
                        NULL);

        kmr_broadcast_event(vm->daemon, pair->vm, "migration", "precopy", text);
    } else if (pair->reason_code != old_code && kmr_postcopy_is_serving(pair)) {
        kmr_broadcast_event(vm->daemon, pair->vm, "migration",
                            kmr_reason_code_text(pair->reason_code),
                            pair->reason);
        kmr_status_schedule(vm->daemon);
    }
}

/* Adds the events of the owner's spare, which change no phase either. */
static void report_spare(struct kmr_vm *vm, enum kmr_feed_state old_state,
                         unsigned old_failures)
{
    const struct kmr_spare *spare = &vm->pair.spare;
    bool follows = spare->feed.state == KMR_FEED_FOLLOWING;

    if (spare->failures > old_failures) {
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "spare", "failed",
                            spare->failure);
    } else if (spare->choice.node[0] && spare->feed.state != old_state &&
               (follows || spare->feed.state == KMR_FEED_COPYING)) {
        g_autofree char *text =
            g_strdup_printf("the spare on %s %s", spare->choice.node,
                            follows ? "has its first full copy" : "is copying");

        qb_log(LOG_NOTICE, "pair %s: %s", vm->pair.vm, text);
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "spare",
                            follows ? "following" : "copying", text);
    }
}

/* Handles one event. kmr_vm_step() ensures that calls never nest. */
static void step(struct kmr_vm *vm, struct kmr_event *event)
{
    static struct kmr_effects effects; /* too large for the stack */
    static bool running;
    enum kmr_phase phase = vm->pair.phase;
    enum kmr_want want = vm->pair.want;
    enum kmr_run_state run = vm->pair.fault.run;
    enum kmr_reason_code code = vm->pair.reason_code;
    uint64_t fallback_ms = vm->pair.fallback_until_ms;
    bool unmanaged = vm->pair.unmanaged;
    bool draining = vm->pair.drain_ms != 0;
    bool suspended = vm->pair.suspended_until_ms != 0;
    uint64_t generation = vm->pair.consensus.record.generation;
    uint64_t spare_digest = kmr_message_spare_digest(&vm->pair);
    uint64_t side_digest = kmr_side_health_digest(&vm->pair);
    enum kmr_feed_state feed_state = vm->pair.spare.feed.state;
    unsigned spare_failures = vm->pair.spare.failures;
    uint64_t start_us = kmr_now_us();

    assert(!running && !kmr_loop_in_source_callback());
    running = true;
    /* 1. If QEMU is dead (REAPED), forget what was known about it. */
    if (event->type == KMR_EVENT_REAPED) {
        kmr_engine_driver_reset(vm);
        kmr_guest_watch_reset(vm);
        kmr_side_watch_reset(vm);
        kmr_standby_invite_cancel(vm);
    }
    /* 2. Run the state machine, which has no clock or UUID source itself. */
    event->now_ms = kmr_now_ms();
    kmr_new_uuid(event->fresh);
    kmr_recorder_begin(vm->daemon->recorder, &vm->pair, event);
    kmr_pair_step(&vm->pair, event, &effects);
    kmr_recorder_end(vm->daemon->recorder, &vm->pair, effects.count > 0);
    log_claim_duration(vm, start_us);
    if (!kmr_pair_is_dormant(&vm->pair)) {
        vm->active_ms = event->now_ms;
    }
    if (suspended && vm->pair.suspended_until_ms == 0 &&
        kmr_pair_owns(&vm->pair)) {
        kmr_device_change_rescan(vm);
    }
    /* 3. Execute the effects, save the state, and set the timers. */
    for (unsigned i = 0; i < effects.count; i++) {
        execute_effect(vm, &effects.list[i]);
    }
    kmr_persist_save(vm);
    kmr_timer_start_at(&vm->dispatch->tick, kmr_pair_deadline(&vm->pair),
                       TICK_MIN_MS, on_tick, vm);
    kmr_engine_driver_ensure_polling(vm);
    kmr_oom_score_update(vm);
    kmr_memory_keeper_update(vm);
    kmr_nvram_watch_update(vm);
    kmr_read_only_watch_update(vm);
    check_phase(vm);
    report_postcopy(vm, code, fallback_ms);
    report_spare(vm, feed_state, spare_failures);
    kmr_chronicle_run_state(vm, run);
    /*
     * 4. Tell the other nodes about a change of the phase, the role that
     *    Pacemaker wants, the guest's run state, a same-named domain that
     *    Kemari did not start, or the replica. Then update the node attributes,
     *    and reconsider moves for hardware health.
     */
    if (vm->pair.phase != phase || vm->pair.want != want ||
        vm->pair.fault.run != run || vm->pair.unmanaged != unmanaged) {
        kmr_status_schedule(vm->daemon);
    }
    if (event->type == KMR_EVENT_REPLICA || event->type == KMR_EVENT_DAMAGE ||
        event->type == KMR_EVENT_SUSPEND ||
        spare_digest != kmr_message_spare_digest(&vm->pair) ||
        draining != (vm->pair.drain_ms != 0)) {
        kmr_status_schedule(vm->daemon);
    }
    if (side_digest != kmr_side_health_digest(&vm->pair)) {
        kmr_status_schedule(vm->daemon);
        kmr_host_health_schedule(vm->daemon);
    }
    kmr_node_attrs_schedule(vm, vm->pair.phase != phase);
    if (vm->pair.phase != phase ||
        vm->pair.consensus.record.generation != generation) {
        kmr_host_health_schedule(vm->daemon);
    }
    /* 5. Complete whatever was waiting for the new state. */
    if (event->type != KMR_EVENT_PLACE) {
        kmr_standby_queue_schedule(vm->daemon);
    }
    kmr_pending_request_check(vm);
    kmr_verdict_watch_check(vm);
    kmr_off_watch_check(vm);
    kmr_self_fence_check(vm->daemon);
    if (vm->daemon->shutting_down) {
        stop_if_votes_removed(vm->daemon);
    }
    running = false;
}

void kmr_dispatch_shutdown(struct kmr_daemon *daemon)
{
    struct kmr_event event = { .type = KMR_EVENT_LEAVE };

    /* Exit at once on a second signal, or if no vote is possible. */
    if (daemon->shutting_down || !daemon->group.joined ||
        !daemon->group.quorate) {
        kmr_loop_stop();
        return;
    }
    kmr_timer_start(&daemon->shutdown_timer, SHUTDOWN_TIMEOUT_MS,
                    on_shutdown_timeout, NULL);
    kmr_vm_step_all(daemon, &event);
    daemon->shutting_down = true;
    /* The other nodes must learn that this node no longer votes. */
    kmr_status_schedule(daemon);
    stop_if_votes_removed(daemon);
}

/* ---- adding and evicting VMs ---- */

static void attach_modules(struct kmr_vm *vm)
{
    vm->dispatch = g_new0(struct kmr_dispatch, 1);
    kmr_domain_prepare_attach(vm);
    kmr_engine_driver_attach(vm);
    kmr_frame_relay_attach(vm);
    kmr_guest_watch_attach(vm);
    kmr_image_rescue_attach(vm);
    kmr_local_replica_attach(vm);
    kmr_replica_watch_attach(vm);
    kmr_memory_keeper_attach(vm);
    kmr_mismatch_attach(vm);
    kmr_network_watch_attach(vm);
    kmr_node_attrs_attach(vm);
    kmr_nvram_watch_attach(vm);
    kmr_off_watch_attach(vm);
    kmr_online_verify_attach(vm);
    kmr_persist_attach(vm);
    kmr_qemu_attach(vm);
    kmr_qemu_binary_attach(vm);
    kmr_read_only_watch_attach(vm);
    kmr_standby_invite_attach(vm);
    kmr_status_attach(vm);
    kmr_storage_fence_attach(vm);
    kmr_storage_watch_attach(vm);
    kmr_side_watch_attach(vm);
}

static void detach_modules(struct kmr_vm *vm)
{
    /* This goes first: it cancels all modules' QMP and libvirt callbacks. */
    kmr_qemu_detach(vm);
    kmr_domain_config_detach(vm);
    kmr_domain_prepare_detach(vm); /* uses vm->storage_fence */
    kmr_engine_driver_detach(vm);
    kmr_frame_relay_detach(vm);
    kmr_guest_watch_detach(vm);
    kmr_image_rescue_detach(vm);
    kmr_local_replica_detach(vm);
    kmr_replica_watch_detach(vm);
    kmr_memory_keeper_detach(vm);
    kmr_mismatch_detach(vm);
    kmr_network_watch_detach(vm);
    kmr_node_attrs_detach(vm);
    kmr_nvram_watch_detach(vm);
    kmr_off_watch_detach(vm);
    kmr_online_verify_detach(vm);
    kmr_persist_detach(vm);
    kmr_qemu_binary_detach(vm);
    kmr_read_only_watch_detach(vm);
    kmr_standby_invite_detach(vm);
    kmr_status_detach(vm);
    kmr_storage_fence_detach(vm);
    kmr_side_watch_detach(vm);
    kmr_storage_watch_detach(vm);
    kmr_timer_stop(&vm->dispatch->tick);
    g_clear_pointer(&vm->dispatch, g_free);
}

static void on_discovered(struct kmr_vm *vm)
{
    kmr_persist_load(vm);
    if (vm->daemon->vm_count == 1) {
        kmr_membership_update_udp(vm->daemon);
    }
    /* Tell the new state machine the cluster's current membership. */
    kmr_membership_replay(vm);
    kmr_qemu_check_unmanaged(vm);
    /* The other nodes wait for this node's report on the VM. */
    kmr_status_schedule(vm->daemon);
}

/*
 * Evicts a dormant VM from memory. Its files stay, and on_discovered() loads
 * their texts if the name is used again. For the consensus this equals a
 * restart of kemarid, so no promise is lost (R3).
 */
static bool evict(struct kmr_vm *vm)
{
    /* libvirt may still carry out a start that was given up. */
    if (vm->lifecycle.abandoned[0][0] != '\0') {
        return false;
    }
    /* An evicted VM is reloaded from its files, so they must be current. */
    if (!kmr_persist_is_clean(vm) || !kmr_mismatch_is_clean(vm)) {
        return false;
    }
    if (kmr_pending_request_exists(vm)) {
        return false;
    }
    detach_modules(vm);
    return true;
}

/* This node has left the CPG group, so report an empty membership. */
static void on_left_group(struct kmr_daemon *daemon)
{
    kmr_membership_on_cpg_members(NULL, 0, daemon);
}

const struct kmr_hooks kmr_dispatch_hooks = {
    .step = step,
    .attach = attach_modules,
    .discovered = on_discovered,
    .evict = evict,
    .left_group = on_left_group,
    .status_changed = kmr_status_schedule,
    .record = kmr_history_add,
    .qemu_exited = kmr_storage_watch_on_qemu_exit,
    .monitor = &kmr_qemu_events_ops,
};

void kmr_dispatch_on_state_written(const char *name, uint64_t ticket, int err,
                                   void *user)
{
    struct kmr_daemon *daemon = user;

    if (kmr_persist_on_written(daemon, name, ticket, err)) {
        kmr_status_schedule(daemon); /* The node can now become a voter. */
    }
}

int kmr_dispatch_load(struct kmr_daemon *daemon)
{
    int err = kmr_persist_load_all(daemon);

    for (unsigned i = 0; !err && i < daemon->vm_count; i++) {
        kmr_membership_replay(daemon->vms[i]);
        kmr_qemu_check_unmanaged(daemon->vms[i]);
    }
    return err;
}
