/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Adopts a QEMU that has outlived a restart of kemarid. pair_step.c calls this
 * file when the engine, Kemari's checkpointing code in that QEMU, has reported
 * its state. The report is compared with the ownership record
 * (ownership_record.h), in which the cluster has agreed which QEMU runs the
 * guest and which is its standby. The VM's state machine then continues in the
 * matching phase (phase.h). A QEMU that contradicts the record is killed.
 *
 * Safety rule R1 is defined in docs/design/ownership.md.
 */
#include "core/adopt.h"

#include "core/guest_fault.h"
#include "core/owner_engine.h"
#include "core/postcopy.h"
#include "core/standby.h"
#include "core/step.h"
#include "core/text.h"

/* Finds the phase of a QEMU that the record names as the owner. */
static void adopt_owner(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;
    struct kmr_effect *effect;

    /* The guest runs, and no replication has begun. */
    if (event->engine.role == KMR_ENGINE_ROLE_NONE ||
        kmr_owner_engine_is_only_prepared(event)) {
        kmr_step_transition(step, KMR_PHASE_DEGRADED, "adopted");
        return;
    }
    /*
     * A standby that is recorded as the owner has won a takeover. Begin to
     * resume the guest, or check shortly on a resume that has already begun.
     */
    if (event->engine.role == KMR_ENGINE_ROLE_STANDBY) {
        if (event->engine.state == KMR_ENGINE_SYNCHRONIZED ||
            event->engine.state == KMR_ENGINE_PRIMARY_LOST) {
            kmr_standby_become_owner(step);
        } else if (event->engine.state == KMR_ENGINE_TAKING_OVER ||
                   event->engine.state == KMR_ENGINE_RUNNING) {
            kmr_step_transition(step, KMR_PHASE_TAKING_OVER, "adopted");
            kmr_step_set_timeout(step, KMR_BACKOFF_MIN_MS);
        } else {
            kmr_step_end(step, KMR_END_NOT_STARTED,
                         "the cluster chose this QEMU as primary, but it "
                         "has no checkpoint to resume from");
        }
        return;
    }
    /* QEMU is a primary. It knows its standby's UUID, but not the node. */
    kmr_text_set(pair->peer, sizeof(pair->peer), event->engine.peer);
    if (kmr_inst_is(&pair->consensus.record.standby, pair->peer)) {
        kmr_text_set(pair->peer_node, sizeof(pair->peer_node),
                     pair->consensus.record.standby.node);
    }
    /*
     * We may have proposed a standby before the restart, and the cluster may
     * yet accept it. So a record without a standby does not allow us to release
     * the guest's buffered output (R1).
     */
    pair->proposed = true;
    switch (event->engine.state) {
    case KMR_ENGINE_IN_SYNC:
        kmr_step_transition(step, KMR_PHASE_IN_SYNC, "adopted");
        break;
    case KMR_ENGINE_PROTECTED:
        kmr_step_transition(step, KMR_PHASE_PROTECTED, "adopted");
        break;
    case KMR_ENGINE_MEMORY_LOST:
        /*
         * Guest memory has failed. If the record names a standby,
         * kmr_owner_engine_on_state() will request a takeover.
         */
        kmr_step_transition(step,
                            pair->consensus.record.mode == KMR_MODE_PAIRED
                                ? KMR_PHASE_PROTECTED
                                : KMR_PHASE_HOLDING,
                            "adopted");
        break;
    case KMR_ENGINE_HOLDING:
        kmr_step_transition(step, KMR_PHASE_HOLDING, "adopted");
        break;
    case KMR_ENGINE_HANDING_OVER:
        kmr_step_transition(step, KMR_PHASE_HANDING_OVER, "adopted");
        break;
    case KMR_ENGINE_HANDED_OVER:
        kmr_step_transition(step, KMR_PHASE_HANDED_OVER, "adopted");
        kmr_step_set_timeout(step, pair->timeouts.handover_ms);
        /* The previous kemarid may not have told the standby to take over. */
        effect = kmr_step_effect(step, KMR_EFFECT_FROZEN);
        kmr_text_set(effect->id, sizeof(effect->id), pair->instance);
        effect->generation = pair->consensus.record.generation;
        break;
    case KMR_ENGINE_SYNCING:
        kmr_step_transition(step, KMR_PHASE_SYNCING, "adopted");
        kmr_step_begin_sync(step);
        break;
    case KMR_ENGINE_NONE:
    case KMR_ENGINE_PREPARING:
    case KMR_ENGINE_SYNCHRONIZED:
    case KMR_ENGINE_PRIMARY_LOST:
    case KMR_ENGINE_TAKING_OVER:
    case KMR_ENGINE_RUNNING:
    case KMR_ENGINE_FAILED:
    case KMR_ENGINE_COUNT:
        kmr_step_transition(step, KMR_PHASE_DEGRADED, "adopted");
        break;
    }
}

