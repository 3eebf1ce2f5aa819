/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The entry point of a VM's state machine. A step has two parts: this file
 * applies the event to the state, and then pair_reconcile.c decides what the
 * new state requires.
 *
 * daemon/dispatch.c calls kmr_pair_step() for each event (event.h), and then
 * does the I/O that the returned effects ask for. Most events are routed by the
 * phase (phase.h), which tells whether the local QEMU runs the guest (the
 * owner) or is its standby. The "record" is the cluster's agreement on those
 * roles, and a "claim" is a proposal to change it (claim.h). The "engine" is
 * the checkpointing code in QEMU.
 */
#include "core/pair.h"

#include "core/adopt.h"
#include "core/claim.h"
#include "core/force_quorum.h"
#include "core/guest_fault.h"
#include "core/guest_off.h"
#include "core/guest_shutdown.h"
#include "core/liveness.h"
#include "core/move.h"
#include "core/nonpromotable.h"
#include "core/owner.h"
#include "core/owner_engine.h"
#include "core/owner_network.h"
#include "core/owner_spare.h"
#include "core/pair_reconcile.h"
#include "core/postcopy.h"
#include "core/promote.h"
#include "core/read_only.h"
#include "core/replica_lifecycle.h"
#include "core/side_health.h"
#include "core/spare.h"
#include "core/standby.h"
#include "core/step.h"
#include "core/suspension.h"
#include "core/text.h"

static void earliest(uint64_t *ret_when, uint64_t when)
{
    if (when != 0 && (*ret_when == 0 || when < *ret_when)) {
        *ret_when = when;
    }
}

/*
 * Returns true if the phase cannot advance before another event arrives. Its
 * deadline is then ignored, because an expired one would cause a busy loop.
 */
static bool awaits_event(const struct kmr_pair *pair)
{
    if (pair->phase == KMR_PHASE_ADOPTING) {
        /* Adoption waits for every kemarid's status, and for QEMU's reply. */
        return !pair->synced || pair->command != KMR_COMMAND_NONE;
    }
    return pair->command != KMR_COMMAND_NONE &&
           (pair->phase == KMR_PHASE_BOOTING ||
            pair->phase == KMR_PHASE_CLAIMED ||
            pair->phase == KMR_PHASE_TAKING_OVER ||
            pair->phase == KMR_PHASE_SHUTTING_DOWN ||
            pair->phase == KMR_PHASE_STANDBY_STARTING ||
            pair->phase == KMR_PHASE_STANDBY_PREPARING);
}

/*
 * Returns the earliest of the pair's timers, which pair.h explains. A timer
 * counts only in the phases that handle it, or it would stay expired.
 */
uint64_t kmr_pair_deadline(const struct kmr_pair *pair)
{
    /* During a shutdown, the timers that manage the standby are not served. */
    bool stopping = pair->shutting_down && (pair->phase == KMR_PHASE_DEGRADED ||
                                            pair->phase == KMR_PHASE_PROTECTED);
    uint64_t when = 0;

    if (!awaits_event(pair) && !stopping) {
        earliest(&when, pair->deadline_ms);
    }
    if (pair->shutting_down) {
        earliest(&when, pair->shutdown_deadline_ms);
    }
    if (kmr_pair_owns(pair)) {
        earliest(&when, pair->postcopy.due_ms);
    }
    earliest(&when, pair->announce_ms);
    earliest(&when, pair->failure_ms);
    earliest(&when, pair->off_until_ms);
    earliest(&when, pair->keep_voters_ms);
    earliest(&when, pair->drain_ms);
    earliest(&when, pair->spare.due_ms);
    earliest(&when, pair->disks.due_ms);
    earliest(&when, pair->promote_next_ms);
    earliest(&when, kmr_consensus_deadline(&pair->consensus));
    earliest(&when, kmr_guest_fault_deadline(pair));
    if (stopping) {
        return when;
    }
    if (pair->phase == KMR_PHASE_DEGRADED || pair->phase == KMR_PHASE_IN_SYNC ||
        pair->phase == KMR_PHASE_PROTECTED ||
        pair->phase == KMR_PHASE_HOLDING) {
        earliest(&when, pair->retry_ms);
    }
    if (pair->phase == KMR_PHASE_DEGRADED) {
        earliest(&when, pair->suspended_until_ms);
        for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
            earliest(&when, pair->peers[i].avoid_until_ms);
        }
    }
    return when;
}

