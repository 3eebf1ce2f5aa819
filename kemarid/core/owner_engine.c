/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Handles the events that reach the node that runs the guest: replies of an
 * invited standby, results of commands, and state changes of the engine in
 * QEMU.
 *
 * While it replicates, the engine holds the guest's output (packets, and writes
 * to shared disks) until the standby acknowledges a checkpoint. If the standby
 * is lost, the VM waits in the phase HOLDING until the cluster has agreed to
 * drop it, and RELEASE then frees the output. This file mostly follows the
 * engine from phase to phase (phase.h); owner_reconcile.c decides what is next.
 *
 * KMR_PHASE_* is this node's state, and KMR_ENGINE_* is what QEMU reports. The
 * normal path is DEGRADED, INVITING, SYNCING, IN_SYNC. When the cluster has
 * recorded the standby, the command CONFIRM tells the engine so, and the phase
 * becomes PROTECTED.
 *
 * A candidate is a standby that is still being set up. `retry_ms` is the
 * earliest time for the next standby or command. A command's generation lets
 * QEMU reject a delayed one; it is 0 where that is not needed.
 */
#include "core/owner_engine.h"

#include <string.h>

#include "core/disks.h"
#include "core/guest_fault.h"
#include "core/owner.h"
#include "core/disk_reservation.h"
#include "core/step.h"
#include "core/text.h"

/* The primary may only see a broken stream, so the standby's word counts. */
static void note_wrong_checksum(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (kmr_pair_owns(pair) &&
        strstr(step->event->reason, KMR_ENGINE_WRONG_CHECKSUM)) {
        pair->wrong_checksum_ms = step->event->now_ms + KMR_WRONG_CHECKSUM_MS;
    }
}

void kmr_owner_engine_on_invite_reply(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    char text[KMR_REASON_MAX] = "the standby on ";

    if (step->event->type == KMR_EVENT_REFUSED) {
        note_wrong_checksum(step);
    }
    /* Ignore a reply unless it is from the standby that is being set up. */
    if (!kmr_text_equal(pair->peer, step->event->invite_reply.id) ||
        pair->peer[0] == '\0' ||
        (pair->phase != KMR_PHASE_INVITING &&
         pair->phase != KMR_PHASE_SYNCING)) {
        return;
    }
    if (step->event->type == KMR_EVENT_REFUSED) {
        kmr_owner_lost_candidate(step, step->event->reason);
        return;
    }
    if (pair->phase == KMR_PHASE_SYNCING) {
        return;
    }
    kmr_text_add(text, sizeof(text), pair->peer_node);
    kmr_text_add(text, sizeof(text), " is ready");
    kmr_step_transition(step, KMR_PHASE_SYNCING, text);
    kmr_step_begin_sync(step);
    kmr_step_command(step, KMR_COMMAND_SYNC, kmr_step_next_generation(step));
}

/*
 * Continues without a standby once the held output is released. After an
 * overload the next standby is delayed, because it would cause the same
 * overload.
 */
static void on_released(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    kmr_owner_forget_candidate(pair);
    if (pair->overloaded) {
        pair->overloaded = false;
        pair->retry_ms = step->event->now_ms + KMR_OVERLOAD_MS;
        kmr_step_transition(
            step, KMR_PHASE_DEGRADED,
            "overload: continuing without a standby for a minute");
    } else {
        kmr_step_transition(step, KMR_PHASE_DEGRADED,
                            "continuing without a standby");
    }
}

/* R7: from now on, no RELEASE of the previous kemarid can take effect. */
static void on_sync_adopted(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_peer *peer = kmr_owner_find_candidate(pair);

    if (pair->phase != KMR_PHASE_SYNCING && pair->phase != KMR_PHASE_IN_SYNC) {
        return;
    }
    if (!step->event->done.ok) {
        pair->retry_ms = 0;
        kmr_step_transition(step, KMR_PHASE_HOLDING, step->event->reason);
    } else if (peer) {
        kmr_text_set(pair->peer_node, sizeof(pair->peer_node), peer->node);
    }
}

/*
 * A result is ignored if the phase that issued the command is over. A failed
 * command may still have taken effect, so QUERY then asks for the real state.
 */