/*
 * A standby's engine reports nothing until it has all of the memory, so ask
 * the owner's status. Without one, the owner's kemarid may be restarting, too.
 */
static bool may_receive_memory(const struct kmr_pair *pair)
{
    const struct kmr_peer *owner = kmr_pair_peer(pair, pair->peer_node);

    return pair->engine == KMR_ENGINE_PREPARING && !pair->nonpromotable &&
           (!owner || !owner->present || owner->may_sync);
}

void kmr_adopt_on_engine(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    if (event->engine.id[0] != '\0' &&
        !kmr_text_equal(event->engine.id, pair->instance)) {
        kmr_step_end(step, KMR_END_SUPERSEDED,
                     "the running QEMU is not the one that kemarid "
                     "started");
        return;
    }
    if (kmr_inst_is(&pair->consensus.record.owner, pair->instance)) {
        adopt_owner(step);
        kmr_guest_fault_adopted(step);
        return;
    }
    if (kmr_postcopy_may_be_serving(pair)) {
        kmr_text_set(pair->peer, sizeof(pair->peer), event->engine.peer);
        kmr_step_transition(step, KMR_PHASE_HANDED_OVER, "adopted");
        return;
    }
    if (event->engine.role != KMR_ENGINE_ROLE_STANDBY) {
        kmr_step_end(step, KMR_END_SUPERSEDED,
                     "QEMU runs the guest, but the cluster does not "
                     "list it as primary");
        return;
    }
    kmr_text_set(pair->peer, sizeof(pair->peer), event->engine.peer);
    kmr_text_set(pair->peer_node, sizeof(pair->peer_node),
                 pair->consensus.record.owner.node);
    if (event->engine.state == KMR_ENGINE_SYNCHRONIZED) {
        kmr_step_transition(step, KMR_PHASE_SYNCHRONIZED, "adopted");
    } else if (event->engine.state == KMR_ENGINE_PRIMARY_LOST) {
        kmr_step_transition(step, KMR_PHASE_PRIMARY_LOST, "adopted");
    } else if (event->engine.state == KMR_ENGINE_SYNCING) {
        kmr_step_transition(step, KMR_PHASE_STANDBY_SYNCING, "adopted");
        kmr_step_begin_sync(step);
    } else if (event->engine.feed.state == KMR_FEED_LISTENING) {
        kmr_step_transition(step, KMR_PHASE_SPARE, "adopted");
        pair->spare.is_local = true;
    } else if (may_receive_memory(pair)) {
        kmr_step_transition(step, KMR_PHASE_STANDBY_READY, "adopted");
        kmr_step_set_timeout(step, KMR_RESTART_MS + KMR_PROGRESS_MS);
    } else {
        kmr_step_kill(step, "after kemarid's restart, the standby has no "
                            "stream from its primary");
    }
}

void kmr_adopt_on_done(struct kmr_step *step)
{
    if (!step->event->done.ok && kmr_pair_hosts_guest(step->pair)) {
        kmr_step_set_reason(step->pair, KMR_REASON_GUEST_FAULT,
                            "QEMU does not answer");
    }
    kmr_step_set_timeout(step, KMR_BACKOFF_MIN_MS);
}
