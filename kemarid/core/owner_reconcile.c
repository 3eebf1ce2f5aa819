/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Decides the next action of the node that runs the guest. It is called after
 * every event, and has one function for each phase (phase.h). The aim is always
 * to get back to PROTECTED.
 *
 * Adding or dropping a standby takes two moves. The node first proposes a new
 * ownership record (a claim, claim.h). Once the nodes have voted for it, the
 * node sends a command to the engine, the checkpointing code in QEMU.
 *
 * The rules are in docs/design/ownership.md. The guest's packets and
 * shared-disk writes ("output") are held while a takeover could undo them (R1).
 * A standby resumes only as the recorded owner (R2), and only when no earlier
 * owner can write to its disks (R6).
 */
#include "core/owner_reconcile.h"

#include "core/claim.h"
#include "core/disks.h"
#include "core/guest_fault.h"
#include "core/guest_shutdown.h"
#include "core/move.h"
#include "core/nonpromotable.h"
#include "core/owner.h"
#include "core/owner_network.h"
#include "core/owner_spare.h"
#include "core/placement.h"
#include "core/postcopy.h"
#include "core/disk_reservation.h"
#include "core/side_health.h"
#include "core/step.h"
#include "core/suspension.h"
#include "core/text.h"
#include "core/wait_reason.h"

/* Proposes a change of the voters, so that every online node has a vote. */
static void reconcile_voters(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (pair->claim == KMR_CLAIM_NONE && pair->synced &&
        kmr_claim_voters_wanted(pair) &&
        kmr_claim_blocker(pair, KMR_CLAIM_VOTERS) == KMR_BLOCKER_NONE) {
        kmr_claim_propose(step, KMR_CLAIM_VOTERS);
    }
}

/* Invites a standby, if a node is available and no backoff is running. */
static void reconcile_degraded(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    uint64_t now_ms = step->event->now_ms;
    const struct kmr_peer *best;

    /* Clear the expired backoffs: the VM's own, and that of each node. */
    if (now_ms >= pair->retry_ms) {
        pair->retry_ms = 0;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        struct kmr_peer *peer = &pair->peers[i];

        if (now_ms >= peer->avoid_until_ms) {
            peer->avoid_until_ms = 0;
        }
    }
    reconcile_voters(step);
    if (pair->suspended_until_ms != 0) {
        return;
    }
    /* A non-promotable resource has a standby only during a migration. */
    if (pair->nonpromotable) {
        kmr_nonpromotable_invite_target(step);
        return;
    }
    if (!kmr_placement_is_due(pair)) {
        return;
    }
    /* A spare that has caught up needs so little that it skips the queue. */
    if (pair->spare.choice.stage >= KMR_SPARE_FOLLOWING &&
        kmr_owner_spare_peer(pair) && kmr_claim_has_majority(pair)) {
        kmr_owner_invite(step, kmr_owner_spare_peer(pair));
        return;
    }
    if (step->event->type != KMR_EVENT_PLACE) {
        return;
    }
    best = kmr_placement_best(step);
    /* The last peer needs only a partial resync, so it may replace `best`. */
    if (kmr_disks_wait_for_last_peer(step, &best) ||
        kmr_placement_wait_for_kept_memory(step, best)) {
        return;
    }
    if (best && !kmr_claim_has_majority(pair)) {
        /* R1: the output would be held until the standby is recorded. */
        kmr_claim_report_blocker(step, KMR_CLAIM_PAIR, KMR_BLOCKER_NO_MAJORITY);
    } else if (best) {
        kmr_placement_invite_or_queue(step, best);
    } else {
        kmr_wait_reason_no_standby(step);
    }
}

/*
 * A restarted kemarid knows only its candidate's QEMU. Once a node reports
 * that, the synchronization goes on. Returns true while that is being settled.
 * The target of a migration is forgotten, so Pacemaker repeats the migration.
 */
static bool adopts_sync(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (pair->peer_node[0] != '\0' || pair->nonpromotable ||
        !kmr_owner_find_candidate(pair)) {
        return false;
    }
    if (pair->command == KMR_COMMAND_NONE) {
        kmr_step_command(step, KMR_COMMAND_ADOPT_SYNC,
                         kmr_step_next_generation(step));
    }
    return true;
}

/* A stream needs no kemarid, so it is left alone while that restarts. */
static bool candidate_has_left(struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_peer *peer = kmr_pair_peer(pair, pair->peer_node);

    if (pair->peer_node[0] == '\0' || (peer && peer->present)) {
        return false;
    }
    return !peer || !peer->up || pair->phase != KMR_PHASE_SYNCING ||
           pair->nonpromotable ||
           kmr_step_has_reached(step, peer->left_ms + KMR_RESTART_MS);
}