void kmr_owner_engine_on_done(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    switch (event->done.command) {
    case KMR_COMMAND_CREATE_PRIMARY:
        if (pair->phase != KMR_PHASE_BOOTING) {
            break;
        }
        if (event->done.ok) {
            kmr_step_effect(step, KMR_EFFECT_PERSIST);
            kmr_step_transition(step, KMR_PHASE_DEGRADED,
                                "the guest is booting");
        } else {
            kmr_owner_boot_failed(step, event->reason);
        }
        break;
    case KMR_COMMAND_SYNC:
        if (pair->phase == KMR_PHASE_SYNCING && !event->done.ok) {
            kmr_owner_lost_candidate(step, event->reason);
            kmr_step_command(step, KMR_COMMAND_QUERY, 0);
        }
        break;
    case KMR_COMMAND_ADOPT_SYNC:
        on_sync_adopted(step);
        break;
    case KMR_COMMAND_CONFIRM:
        if (pair->phase == KMR_PHASE_IN_SYNC) {
            /* Repeat the command unless the engine reports "protected". */
            pair->retry_ms = event->now_ms + KMR_BACKOFF_MIN_MS;
            if (!event->done.ok) {
                kmr_step_log(step, event->reason);
                kmr_step_command(step, KMR_COMMAND_QUERY, 0);
            }
        }
        break;
    case KMR_COMMAND_RELEASE:
        if (pair->phase != KMR_PHASE_HOLDING) {
            break;
        }
        if (event->done.ok) {
            on_released(step);
        } else {
            /* The engine may have released the output nevertheless. */
            pair->retry_ms = event->now_ms + KMR_BACKOFF_MIN_MS;
            kmr_step_log(step, event->reason);
            kmr_step_command(step, KMR_COMMAND_QUERY, 0);
        }
        break;
    case KMR_COMMAND_TAKEOVER:
        if (pair->phase != KMR_PHASE_TAKING_OVER) {
            break;
        }
        if (event->done.ok) {
            /* Wait for the engine to report that the guest runs. */
            kmr_step_set_timeout(step, KMR_COMMAND_TIMEOUT_MS);
        } else if (event->done.uncertain) {
            /* This is the guest's last copy, so query it rather than kill
             * it. */
            kmr_step_set_timeout(step, KMR_BACKOFF_MIN_MS);
        } else {
            kmr_step_end(step, KMR_END_NOT_STARTED, event->reason);
        }
        break;
    case KMR_COMMAND_HANDOVER:
        if (pair->phase == KMR_PHASE_HANDING_OVER && !event->done.ok) {
            kmr_owner_migration_failed(step, event->reason);
            pair->retry_ms = event->now_ms + KMR_BACKOFF_MIN_MS;
            kmr_step_transition(step, KMR_PHASE_PROTECTED, event->reason);
            kmr_step_command(step, KMR_COMMAND_QUERY, 0);
        }
        break;
    case KMR_COMMAND_QUERY:
        /* The reply has left `stuck_ms` at 0 if no output is held. */
        if (pair->phase == KMR_PHASE_PROTECTED && event->done.ok &&
            kmr_owner_standby_unreachable(pair) && pair->stuck_ms == 0) {
            pair->retry_ms = event->now_ms + KMR_UNREACHABLE_IDLE_POLL_MS;
        }
        if (pair->phase != KMR_PHASE_TAKING_OVER) {
            break;
        }
        kmr_step_set_timeout(step, KMR_BACKOFF_MIN_MS);
        if (event->done.ok && (pair->engine == KMR_ENGINE_SYNCHRONIZED ||
                               pair->engine == KMR_ENGINE_PRIMARY_LOST)) {
            /* The engine never received the takeover command. */
            kmr_step_command(step, KMR_COMMAND_TAKEOVER,
                             kmr_step_next_generation(step));
        }
        break;
    case KMR_COMMAND_RETRY_IO:
    case KMR_COMMAND_REPORT_IO:
    case KMR_COMMAND_RESTART:
    case KMR_COMMAND_DUMP:
        kmr_guest_fault_on_done(step);
        break;
    case KMR_COMMAND_RESERVE:
    case KMR_COMMAND_PREEMPT:
        kmr_reservation_on_done(step);
        break;
    case KMR_COMMAND_SHUTDOWN: /* guest_shutdown.c repeats this command. */
    case KMR_COMMAND_NONE:
    case KMR_COMMAND_CREATE_STANDBY:
    case KMR_COMMAND_PREPARE:
    case KMR_COMMAND_LISTEN:
    case KMR_COMMAND_FEED: /* owner_spare.c repeats these two. */
    case KMR_COMMAND_END_FEED:
        break;
    }
}

bool kmr_owner_engine_is_only_prepared(const struct kmr_event *event)
{
    return event->engine.role == KMR_ENGINE_ROLE_PRIMARY &&
           event->engine.state == KMR_ENGINE_PREPARING;
}

/*
 * Handles a delayed SYNC command that took effect after its standby was given
 * up. Without a release, the engine would hold output forever and accept no
 * other standby. Returns true in that case.
 */