/*
 * Cleans up after the local QEMU has exited. After a deliberate stop, its death
 * is not announced until the record says down: the standby would take over.
 */
static void on_reaped(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect;
    const char *reason = step->event->reason;
    bool deliberate = pair->down_id[0] != '\0' &&
                      kmr_text_equal(pair->down_id, pair->instance);

    if (!kmr_phase_has_qemu(pair->phase)) {
        return;
    }
    if (!deliberate) {
        effect = kmr_step_effect(step, KMR_EFFECT_DEATH);
        kmr_text_set(effect->id, sizeof(effect->id), pair->instance);
        kmr_text_set(effect->reason, sizeof(effect->reason), reason);
        kmr_text_set(pair->announced, sizeof(pair->announced), pair->instance);
        pair->announce_ms = step->event->now_ms + KMR_ANNOUNCE_MS;
    }
    pair->instance[0] = '\0';
    pair->peer[0] = '\0';
    pair->peer_node[0] = '\0';
    pair->engine_generation = 0;
    pair->engine = KMR_ENGINE_NONE;
    pair->handover_wanted = false;
    pair->demoted = false;
    pair->shutting_down = false;
    pair->takeover_requested = false;
    pair->suspended_until_ms = 0;
    pair->postcopy = (struct kmr_postcopy){ 0 };
    kmr_owner_cancel_migration(step, reason);
    kmr_owner_forget_failures(pair);
    kmr_guest_fault_reset(pair);
    kmr_side_health_reset(pair);
    pair->disks.inspect = true; /* The images may have changed. */
    pair->command = KMR_COMMAND_NONE;
    /* Claims end with their QEMU, except the one that records its stop. */
    if (pair->claim != KMR_CLAIM_DOWN) {
        pair->claim = KMR_CLAIM_NONE;
    }
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    kmr_step_transition(step,
                        pair->want == KMR_WANT_STOPPED ? KMR_PHASE_STOPPED
                                                       : KMR_PHASE_IDLE,
                        reason);
}

/* Returns why a guest that nobody has asked to end is beyond help, if it is. */
static enum kmr_end hopeless(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;

    if (pair->postcopy.starved) {
        return KMR_END_MEMORY_LOST;
    }
    if (pair->phase == KMR_PHASE_BOOTING &&
        step->event->type == KMR_EVENT_STOP && !step->event->stop.hand_over) {
        return KMR_END_NOT_STARTED;
    }
    /* A QEMU that has not acknowledged its takeover for so long hangs. */
    if (pair->phase == KMR_PHASE_TAKING_OVER &&
        pair->engine != KMR_ENGINE_TAKING_OVER &&
        step->event->now_ms > pair->since_ms + KMR_COMMAND_TIMEOUT_MS) {
        return KMR_END_NOT_STARTED;
    }
    return KMR_END_NONE;
}

/*
 * Applies a demote or a stop to a guest that runs here. It is handed over once
 * it is protected, with retries, or it is shut down, or it keeps running.
 */
static void release_guest(struct kmr_step *step,
                          const struct kmr_event_stop *action)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_end lost = hopeless(step);

    if (pair->shutting_down) {
        kmr_guest_shutdown_begin(step, pair->end);
        return;
    }
    pair->demoted = action->hand_over && !pair->nonpromotable &&
                    lost == KMR_END_NONE && kmr_pair_hosts_guest(pair);
    pair->end = action->end != KMR_END_NONE ? action->end : lost;
    if (pair->demoted) {
        return;
    }
    kmr_owner_cancel_migration(step, "stopped by Pacemaker");
    if (pair->end != KMR_END_NONE) {
        kmr_guest_shutdown_begin(step, pair->end);
    } else {
        kmr_step_log(step, "the guest keeps running, because nobody has asked "
                           "to end it");
    }
}

/*
 * Returns true if a stop spares a QEMU that does not run the guest. A standby
 * goes on protecting a guest that stays, and it may become its last copy.
 */