/* Gives up a new standby whose node has left, or that takes too long. */
static void reconcile_candidate(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (kmr_nonpromotable_reconcile_standby(step)) {
        return;
    }
    if (candidate_has_left(step)) {
        kmr_owner_lost_candidate(step, "its kemarid went offline");
    } else if (kmr_step_expired(step)) {
        kmr_owner_lost_candidate(step, pair->phase == KMR_PHASE_INVITING
                                           ? "not ready in time"
                                           : "the synchronization stalled");
    } else {
        adopts_sync(step);
    }
}

/* R1: gets the standby into the record, and only then releases output. */
static void reconcile_in_sync(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_blocker blocker;

    if (pair->retry_ms != 0 && step->event->now_ms >= pair->retry_ms) {
        pair->retry_ms = 0;
    }
    /*
     * Once the record names our standby's QEMU (`peer`), send CONFIRM until the
     * engine releases output.
     */
    if (kmr_inst_is(&pair->consensus.record.standby, pair->peer)) {
        if (pair->engine == KMR_ENGINE_PROTECTED) {
            pair->retry_ms = 0;
            kmr_step_transition(step, KMR_PHASE_PROTECTED,
                                "the cluster has registered the standby; the "
                                "guest's output is released");
            if (pair->nonpromotable) {
                kmr_step_tag_transition(step, KMR_REASON_MIGRATION);
            }
        } else if (pair->command == KMR_COMMAND_NONE && pair->retry_ms == 0) {
            kmr_step_command(step, KMR_COMMAND_CONFIRM,
                             kmr_step_next_generation(step));
        }
        return;
    }
    if (pair->claim != KMR_CLAIM_NONE || adopts_sync(step)) {
        return;
    }
    if (pair->peer_node[0] == '\0') {
        /* kemarid was restarted, and does not know the standby's node. A record
         * without that node could never be superseded. */
        pair->retry_ms = 0;
        kmr_step_transition(step, KMR_PHASE_HOLDING,
                            "the standby's node is unknown");
        return;
    }
    blocker = kmr_claim_blocker(pair, KMR_CLAIM_PAIR);
    if (blocker == KMR_BLOCKER_NO_MAJORITY && !pair->proposed &&
        !kmr_pair_is_online(pair, pair->peer_node)) {
        /* The guest's output must not wait for that kemarid's return. */
        pair->retry_ms = 0;
        kmr_step_transition(step, KMR_PHASE_HOLDING,
                            "the standby's kemarid went offline");
        return;
    }
    if (blocker != KMR_BLOCKER_NONE) {
        kmr_claim_report_blocker(step, KMR_CLAIM_PAIR, blocker);
        return;
    }
    kmr_claim_propose(step, KMR_CLAIM_PAIR);
}

/*
 * Watches the standby. The first of these cases applies:
 * - The standby is dead: give it up.
 * - The standby holds the guest's output up: likewise.
 * - The VM is non-promotable: its standby serves only a migration.
 * - The standby's heartbeats have stopped: poll the engine, from whose reply
 *   owner_engine.c decides whether to give the standby up.
 * - The guest should move, for a deferred request, for Pacemaker's demote or
 *   stop, or because only the standby's node has its network: hand it over,
 *   unless the network, the standby's health, a backoff, a claim or a command
 *   is in the way.
 * - Otherwise, update the voters, and go on with any move (move.h).
 */
static void reconcile_protected(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (pair->retry_ms != 0 && step->event->now_ms >= pair->retry_ms) {
        pair->retry_ms = 0;
    }
    kmr_side_health_expire_handover(step);
    if (pair->consensus.record.standby.dead) {
        pair->retry_ms = 0;
        kmr_owner_lost_standby(step, "the standby died");
    } else if (kmr_side_health_standby_stalls(step)) {
        pair->retry_ms = 0;
        kmr_owner_lost_standby(step, "the standby's main loop is blocked");
    } else if (kmr_nonpromotable_reconcile_standby(step)) {
        return;
    } else if (kmr_owner_standby_unreachable(pair)) {
        if (pair->retry_ms == 0 && pair->command == KMR_COMMAND_NONE) {
            pair->retry_ms = step->event->now_ms + KMR_UNREACHABLE_POLL_MS;
            kmr_step_command(step, KMR_COMMAND_QUERY, 0);
        }
    } else if ((pair->handover_wanted || pair->demoted ||
                pair->network.move == KMR_NETWORK_MOVE_WANTED) &&
               !kmr_owner_network_blocks_handover(pair) &&
               !kmr_side_health_blocks_handover(pair) && pair->retry_ms == 0 &&
               pair->claim == KMR_CLAIM_NONE &&
               pair->command == KMR_COMMAND_NONE) {
        char reason[KMR_REASON_MAX] = "demoted by Pacemaker";

        if (pair->handover_wanted) {
            kmr_text_set(reason, sizeof(reason), pair->handover_reason);
        } else if (!pair->demoted) {
            kmr_text_set(reason, sizeof(reason), pair->network.reason);
        }
        kmr_owner_hand_over(step, reason);
    } else {
        reconcile_voters(step);
        kmr_move_reconcile(step);
    }
}

