/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The operations of the node that runs the guest: inviting and dropping a
 * standby, handing over, and stopping the VM. owner_reconcile.c decides when to
 * use them.
 */
#include "core/owner.h"

#include "core/claim.h"
#include "core/owner_network.h"
#include "core/side_health.h"
#include "core/step.h"
#include "core/text.h"

uint64_t kmr_owner_backoff_ms(unsigned failures, uint64_t max_ms)
{
    uint64_t ms = KMR_BACKOFF_MIN_MS;

    while (failures-- > 1 && ms < max_ms) {
        ms *= 2;
    }
    return ms < max_ms ? ms : max_ms;
}

void kmr_owner_forget_candidate(struct kmr_pair *pair)
{
    pair->peer[0] = '\0';
    pair->peer_node[0] = '\0';
}

const struct kmr_peer *kmr_owner_find_candidate(const struct kmr_pair *pair)
{
    for (unsigned i = 0; pair->peer[0] != '\0' && i < KMR_PEERS_MAX; i++) {
        if (kmr_text_equal(pair->peers[i].instance, pair->peer)) {
            return &pair->peers[i];
        }
    }
    return NULL;
}

void kmr_owner_forget_failures(struct kmr_pair *pair)
{
    pair->failures = 0;
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        pair->peers[i].failed_ms = 0;
    }
}

void kmr_owner_cancel_migration(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;

    if (pair->moving_to[0] == '\0') {
        return;
    }
    kmr_text_set(pair->migration_error, sizeof(pair->migration_error), reason);
    pair->moving_to[0] = '\0';
}

void kmr_owner_migration_failed(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;

    if (pair->moving_to[0] != '\0' &&
        kmr_migration_uses_postcopy(pair->migration)) {
        pair->migration = KMR_MIGRATION_PRECOPY;
        pair->fallback_until_ms = step->event->now_ms + KMR_FALLBACK_MS;
        kmr_text_set(pair->migration_error, sizeof(pair->migration_error),
                     reason);
    }
    if (step->event->now_ms >= pair->fallback_until_ms) {
        kmr_owner_cancel_migration(step, reason);
    }
}

void kmr_owner_lost_candidate(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;
    uint64_t now_ms = step->event->now_ms;
    struct kmr_peer *peer = kmr_step_peer(step, pair->peer_node);
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_DROP);
    char text[KMR_REASON_MAX] = "standby on ";
    /* Another node's guest was faster, which is no failure. */
    bool busy = step->event->type == KMR_EVENT_REFUSED &&
                step->event->invite_reply.busy;

    kmr_text_set(effect->id, sizeof(effect->id), pair->peer);
    kmr_text_set(effect->reason, sizeof(effect->reason),
                 "the primary dropped this standby");
    if (!busy) {
        pair->failures++;
        pair->standby_to[0] = '\0';
    }
    /* Another node may be tried soon, but this one only after a backoff. */
    pair->retry_ms = now_ms + KMR_BACKOFF_MIN_MS / 2;
    if (peer && !busy) {
        peer->failed_ms = now_ms;
        peer->avoid_until_ms =
            now_ms + kmr_owner_backoff_ms(pair->failures, KMR_BACKOFF_MAX_MS);
    }
    kmr_text_add(text, sizeof(text), pair->peer_node);
    kmr_text_add(text, sizeof(text), ": ");
    kmr_text_add(text, sizeof(text), reason);
    if (step->event->type == KMR_EVENT_ENGINE &&
        step->event->engine.cause == KMR_ENGINE_CAUSE_CONNECT_TIMEOUT) {
        kmr_text_add(text, sizeof(text), "; does a firewall block that port?");
    }
    kmr_owner_forget_candidate(pair);
    pair->command = KMR_COMMAND_NONE;
    pair->engine = KMR_ENGINE_NONE;
    kmr_owner_migration_failed(step, text);
    kmr_step_transition(step, KMR_PHASE_DEGRADED, text);
}

void kmr_owner_stop_vm(struct kmr_step *step, enum kmr_end end,
                       const char *reason)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect;

    if (pair->peer[0] != '\0') {
        /* Otherwise the standby could take over before the record says down. */
        effect = kmr_step_effect(step, KMR_EFFECT_DROP);
        kmr_text_set(effect->id, sizeof(effect->id), pair->peer);
        kmr_text_set(effect->reason, sizeof(effect->reason), reason);
    }
    /* With `down_id` set, pair_reconcile.c proposes to record the stop. */
    kmr_text_set(pair->down_id, sizeof(pair->down_id), pair->instance);
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    pair->claim = KMR_CLAIM_NONE;
    kmr_step_end(step, end, reason);
}

void kmr_owner_boot_failed(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;

    pair->promote = false;
    kmr_step_set_failure(pair, KMR_REASON_OTHER, reason);
    pair->failure_ms = step->event->now_ms + KMR_FAILURE_MS;
    kmr_owner_stop_vm(step, KMR_END_NOT_STARTED, reason);
}

void kmr_owner_drop_standby(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect;

    /* The last request is too recent to be repeated. */
    if (pair->deadline_ms != 0 && !kmr_step_expired(step)) {
        return;
    }
    effect = kmr_step_effect(step, KMR_EFFECT_DROP);
    kmr_text_set(effect->id, sizeof(effect->id), pair->peer);
    kmr_text_set(effect->reason, sizeof(effect->reason), reason);
    kmr_step_set_timeout(step, KMR_DROP_MS);
}

void kmr_owner_lost_standby(struct kmr_step *step, const char *symptom)
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);
    const char *plan = NULL;

    if (standby && standby->draining) {
        plan = "Pacemaker stops the resource on the standby's node";
    }
    kmr_step_transition(step, KMR_PHASE_HOLDING, plan ? plan : symptom);
    if (plan) {
        kmr_step_tag_transition(step, KMR_REASON_STANDBY_STOPPED);
    }
}