static bool spares_standby(const struct kmr_pair *pair,
                           const struct kmr_event_stop *stop)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (stop->end != KMR_END_NONE) {
        return false;
    }
    if (pair->phase == KMR_PHASE_ADOPTING) {
        return !stop->hand_over; /* Its role is unknown. */
    }
    return !pair->nonpromotable && record->mode == KMR_MODE_PAIRED &&
           kmr_inst_is(&record->standby, pair->instance) &&
           (!stop->hand_over || record->owner.dead ||
            pair->phase == KMR_PHASE_PRIMARY_LOST);
}

/* Handles Pacemaker's stop. A post-copy source may finish. */
static void on_stop(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    pair->want = KMR_WANT_STOPPED;
    pair->promote = false;
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    if (pair->phase == KMR_PHASE_IDLE) {
        pair->instance[0] = '\0';
        if (pair->claim != KMR_CLAIM_DOWN) {
            pair->claim = KMR_CLAIM_NONE;
        }
        kmr_step_transition(step, KMR_PHASE_STOPPED, "stopped by Pacemaker");
    } else if (kmr_pair_hosts_guest(pair) || kmr_postcopy_is_serving(pair) ||
               kmr_postcopy_may_be_serving(pair)) {
        release_guest(step, &step->event->stop);
    } else if (kmr_phase_has_qemu(pair->phase) &&
               pair->phase != KMR_PHASE_KILLING &&
               !spares_standby(pair, &step->event->stop)) {
        /* The record does not list this QEMU as the live primary. */
        kmr_step_end(step, KMR_END_SUPERSEDED, "stopped by Pacemaker");
    }
}

static void on_demote(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    pair->want = KMR_WANT_UNPROMOTED;
    pair->promote = false;
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    if (kmr_pair_hosts_guest(pair)) {
        release_guest(step, &step->event->demote);
    } else if (pair->phase == KMR_PHASE_ADOPTING) {
        /* The record that names this QEMU may still arrive. */
        pair->demoted = step->event->demote.hand_over && !pair->shutting_down;
    } else if (pair->phase == KMR_PHASE_IDLE) {
        pair->instance[0] = '\0';
    }
}

/*
 * Gives up this node's vote if the VM runs elsewhere, so that later claims do
 * not depend on a kemarid that has exited. A stopped VM keeps its voters,
 * because any of them may be the first to come back and start it.
 */
static void on_leave(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    pair->leaving = !kmr_phase_has_qemu(pair->phase) &&
                    (pair->consensus.record.mode == KMR_MODE_DEGRADED ||
                     pair->consensus.record.mode == KMR_MODE_PAIRED);
    pair->promote = false;
}

static void on_adopt(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (kmr_phase_has_qemu(pair->phase)) {
        return;
    }
    kmr_text_set(pair->instance, sizeof(pair->instance), step->event->adopt.id);
    kmr_step_transition(step, KMR_PHASE_ADOPTING, "found a running QEMU");
}

/* Passes the result of the pending command to the code for our role. */
static void on_done(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (step->event->done.tag != pair->tag ||
        pair->command == KMR_COMMAND_NONE) {
        return; /* We are no longer waiting for this command. */
    }
    pair->command = KMR_COMMAND_NONE;
    if (kmr_postcopy_on_done(step)) {
        return;
    }
    if (kmr_phase_is_owner(pair->phase)) {
        kmr_owner_engine_on_done(step);
    } else if (pair->phase == KMR_PHASE_ADOPTING) {
        kmr_adopt_on_done(step);
    } else {
        kmr_standby_on_done(step);
    }
}

/* Stores the engine's state, and passes it to the code for our role. */
static void on_engine(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (!kmr_phase_has_qemu(pair->phase) || pair->phase == KMR_PHASE_KILLING) {
        return;
    }
    if (pair->phase == KMR_PHASE_ADOPTING && step->event->engine.unsolicited) {
        /* A QMP event lacks the peer, so wait for the reply to our query. */
        return;
    }
    pair->engine = step->event->engine.state;
    kmr_postcopy_on_engine(step);
    if (step->event->engine.generation > pair->engine_generation) {
        pair->engine_generation = step->event->engine.generation;
    }
    if (pair->phase == KMR_PHASE_ADOPTING) {
        kmr_adopt_on_engine(step);
    } else if (kmr_phase_is_owner(pair->phase)) {
        kmr_owner_engine_on_state(step);
    } else {
        kmr_standby_on_engine(step);
    }
}