static bool handle_stale_sync(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (step->event->engine.role != KMR_ENGINE_ROLE_PRIMARY ||
        kmr_owner_engine_is_only_prepared(step->event) ||
        (pair->phase != KMR_PHASE_DEGRADED &&
         pair->phase != KMR_PHASE_INVITING)) {
        return false;
    }
    if (pair->phase == KMR_PHASE_INVITING) {
        kmr_owner_lost_candidate(
            step, "QEMU still replicates to the previous standby");
    }
    pair->retry_ms = 0;
    kmr_step_transition(step, KMR_PHASE_HOLDING,
                        "QEMU replicates to a standby that was dropped");
    return true;
}

/*
 * Gives the standby up. Output stays held until owner_reconcile.c has made sure
 * that this standby cannot take over.
 */
static void enter_holding(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;

    pair->retry_ms = 0;
    pair->overloaded = false;
    if (reason[0] == '\0') {
        reason = "the stream broke";
    }
    note_wrong_checksum(step);
    kmr_disks_stream_broke(step, step->event->engine.cause);
    kmr_owner_migration_failed(step, reason);
    kmr_owner_lost_standby(step, reason);
}

/*
 * Returns true if the standby's heartbeats have stopped and output has waited
 * for the heartbeat timeout. Corosync needs seconds to notice a dead node, and
 * the guest's output would be held for as long.
 */
static bool standby_timed_out(struct kmr_pair *pair,
                              const struct kmr_event *event)
{
    if (!kmr_owner_standby_unreachable(pair) || !event->engine.output_held) {
        pair->stuck_ms = 0;
        return false;
    }
    /* `stuck_ms` is when output was first seen waiting at this checkpoint. */
    if (pair->stuck_ms == 0 ||
        pair->stuck_checkpoint != event->engine.checkpoint) {
        pair->stuck_checkpoint = event->engine.checkpoint;
        pair->stuck_ms = event->now_ms;
    }
    /*
     * `silent_ms` is how long the engine has waited to read from the standby.
     * It does not grow while a send blocks, so `stuck_ms` is checked too.
     */
    return event->engine.silent_ms >= pair->timeouts.heartbeat_ms ||
           event->now_ms >= pair->stuck_ms + pair->timeouts.heartbeat_ms;
}

/* The guest gets the CPU for a moment before its next standby. */
static void on_taken_over(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    kmr_owner_forget_candidate(pair);
    pair->retry_ms =
        step->event->now_ms + (pair->spare.choice.stage == KMR_SPARE_FOLLOWING
                                   ? KMR_SETTLE_SHORT_MS
                                   : kmr_pair_settle_ms(pair));
    kmr_step_transition(step, KMR_PHASE_DEGRADED, "took over, the guest runs");
}