/*
 * Returns true while the record is a forced one, which a crash of kemarid could
 * lose. The guest waits for a vote on its successor, which is durable (R3).
 */
static bool awaits_vote_after_override(struct kmr_step *step)
{
    if (!kmr_consensus_may_be_forced(&step->pair->consensus)) {
        return false;
    }
    if (step->pair->claim != KMR_CLAIM_DEGRADED) {
        kmr_claim_propose(step, KMR_CLAIM_DEGRADED);
    }
    return true;
}

/* R1: gets the standby out of the record, and only then releases output. */
static void reconcile_holding(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_blocker blocker;

    if (pair->retry_ms != 0 && step->event->now_ms >= pair->retry_ms) {
        pair->retry_ms = 0;
    }
    if (pair->command != KMR_COMMAND_NONE || pair->retry_ms != 0 ||
        awaits_vote_after_override(step)) {
        return;
    }
    /* If we have `proposed` a standby, that vote could still succeed. */
    if (pair->consensus.record.mode == KMR_MODE_DEGRADED && !pair->proposed) {
        /* R1 (b): no standby can take over under this record. */
        kmr_step_command(step, KMR_COMMAND_RELEASE,
                         kmr_step_next_generation(step));
        return;
    }
    blocker = kmr_claim_blocker(pair, KMR_CLAIM_DEGRADED);
    if (blocker != KMR_BLOCKER_NONE) {
        kmr_claim_report_blocker(step, KMR_CLAIM_DEGRADED, blocker);
    } else if (pair->claim != KMR_CLAIM_DEGRADED) {
        kmr_claim_propose(step, KMR_CLAIM_DEGRADED);
    }
}

/* R2, R6: resumes the guest as soon as no earlier owner can write. */
static void reconcile_claimed(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_record *record = &pair->consensus.record;
    enum kmr_blocker blocker = kmr_record_may_resume(record, pair->instance);
    const char *reason = "no earlier primary can write to the disks any more";

    if (awaits_vote_after_override(step)) {
        return;
    }
    /*
     * With reserved disks, the storage locks the old owner out. With plain
     * shared disks, wait until it is dead or has handed over. With replicated
     * disks, it writes only to its own replica.
     */
    if (record->reserved && blocker != KMR_BLOCKER_NOT_OWNER) {
        if (!kmr_reservation_acquire(step,
                                     blocker == KMR_BLOCKER_EARLIER_ALIVE)) {
            return;
        }
        reason = "this node has reserved the disks";
    } else if (blocker != KMR_BLOCKER_NONE) {
        kmr_claim_report_blocker(step, KMR_CLAIM_TAKEOVER, blocker);
        return;
    } else if (record->replicated) {
        if (pair->command != KMR_COMMAND_NONE) {
            return; /* A QUERY about the stream is still pending. */
        }
        reason = "replicated disks need no fencing";
    }
    kmr_step_transition(step, KMR_PHASE_TAKING_OVER, reason);
    kmr_step_set_timeout(step, KMR_COMMAND_TIMEOUT_MS);
    kmr_step_command(step, KMR_COMMAND_TAKEOVER,
                     kmr_step_next_generation(step));
}

/* Aborts a handover that has lost its target or timed out. */
static void reconcile_handover(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_peer *peer =
        kmr_pair_peer(pair, pair->consensus.record.standby.node);
    const char *reason = NULL;

    if (pair->consensus.record.standby.dead) {
        reason = "the standby died in the handover";
    } else if (!peer || !peer->up) {
        reason = "the standby's node died in the handover";
    } else if (pair->phase == KMR_PHASE_HANDING_OVER &&
               kmr_side_health_is_stuck(pair)) {
        /* The delay is ours, and the standby is the guest's only way out. */
        kmr_step_set_timeout(step, pair->timeouts.handover_ms);
    } else if (kmr_step_expired(step)) {
        reason = "the handover timed out";
    }
    if (reason) {
        pair->retry_ms = 0;
        kmr_owner_migration_failed(step, reason);
        kmr_step_transition(step, KMR_PHASE_HOLDING, reason);
    }
}