/* Extends the timeout of an initial synchronization that is advancing. */
static void on_progress(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    if (pair->phase == KMR_PHASE_STANDBY_READY) {
        /* Our engine reports nothing until it has all of the memory. */
        kmr_step_set_timeout(step,
                             pair->timeouts.standby_ready_ms + KMR_PROGRESS_MS);
    } else if (pair->phase == KMR_PHASE_STANDBY_SYNCING) {
        /* The owner decides whether the synchronization is too slow. */
        kmr_step_set_timeout(step, pair->timeouts.sync_stall_ms);
    } else if (pair->phase == KMR_PHASE_SYNCING &&
               (event->progress.advanced ||
                event->progress.percent > pair->percent)) {
        pair->percent = event->progress.percent;
        kmr_step_set_timeout(step, pair->timeouts.sync_stall_ms);
    }
}

static void on_drop(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (!kmr_text_equal(pair->instance, step->event->drop.id)) {
        return;
    }
    pair->postcopy.dropped |= kmr_postcopy_is_serving(pair);
    /* Once a takeover is claimed, only the consensus can stop it. */
    if (kmr_phase_has_qemu(pair->phase) && !kmr_phase_is_owner(pair->phase) &&
        pair->phase != KMR_PHASE_KILLING && pair->claim != KMR_CLAIM_TAKEOVER) {
        kmr_step_kill(step, step->event->reason);
    }
}