void kmr_owner_engine_on_state(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;
    struct kmr_effect *effect;

    if (event->now_ms >= pair->wrong_checksum_ms) {
        pair->wrong_checksum_ms = 0;
    }
    if (handle_stale_sync(step)) {
        return;
    }
    /*
     * R4: until SYNC has reached the engine, it may still report on a standby
     * that was given up. That must not count for the new one.
     */
    if (pair->command == KMR_COMMAND_SYNC &&
        event->engine.state == KMR_ENGINE_IN_SYNC &&
        event->engine.generation < pair->engine_generation) {
        return;
    }
    switch (event->engine.state) {
    case KMR_ENGINE_NONE:
        /*
         * QEMU does not replicate. In SYNCING that is a failure, unless the
         * SYNC command is still on its way. After a takeover or a release, it
         * means that the operation is complete.
         */
        if (pair->phase == KMR_PHASE_SYNCING &&
            pair->command != KMR_COMMAND_SYNC) {
            kmr_owner_lost_candidate(step, event->reason);
        } else if (pair->phase == KMR_PHASE_TAKING_OVER &&
                   event->engine.role == KMR_ENGINE_ROLE_NONE) {
            on_taken_over(step);
        } else if (pair->phase == KMR_PHASE_HOLDING &&
                   event->engine.role == KMR_ENGINE_ROLE_NONE) {
            /* A RELEASE succeeded, but its reply was lost. */
            on_released(step);
        }
        break;
    case KMR_ENGINE_IN_SYNC:
    case KMR_ENGINE_PROTECTED:
        /*
         * Checkpoints are being sent. That completes the initial sync. Later,
         * the standby is given up if its node is silent, or for overload. An
         * early overload is ignored, since the initial sync may have caused it.
         */
        if (pair->phase == KMR_PHASE_SYNCING) {
            char text[KMR_REASON_MAX] = "standby on ";

            kmr_owner_forget_failures(pair);
            kmr_text_add(text, sizeof(text), pair->peer_node);
            kmr_text_add(text, sizeof(text), " acknowledged checkpoint ");
            kmr_text_add_u64(text, sizeof(text), event->engine.checkpoint);
            pair->retry_ms = 0;
            kmr_step_transition(step, KMR_PHASE_IN_SYNC, text);
        } else if (pair->phase == KMR_PHASE_PROTECTED &&
                   event->engine.overloaded &&
                   event->now_ms >= pair->since_ms + KMR_OVERLOAD_GRACE_MS) {
            /* The engine sends checkpoints until the RELEASE, so the standby
             * can still take over. */
            enter_holding(step,
                          "overload: the guest dirties memory faster than the "
                          "link carries it");
            pair->overloaded = true;
        } else if (pair->phase == KMR_PHASE_PROTECTED &&
                   standby_timed_out(pair, event)) {
            enter_holding(step, "no heartbeat from the standby's node");
        }
        break;
    case KMR_ENGINE_HOLDING:
        /* The engine has lost the standby. Follow it in any phase with one. */
        if (pair->phase == KMR_PHASE_SYNCING ||
            pair->phase == KMR_PHASE_IN_SYNC ||
            pair->phase == KMR_PHASE_PROTECTED ||
            pair->phase == KMR_PHASE_HANDING_OVER ||
            pair->phase == KMR_PHASE_SHUTTING_DOWN) {
            enter_holding(step, event->reason);
        }
        break;
    case KMR_ENGINE_MEMORY_LOST:
        /*
         * The primary's memory is damaged, so ask the standby to take over. If
         * this request is lost, the standby notices the silent stream. If the
         * standby is gone, we continue degraded.
         */
        if (pair->phase == KMR_PHASE_PROTECTED ||
            pair->phase == KMR_PHASE_HANDING_OVER ||
            pair->phase == KMR_PHASE_SHUTTING_DOWN) {
            effect = kmr_step_effect(step, KMR_EFFECT_TAKEOVER);
            kmr_text_set(effect->reason, sizeof(effect->reason), event->reason);
        } else if (pair->phase == KMR_PHASE_SYNCING ||
                   pair->phase == KMR_PHASE_IN_SYNC) {
            /* The standby may not take over yet. */
            enter_holding(step, event->reason);
        }
        break;
    case KMR_ENGINE_HANDED_OVER:
        if (pair->phase == KMR_PHASE_PROTECTED) {
            /* The command timed out, but has now frozen the guest. */
            kmr_step_transition(step, KMR_PHASE_HANDING_OVER,
                                "a delayed handover command took effect");
        } else if (pair->phase == KMR_PHASE_SHUTTING_DOWN) {
            /* A frozen guest cannot shut down. The release resumes it. */
            enter_holding(step, "a delayed handover command took effect");
        }
        if (pair->phase == KMR_PHASE_HANDING_OVER) {
            kmr_step_transition(step, KMR_PHASE_HANDED_OVER,
                                "the standby has the final checkpoint");
            kmr_step_set_timeout(step, pair->timeouts.handover_ms);
            /* Announce that the guest has stopped, so the standby may act. */
            effect = kmr_step_effect(step, KMR_EFFECT_FROZEN);
            kmr_text_set(effect->id, sizeof(effect->id), pair->instance);
            effect->generation = pair->consensus.record.generation;
        }
        break;
    case KMR_ENGINE_RUNNING:
        if (pair->phase == KMR_PHASE_TAKING_OVER) {
            on_taken_over(step);
        }
        break;
    case KMR_ENGINE_FAILED:
        if (pair->phase == KMR_PHASE_TAKING_OVER ||
            pair->phase == KMR_PHASE_CLAIMED) {
            kmr_step_end(step, KMR_END_NOT_STARTED, event->reason);
        }
        break;
    case KMR_ENGINE_SYNCHRONIZED:
    case KMR_ENGINE_PRIMARY_LOST:
        /* QEMU is still a standby after the timeout: repeat the command. */
        if (pair->phase == KMR_PHASE_TAKING_OVER &&
            pair->command == KMR_COMMAND_NONE && kmr_step_expired(step)) {
            kmr_step_command(step, KMR_COMMAND_TAKEOVER,
                             kmr_step_next_generation(step));
        }
        break;
    case KMR_ENGINE_SYNCING:
    case KMR_ENGINE_PREPARING:
    case KMR_ENGINE_HANDING_OVER:
    case KMR_ENGINE_TAKING_OVER:
    case KMR_ENGINE_COUNT:
        break;
    }
}