bool kmr_owner_standby_unreachable(const struct kmr_pair *pair)
{
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);

    return standby && (standby->reachability == KMR_REACH_LOST ||
                       standby->reachability == KMR_REACH_INDIRECT);
}

/*
 * A handover stops the guest, and either way a vote is needed to resume it: for
 * the standby's takeover, or for this node to continue degraded. So it begins
 * only if this node could propose the latter now.
 */
void kmr_owner_hand_over(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_blocker blocker = kmr_claim_blocker(pair, KMR_CLAIM_DEGRADED);
    bool network_blocks = kmr_owner_network_blocks_handover(pair);

    if ((network_blocks && pair->network.move == KMR_NETWORK_MOVE_REFUSED) ||
        kmr_side_health_blocks_handover(pair)) {
        return; /* The status reports the fault. */
    }
    if (network_blocks || pair->claim != KMR_CLAIM_NONE ||
        pair->command != KMR_COMMAND_NONE ||
        (blocker == KMR_BLOCKER_NONE &&
         kmr_side_health_defers_handover(step))) {
        /*
         * Defer the handover. The FROZEN message, which lets the standby
         * resume, is valid for only one generation of the record, so a pending
         * claim or command must finish first.
         */
        pair->handover_wanted = true;
        kmr_text_set(pair->handover_reason, sizeof(pair->handover_reason),
                     reason);
        return;
    }
    pair->handover_wanted = false;
    if (pair->consensus.record.mode != KMR_MODE_PAIRED ||
        pair->consensus.record.standby.dead) {
        blocker = KMR_BLOCKER_NOT_STANDBY;
    }
    if (blocker != KMR_BLOCKER_NONE) {
        char text[KMR_REASON_MAX] = "no handover: ";

        if (pair->logged_blocker == blocker) {
            return; /* This is logged already. */
        }
        pair->logged_blocker = blocker;
        kmr_text_add(text, sizeof(text),
                     blocker == KMR_BLOCKER_NOT_STANDBY
                         ? "no standby is in sync"
                         : kmr_blocker_text(blocker));
        kmr_step_log(step, text);
        return;
    }
    kmr_step_transition(step, KMR_PHASE_HANDING_OVER, reason);
    kmr_step_set_timeout(step, pair->timeouts.handover_ms);
    /* This generation orders the commands to QEMU; it is not the record's. */
    kmr_step_command(step, KMR_COMMAND_HANDOVER,
                     kmr_step_next_generation(step));
}

const struct kmr_peer *kmr_owner_spare_peer(const struct kmr_pair *pair)
{
    const struct kmr_spare_choice *choice = &pair->spare.choice;
    const struct kmr_peer *peer;

    if (choice->stage == KMR_SPARE_NONE || choice->stage == KMR_SPARE_JOINING) {
        return NULL;
    }
    peer = kmr_pair_peer(pair, choice->node);
    return peer && kmr_text_equal(peer->instance, choice->id) &&
                   !peer->draining && peer->reachability != KMR_REACH_LOST &&
                   peer->reachability != KMR_REACH_INDIRECT
               ? peer
               : NULL;
}

void kmr_owner_send_join(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_JOIN);

    kmr_text_set(effect->id, sizeof(effect->id), pair->spare.choice.id);
    kmr_text_set(effect->peer, sizeof(effect->peer), pair->instance);
    effect->generation = pair->consensus.record.generation;
    pair->spare.join_ms = step->event->now_ms + KMR_JOIN_MS;
    kmr_step_has_reached(step, pair->spare.join_ms);
}

struct kmr_effect *kmr_owner_send_invitation(struct kmr_step *step,
                                             const struct kmr_peer *peer,
                                             const char *id)
{
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_INVITE);

    /* A non-promotable VM has a standby only as the target of a migration. */
    effect->moving = step->pair->nonpromotable;
    kmr_text_set(effect->node, sizeof(effect->node), peer->node);
    kmr_text_set(effect->id, sizeof(effect->id), id);
    kmr_text_set(effect->peer, sizeof(effect->peer), step->pair->instance);
    return effect;
}

void kmr_owner_invite(struct kmr_step *step, const struct kmr_peer *peer)
{
    struct kmr_pair *pair = step->pair;
    bool joins = peer == kmr_owner_spare_peer(pair);
    char text[KMR_REASON_MAX];

    /* The owner chooses the standby's UUID; `fresh` is an unused one. */
    kmr_text_set(pair->peer, sizeof(pair->peer),
                 joins ? pair->spare.choice.id : step->event->fresh);
    kmr_text_set(pair->peer_node, sizeof(pair->peer_node), peer->node);
    kmr_text_set(text, sizeof(text),
                 joins ? "switching to the spare on "
                       : "starting a standby on ");
    kmr_text_add(text, sizeof(text), peer->node);
    if (!pair->nonpromotable) {
        pair->migration = KMR_MIGRATION_PRECOPY;
    } else if (kmr_migration_uses_postcopy(pair->migration)) {
        kmr_text_add(text, sizeof(text), " for a post-copy migration");
    } else if (pair->fallback_until_ms != 0) {
        kmr_text_add(text, sizeof(text), " for pre-copy, as post-copy failed");
    }
    kmr_step_transition(step, KMR_PHASE_INVITING, text);
    kmr_step_set_timeout(step, pair->timeouts.standby_ready_ms);
    if (joins) {
        pair->spare.choice.stage = KMR_SPARE_JOINING;
        kmr_owner_send_join(step);
    } else {
        kmr_owner_send_invitation(step, peer, pair->peer);
    }
}