/*
 * Gives up a standby that the record lacks. A claim from before kemarid's
 * restart was decided after it, or the newer records were lost.
 */
static void check_recorded_standby(struct kmr_step *step)
{
    const char *reason = "the VM's ownership record lacks this standby";
    struct kmr_pair *pair = step->pair;

    if ((pair->phase == KMR_PHASE_PROTECTED ||
         pair->phase == KMR_PHASE_HANDING_OVER) &&
        !kmr_inst_is(&pair->consensus.record.standby, pair->peer)) {
        pair->retry_ms = 0;
        kmr_owner_migration_failed(step, reason);
        kmr_step_transition(step, KMR_PHASE_HOLDING, reason);
    }
}

void kmr_owner_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (!kmr_inst_is(&pair->consensus.record.owner, pair->instance) ||
        pair->consensus.record.mode == KMR_MODE_DOWN) {
        if (kmr_postcopy_reconcile_source(step)) {
            return;
        }
        if (pair->phase == KMR_PHASE_HANDED_OVER && !pair->shutting_down &&
            kmr_record_needs_no_fencing(&pair->consensus.record) &&
            step->event->now_ms < pair->since_ms + kmr_pair_settle_ms(pair)) {
            /*
             * Our QEMU is frozen. Delay the kill, which would take CPU time
             * from the new owner. With shared disks there is no delay, because
             * the new owner waits for our image locks.
             */
            pair->deadline_ms = pair->since_ms + kmr_pair_settle_ms(pair);
            return;
        }
        if (pair->phase == KMR_PHASE_HANDED_OVER) {
            kmr_step_retire(step, "handed over");
        } else {
            kmr_step_retire(step, "another QEMU is now the primary");
            kmr_step_tag_transition(step, KMR_REASON_SUPERSEDED);
        }
        return;
    }
    if (pair->consensus.record.owner.dead) {
        /* QEMU may be alive, but other nodes rely on its reported death. */
        kmr_step_end(step, KMR_END_FENCED, kmr_end_text(KMR_END_FENCED));
        return;
    }
    kmr_postcopy_reconcile_target(step);
    check_recorded_standby(step);
    if (kmr_guest_shutdown_reconcile(step)) {
        return;
    }
    kmr_guest_fault_reconcile(step);
    kmr_suspension_reconcile(step);
    kmr_owner_spare_reconcile(step);
    switch (pair->phase) {
    case KMR_PHASE_DEGRADED:
        reconcile_degraded(step);
        break;
    case KMR_PHASE_INVITING:
    case KMR_PHASE_SYNCING:
        reconcile_candidate(step);
        break;
    case KMR_PHASE_IN_SYNC:
        reconcile_in_sync(step);
        break;
    case KMR_PHASE_PROTECTED:
        reconcile_protected(step);
        break;
    case KMR_PHASE_HOLDING:
        reconcile_holding(step);
        break;
    case KMR_PHASE_HANDING_OVER:
    case KMR_PHASE_HANDED_OVER:
        reconcile_handover(step);
        break;
    case KMR_PHASE_CLAIMED:
        reconcile_claimed(step);
        break;
    case KMR_PHASE_BOOTING:
    case KMR_PHASE_TAKING_OVER:
        if (kmr_step_expired(step) && pair->command == KMR_COMMAND_NONE) {
            /*
             * Ask the engine for its state. The deadline stays expired, so that
             * owner_engine.c repeats a takeover that has not begun.
             */
            kmr_step_command(step, KMR_COMMAND_QUERY, 0);
        }
        break;
    case KMR_PHASE_SHUTTING_DOWN: /* See guest_shutdown.c. */
    case KMR_PHASE_STOPPED:
    case KMR_PHASE_IDLE:
    case KMR_PHASE_ADOPTING:
    case KMR_PHASE_STANDBY_STARTING:
    case KMR_PHASE_STANDBY_PREPARING:
    case KMR_PHASE_STANDBY_READY:
    case KMR_PHASE_STANDBY_SYNCING:
    case KMR_PHASE_SYNCHRONIZED:
    case KMR_PHASE_PRIMARY_LOST:
    case KMR_PHASE_SPARE:
    case KMR_PHASE_KILLING:
    case KMR_PHASE_COUNT:
        break;
    }
}
