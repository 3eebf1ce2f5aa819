/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The standby's side of a pair. It starts a QEMU when the owner invites it,
 * follows the synchronization, and decides when to claim a takeover (R2). Once
 * that claim is decided, the node is the owner and owner_reconcile.c continues.
 *
 * Safety rule R2 is defined in docs/design/ownership.md.
 */
#include "core/standby.h"

#include "core/claim.h"
#include "core/disks.h"
#include "core/postcopy.h"
#include "core/side_health.h"
#include "core/step.h"
#include "core/text.h"

static struct kmr_effect *refuse(struct kmr_step *step, const char *id,
                                 const char *reason)
{
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_REFUSE);

    kmr_text_set(effect->id, sizeof(effect->id), id);
    kmr_text_set(effect->reason, sizeof(effect->reason), reason);
    return effect;
}

/*
 * Refuses a standby that exceeds this node's limits, and then returns false.
 * The owner has checked them, but other owners may have invited meanwhile.
 *
 * With the old protocol, only a lack of memory counts. The owner would repeat
 * its invitation, take each refusal for a failure, and resync to a third node.
 */
static bool admit(struct kmr_step *step)
{
    const struct kmr_event_invite *invite = &step->event->invite;
    const struct kmr_load *load = &invite->load;
    uint32_t memory_mib = step->pair->demand.memory_mib;
    uint64_t lacks_mib = invite->spare
                             ? kmr_load_spare_lacks_mib(load, memory_mib)
                             : kmr_load_lacks_mib(load, memory_mib);
    char text[KMR_REASON_MAX] = "it lacks ";

    if (step->pair->drain_ms != 0) {
        refuse(step, invite->standby, "it is being drained");
        return false;
    }
    if (step->pair->read_only != KMR_READ_ONLY_EQUAL) {
        struct kmr_effect *effect =
            refuse(step, invite->standby, step->pair->read_only_text);

        /* The owner has yet to get our report, which is no failure. */
        effect->reason_code = KMR_REASON_QUEUED;
        return false;
    }
    if (lacks_mib != 0) {
        kmr_text_add_u64(text, sizeof(text), lacks_mib);
        kmr_text_add(text, sizeof(text), " MiB of memory; see vm_memory_mib");
        refuse(step, invite->standby, text);
        return false;
    }
    if (invite->spare ? kmr_load_delays_spare(load, &load->receiving)
                      : kmr_load_is_busy(load, &load->receiving, true)) {
        struct kmr_effect *effect =
            refuse(step, invite->standby, "it synchronizes other VMs first");

        effect->reason_code = KMR_REASON_QUEUED;
        return false;
    }
    return true;
}

/* A spare must not overwrite a replica that the record calls current. */
static bool has_vacancy(const struct kmr_pair *pair, bool spare)
{
    const struct kmr_record *record = &pair->consensus.record;

    return spare ? record->mode == KMR_MODE_PAIRED &&
                       !kmr_text_equal(record->standby.node, pair->node)
                 : record->mode == KMR_MODE_DEGRADED;
}