static void apply_event(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    switch (event->type) {
    case KMR_EVENT_TICK:
    case KMR_EVENT_PLACE: /* See owner_reconcile.c. */
        break;
    case KMR_EVENT_CLUSTER:
        pair->quorate = event->cluster.quorate;
        pair->synced = event->cluster.synced;
        /* A node that has joined may complete the majority for a claim. */
        if (event->cluster.online > pair->consensus.online) {
            kmr_consensus_retry_now(&pair->consensus, event->now_ms);
        }
        pair->consensus.nodes = event->cluster.nodes;
        pair->consensus.online = event->cluster.online;
        break;
    case KMR_EVENT_PEER:
        kmr_liveness_on_peer(step);
        break;
    case KMR_EVENT_UNMANAGED:
        pair->unmanaged = event->unmanaged.exists;
        break;
    case KMR_EVENT_HEALTH:
        kmr_liveness_on_health(step);
        break;
    case KMR_EVENT_NETWORK:
        kmr_owner_network_update(step);
        break;
    case KMR_EVENT_READ_ONLY:
        kmr_read_only_on_event(step);
        break;
    case KMR_EVENT_SAMPLE:
        kmr_side_health_on_sample(step);
        break;
    case KMR_EVENT_PROBED:
        kmr_side_health_on_probed(step);
        break;
    case KMR_EVENT_FENCED:
        kmr_liveness_on_fenced(step);
        break;
    case KMR_EVENT_START:
        pair->drain_ms = 0;
        /* A guest that has outlived its stop need no longer leave. */
        pair->demoted &= pair->want != KMR_WANT_STOPPED;
        if (event->start.nonpromotable) {
            pair->nonpromotable = true;
            kmr_nonpromotable_start(step);
        } else if (pair->want == KMR_WANT_STOPPED || pair->nonpromotable) {
            pair->nonpromotable =
                false; /* A running guest now gets a standby. */
            pair->want = KMR_WANT_UNPROMOTED;
            kmr_step_effect(step, KMR_EFFECT_PERSIST);
        }
        if (pair->phase == KMR_PHASE_STOPPED) {
            kmr_replica_lifecycle_invalidate(pair);
            kmr_step_transition(step, KMR_PHASE_IDLE, "started by Pacemaker");
        }
        break;
    case KMR_EVENT_PROMOTE:
        kmr_promote_begin(step);
        break;
    case KMR_EVENT_DEMOTE:
        on_demote(step);
        break;
    case KMR_EVENT_STOP:
        on_stop(step);
        break;
    case KMR_EVENT_DRAIN:
        pair->drain_ms =
            event->drain.planned ? event->now_ms + KMR_DRAIN_MS : 0;
        break;
    case KMR_EVENT_HANDOVER_TIMEOUT:
        /* If only a network fault blocks the handover, allow it anyway. */
        if (kmr_pair_handover_pending(pair) && pair->end != KMR_END_NONE &&
            !kmr_owner_network_override(step)) {
            kmr_guest_shutdown_begin(step, pair->end);
        }
        break;
    case KMR_EVENT_MIGRATE_TO:
        kmr_nonpromotable_migrate_to(step);
        break;
    case KMR_EVENT_MIGRATE_FROM:
        kmr_nonpromotable_migrate_from(step);
        break;
    case KMR_EVENT_HANDOVER:
        if (pair->phase == KMR_PHASE_PROTECTED) {
            kmr_owner_hand_over(step, event->reason);
        }
        break;
    case KMR_EVENT_TAKEOVER:
        pair->takeover_requested = true;
        break;
    case KMR_EVENT_RESYNC:
        /* End every wait and backoff that delays a new standby. */
        pair->disks.rebuild_ms = event->now_ms;
        kmr_owner_forget_failures(pair);
        pair->spare.failures = 0;
        pair->retry_ms = pair->spare.retry_ms = 0;
        for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
            pair->peers[i].avoid_until_ms = 0;
        }
        break;
    case KMR_EVENT_RESET:
        kmr_guest_fault_on_reset_request(step);
        break;
    case KMR_EVENT_SUSPEND:
        kmr_suspension_on_request(step);
        break;
    case KMR_EVENT_MOVE:
        kmr_move_on_request(step);
        break;
    case KMR_EVENT_JOIN:
        kmr_spare_on_join(step);
        break;
    case KMR_EVENT_DISMISS:
        kmr_spare_on_dismiss(step);
        break;
    case KMR_EVENT_LEAVE:
        on_leave(step);
        break;
    case KMR_EVENT_FORCE_QUORUM:
        kmr_force_quorum_apply(step);
        break;
    case KMR_EVENT_FORCE_BOOT:
    case KMR_EVENT_DISCARD:
    case KMR_EVENT_INSPECT:
    case KMR_EVENT_REPLICA:
    case KMR_EVENT_DAMAGE:
    case KMR_EVENT_RESUMING:
    case KMR_EVENT_IN_SYNC:
        kmr_replica_lifecycle_on_event(step);
        break;
    case KMR_EVENT_ADOPT:
        on_adopt(step);
        break;
    case KMR_EVENT_PAXOS:
    case KMR_EVENT_RECORD:
        kmr_claim_on_message(step);
        break;
    case KMR_EVENT_DEAD:
        kmr_liveness_on_dead(step);
        break;
    case KMR_EVENT_FROZEN:
        kmr_liveness_on_frozen(step);
        break;
    case KMR_EVENT_INVITE:
        kmr_standby_on_invite(step);
        break;
    case KMR_EVENT_READY:
    case KMR_EVENT_REFUSED:
        kmr_owner_engine_on_invite_reply(step);
        break;
    case KMR_EVENT_DROP:
        on_drop(step);
        break;
    case KMR_EVENT_DONE:
        on_done(step);
        break;
    case KMR_EVENT_PROGRESS:
        on_progress(step);
        break;
    case KMR_EVENT_ENGINE:
        on_engine(step);
        break;
    case KMR_EVENT_POWEROFF:
    case KMR_EVENT_DESTROY:
    case KMR_EVENT_RELEASED:
    case KMR_EVENT_OFF_VERDICT:
        kmr_guest_off_on_event(step);
        break;
    case KMR_EVENT_GUEST:
        kmr_guest_fault_on_run_state(step);
        break;
    case KMR_EVENT_REAPED:
        on_reaped(step);
        break;
    case KMR_EVENT_DISCONNECTED:
        kmr_liveness_on_disconnected(step);
        break;
    }
}

void kmr_pair_step(struct kmr_pair *pair, const struct kmr_event *event,
                   struct kmr_effects *effects)
{
    struct kmr_step step = { pair, event, effects };
    enum kmr_phase before;

    effects->count = 0;
    kmr_owner_spare_on_event(&step);
    apply_event(&step);
    kmr_claim_tick(&step);
    /*
     * A new phase may have work at once. Stopping at 8 effects leaves room
     * within KMR_EFFECTS_MAX for those of the last pass.
     */
    do {
        before = pair->phase;
        kmr_pair_reconcile(&step);
    } while (pair->phase != before && effects->count < 8);
    kmr_promote_reconcile(&step);
    kmr_guest_off_reconcile(&step);
    kmr_unprotected_update(pair, event->now_ms);
}