void kmr_standby_on_invite(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;
    char text[KMR_REASON_MAX] = "invited by ";

    if (pair->leaving) {
        refuse(step, event->invite.standby, "its kemarid is shutting down");
        return;
    }
    if (pair->want == KMR_WANT_STOPPED && !event->invite.migration) {
        refuse(step, event->invite.standby,
               "the resource is not started there");
        return;
    }
    if (kmr_phase_has_qemu(pair->phase)) {
        refuse(step, event->invite.standby,
               "its previous QEMU has not exited yet");
        return;
    }
    if (pair->claim != KMR_CLAIM_NONE) {
        refuse(step, event->invite.standby,
               "it is waiting for a cluster vote on this VM");
        return;
    }
    /* Only the recorded, live owner may invite. */
    if (!kmr_inst_is(&pair->consensus.record.owner, event->invite.owner) ||
        !has_vacancy(pair, event->invite.spare) ||
        pair->consensus.record.owner.dead) {
        refuse(step, event->invite.standby,
               "it does not know this node as a primary that needs a standby");
        return;
    }
    if (pair->disks.replicated && !pair->consensus.record.replicated &&
        !event->invite.migration) {
        refuse(step, event->invite.standby,
               "the guest was booted without disks=replicated: restart it");
        return;
    }
    /* After a refused migration, Pacemaker would boot the guest here anyway. */
    if (!event->invite.migration && !admit(step)) {
        return;
    }
    /* Accept. Only a non-promotable VM invites a standby for a migration. */
    pair->nonpromotable = event->invite.migration;
    pair->migration =
        event->invite.postcopy ? KMR_MIGRATION_POSTCOPY : KMR_MIGRATION_PRECOPY;
    /* Check the images again. A migration drops a pending promote action. */
    pair->disks.inspect = true;
    pair->promote = pair->promote && !pair->nonpromotable;
    kmr_text_set(pair->instance, sizeof(pair->instance), event->invite.standby);
    kmr_text_set(pair->peer, sizeof(pair->peer), event->invite.owner);
    kmr_text_set(pair->peer_node, sizeof(pair->peer_node), event->invite.node);
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    kmr_text_add(text, sizeof(text), event->invite.node);
    kmr_text_add(text, sizeof(text), event->invite.spare ? " as a spare" : "");
    kmr_step_transition(step, KMR_PHASE_STANDBY_STARTING, text);
    pair->spare.is_local = event->invite.spare;
    kmr_step_set_timeout(step, pair->timeouts.qemu_start_ms);
    kmr_step_command(step, KMR_COMMAND_CREATE_STANDBY, 0);
}

void kmr_standby_abort(struct kmr_step *step, const char *reason)
{
    refuse(step, step->pair->instance, reason);
    kmr_step_kill(step, reason);
}

void kmr_standby_send_ready(struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect;

    /* R9: a replica that is marked as a spare's may be overwritten. */
    if (pair->consensus.record.replicated &&
        (pair->disks.replica.meta.spare || !kmr_pair_replica_is_open(pair))) {
        return;
    }
    effect = kmr_step_effect(step, KMR_EFFECT_READY);
    kmr_text_set(effect->id, sizeof(effect->id), pair->instance);
}

void kmr_standby_on_done(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    if (pair->phase == KMR_PHASE_STANDBY_STARTING &&
        event->done.command == KMR_COMMAND_CREATE_STANDBY) {
        if (!event->done.ok) {
            kmr_standby_abort(step, event->reason);
            return;
        }
        kmr_step_effect(step, KMR_EFFECT_PERSIST);
        if (pair->spare.is_local) {
            kmr_step_transition(step, KMR_PHASE_SPARE, "QEMU has started");
            pair->disks.inconsistent = pair->consensus.record.replicated;
            return;
        }
        kmr_step_transition(step, KMR_PHASE_STANDBY_PREPARING,
                            "QEMU has started");
        kmr_step_command(step, KMR_COMMAND_PREPARE,
                         kmr_step_next_generation(step));
    } else if (pair->phase == KMR_PHASE_STANDBY_PREPARING &&
               event->done.command == KMR_COMMAND_PREPARE) {
        if (!event->done.ok) {
            kmr_standby_abort(step, event->reason);
            return;
        }
        kmr_step_transition(step, KMR_PHASE_STANDBY_READY,
                            "listening for the primary");
        /* Until the resync is complete, a replica mixes old and new blocks. */
        pair->disks.inconsistent = pair->consensus.record.replicated;
        kmr_step_set_timeout(step, pair->timeouts.standby_ready_ms);
        kmr_standby_send_ready(step);
    } else if (pair->phase == KMR_PHASE_SPARE &&
               event->done.command == KMR_COMMAND_LISTEN) {
        pair->spare.listens = event->done.ok;
        pair->engine = KMR_ENGINE_PREPARING;
        if (!event->done.ok) {
            kmr_standby_abort(step, event->reason);
        }
    }
}

void kmr_standby_on_engine(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    switch (event->engine.state) {
    case KMR_ENGINE_SYNCING:
        if (pair->phase == KMR_PHASE_STANDBY_READY) {
            kmr_step_transition(step, KMR_PHASE_STANDBY_SYNCING,
                                "receiving memory");
            kmr_step_begin_sync(step);
        }
        break;
    case KMR_ENGINE_SYNCHRONIZED:
        /* kmr_disks_owner_unreachable() polls QEMU for this value. */
        pair->disks.stream_silent =
            event->engine.silent_ms >= pair->timeouts.heartbeat_ms;
        if (pair->phase == KMR_PHASE_STANDBY_READY ||
            pair->phase == KMR_PHASE_STANDBY_SYNCING) {
            kmr_step_transition(step, KMR_PHASE_SYNCHRONIZED,
                                "holds a committed checkpoint");
            /* A boot that failed here must not fail this standby's promote. */
            pair->failure[0] = '\0';
            pair->failure_ms = 0;
        }
        break;
    case KMR_ENGINE_PRIMARY_LOST:
        if (pair->phase == KMR_PHASE_STANDBY_READY ||
            pair->phase == KMR_PHASE_STANDBY_SYNCING ||
            pair->phase == KMR_PHASE_SYNCHRONIZED) {
            kmr_step_transition(step, KMR_PHASE_PRIMARY_LOST,
                                event->reason[0] != '\0' ? event->reason
                                                         : "the stream broke");
        }
        break;
    case KMR_ENGINE_FAILED:
        kmr_standby_abort(step, event->reason[0] != '\0'
                                    ? event->reason
                                    : "replication failed in QEMU");
        break;
    case KMR_ENGINE_NONE:
    case KMR_ENGINE_PREPARING:
    case KMR_ENGINE_IN_SYNC:
    case KMR_ENGINE_PROTECTED:
    case KMR_ENGINE_HOLDING:
    case KMR_ENGINE_MEMORY_LOST:
    case KMR_ENGINE_HANDING_OVER:
    case KMR_ENGINE_HANDED_OVER:
    case KMR_ENGINE_TAKING_OVER:
    case KMR_ENGINE_RUNNING:
    case KMR_ENGINE_COUNT:
        break;
    }
}

static bool has_checkpoint(const struct kmr_pair *pair)
{
    return pair->phase == KMR_PHASE_SYNCHRONIZED ||
           pair->phase == KMR_PHASE_PRIMARY_LOST;
}

void kmr_standby_become_owner(struct kmr_step *step)
{
    /* With disks=reserved, the new owner has yet to reserve the disks. */
    step->pair->disks.has_reservation = false;
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    kmr_step_transition(step, KMR_PHASE_CLAIMED,
                        "the cluster chose this QEMU as the new primary");
}

/*
 * Returns why the standby should claim a takeover now, or NULL. While the
 * primary may still serve the guest, only a healthy standby does so.
 */
static const char *takeover_reason(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_inst *owner = &pair->consensus.record.owner;
    const struct kmr_peer *peer = kmr_pair_peer(pair, owner->node);
    uint64_t due_ms = pair->since_ms + kmr_disks_takeover_ms(pair);

    /* R10: the source must be able to send the remaining pages. */
    if (kmr_postcopy_lacks_pages(pair) && !owner->frozen) {
        return NULL;
    }
    if (owner->dead) {
        return "the primary is dead";
    }
    if (owner->frozen) {
        return "the primary has handed over";
    }
    /* A refused request must not move the guest hours later. */
    pair->takeover_requested &= pair->side.fault == KMR_SIDE_NONE;
    if (pair->takeover_requested && kmr_side_health_is_fit(step)) {
        return "a takeover was requested";
    }
    if (kmr_disks_owner_unreachable(step)) {
        return "the primary's node is unreachable";
    }
    /* While the stream is alive, so is the guest. Corosync on the owner's node
     * may just be restarting for an update. */
    if (pair->phase != KMR_PHASE_PRIMARY_LOST) {
        return kmr_side_health_primary_stalls(step);
    }
    /* `synced` means that all responsive kemarids have sent their status. */
    if (pair->synced && peer && !peer->up) {
        return "the primary's node left the cluster";
    }
    /* The owner has had its head start to continue without this standby. */
    if (step->event->now_ms >= due_ms) {
        pair->deadline_ms = 0;
        return (peer && peer->reachability == KMR_REACH_LOST) ||
                       kmr_side_health_has_been_fit(step)
                   ? "the primary sends no checkpoints"
                   : NULL;
    }
    pair->deadline_ms = due_ms;
    return NULL;
}

/* As the recorded standby, claims a takeover once there is a reason. */
static void reconcile_paired(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const char *reason = takeover_reason(step);
    enum kmr_blocker blocker;

    if (!reason) {
        return;
    }
    blocker = kmr_claim_blocker(pair, KMR_CLAIM_TAKEOVER);
    pair->deadline_ms = 0;
    if (blocker != KMR_BLOCKER_NONE) {
        kmr_claim_report_blocker(step, KMR_CLAIM_TAKEOVER, blocker);
    } else if (pair->claim != KMR_CLAIM_TAKEOVER) {
        kmr_step_set_reason(pair, KMR_REASON_OTHER, reason);
        kmr_claim_propose(step, KMR_CLAIM_TAKEOVER);
    }
}

/* R2: a standby that the record does not name must never resume the guest. */
static void reconcile_unpaired(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    /* After the stream breaks, wait briefly: the vote may be under way. */
    if (pair->consensus.record.owner.dead || kmr_step_expired(step)) {
        kmr_standby_abort(step,
                          "the cluster never registered this standby as in "
                          "sync");
    } else if (pair->phase == KMR_PHASE_PRIMARY_LOST &&
               pair->deadline_ms == 0) {
        kmr_step_set_timeout(step, KMR_ORPHAN_TIMEOUT_MS);
    }
}

/*
 * Compares the ownership record with our QEMU (`instance`) and the primary that
 * it follows (`peer`):
 * - If ours is now the owner, its takeover was decided.
 * - If the VM was stopped or has another owner, ours is of no use.
 * - With a checkpoint, ours may take over once it is the recorded standby.
 * - Without one, it waits until the owner dies, another standby is recorded, or
 *   the phase times out.
 */
void kmr_standby_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (kmr_inst_is(&pair->consensus.record.owner, pair->instance)) {
        if (has_checkpoint(pair) && !pair->consensus.record.owner.dead) {
            kmr_standby_become_owner(step);
        } else {
            kmr_step_kill(step,
                          "the cluster chose this QEMU as primary, but it "
                          "has no checkpoint to resume from");
        }
        return;
    }
    if (pair->consensus.record.mode == KMR_MODE_DOWN) {
        kmr_step_kill(step, "the VM was shut down");
        return;
    }
    if (!kmr_inst_is(&pair->consensus.record.owner, pair->peer)) {
        kmr_step_kill(step, "this standby's primary was replaced by another "
                            "QEMU");
        return;
    }
    /* A spare that was told to join is a candidate once the standby is gone. */
    if (pair->phase != KMR_PHASE_STANDBY_STARTING &&
        pair->consensus.record.mode == KMR_MODE_DEGRADED) {
        pair->spare.is_local = false;
    }
    if (kmr_postcopy_lacks_pages(pair) && pair->consensus.record.owner.dead) {
        kmr_step_kill(step, "the source of the post-copy migration died");
    } else if (has_checkpoint(pair)) {
        if (kmr_inst_is(&pair->consensus.record.standby, pair->instance)) {
            reconcile_paired(step);
        } else if (pair->consensus.record.mode == KMR_MODE_DEGRADED) {
            reconcile_unpaired(step);
        } else {
            kmr_step_kill(step, "the cluster has registered another standby");
        }
    } else if (pair->consensus.record.owner.dead &&
               kmr_inst_is(&pair->consensus.record.standby, pair->instance)) {
        /* The engine acknowledges a checkpoint before it reports that it is
         * synchronized. Give it time to load the checkpoint. */
        if (!pair->loading) {
            pair->loading = true;
            kmr_step_set_timeout(step, KMR_LOAD_MS);
        } else if (kmr_step_expired(step)) {
            kmr_standby_abort(step, "timed out loading the first checkpoint");
        }
    } else if (pair->consensus.record.owner.dead) {
        kmr_step_kill(step, "the primary died before the first checkpoint");
    } else if (!pair->spare.is_local &&
               pair->consensus.record.mode == KMR_MODE_PAIRED &&
               !kmr_inst_is(&pair->consensus.record.standby, pair->instance)) {
        /* An owner whose kemarid was restarted has forgotten this standby. */
        kmr_standby_abort(step, "the cluster has registered another standby");
    } else if (kmr_step_expired(step) && pair->command == KMR_COMMAND_NONE) {
        kmr_standby_abort(step, "timed out waiting for the primary's stream");
    }
}
