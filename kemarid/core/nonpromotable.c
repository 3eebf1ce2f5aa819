/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Handles a VM whose resource is not a promotable clone. Pacemaker starts,
 * stops and migrates its single instance, as it does with VirtualDomain. A
 * migration is a handover to a temporary standby on the target node.
 */
#include "core/nonpromotable.h"

#include "core/owner.h"
#include "core/postcopy.h"
#include "core/step.h"
#include "core/text.h"

void kmr_nonpromotable_start(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    /* The start acts as a promote, for which pair_reconcile.c boots the VM. */
    pair->want = KMR_WANT_PROMOTED;
    pair->promote = !kmr_pair_owns(pair);
    /* Pacemaker counts the failures, and chooses the node for a retry. */
    pair->failure[0] = '\0';
    pair->failure_ms = 0;
    pair->logged_blocker = KMR_BLOCKER_NONE;
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    if (pair->phase == KMR_PHASE_STOPPED) {
        kmr_step_transition(step, KMR_PHASE_IDLE, "started by Pacemaker");
    }
    if (pair->phase == KMR_PHASE_IDLE) {
        kmr_step_set_timeout(step, KMR_ELSEWHERE_MS);
    }
}

void kmr_nonpromotable_check_start(struct kmr_step *step,
                                   enum kmr_blocker blocker)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_inst *owner = &pair->consensus.record.owner;
    const struct kmr_peer *peer = kmr_pair_peer(pair, owner->node);

    if (pair->deadline_ms == 0) {
        /* The start arrived while the previous QEMU was being killed. */
        kmr_step_set_timeout(step, KMR_ELSEWHERE_MS);
        return;
    }
    if (!kmr_step_expired(step)) {
        return;
    }
    /*
     * Keep waiting unless the VM is known to run: as a domain that Kemari did
     * not start, or on an online node that reports the owner's QEMU.
     */
    if (blocker != KMR_BLOCKER_UNMANAGED &&
        (blocker != KMR_BLOCKER_OWNER_ALIVE || !peer || !peer->present ||
         !peer->has_qemu)) {
        kmr_step_set_timeout(step, KMR_ELSEWHERE_MS);
        return;
    }
    pair->deadline_ms = 0;
    pair->promote = false;
    if (blocker == KMR_BLOCKER_UNMANAGED) {
        kmr_step_set_failure(pair, pair->reason_code, pair->reason);
    } else {
        kmr_step_set_failure(pair, KMR_REASON_OTHER, "the VM already runs on ");
        kmr_text_add(pair->failure, sizeof(pair->failure), owner->node);
    }
    pair->failure_ms = step->event->now_ms + KMR_FAILURE_MS;
}

/* ---- The source of a migration ---- */

/* Post-copy sends each page once, so it leaves a failing host soonest. */
static enum kmr_migration_mode choose_mode(const struct kmr_pair *pair,
                                           enum kmr_migration_mode wanted)
{
    if (wanted != KMR_MIGRATION_PRECOPY && pair->color == KMR_COLOR_RED) {
        return KMR_MIGRATION_POSTCOPY;
    }
    return wanted == KMR_MIGRATION_AUTO ? KMR_MIGRATION_PRECOPY : wanted;
}

void kmr_nonpromotable_migrate_to(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;
    const struct kmr_peer *peer = kmr_pair_peer(pair, event->migrate_to.node);
    const char *reason = NULL;

    /* An empty target cancels the migration, whose action has timed out. */
    if (event->migrate_to.node[0] == '\0') {
        /* Once the handover has begun, it can't be cancelled. */
        if (pair->phase != KMR_PHASE_HANDING_OVER &&
            pair->phase != KMR_PHASE_HANDED_OVER) {
            kmr_owner_cancel_migration(step, "the migration timed out");
        }
        pair->migration = KMR_MIGRATION_PRECOPY;
        pair->fallback_until_ms = 0;
        return;
    }
    if (kmr_text_equal(pair->moving_to, event->migrate_to.node)) {
        return; /* The request is a duplicate. */
    }
    if (!pair->nonpromotable) {
        reason = "the resource is promotable; use a handover";
    } else if (!kmr_pair_hosts_guest(pair) ||
               pair->phase == KMR_PHASE_SHUTTING_DOWN) {
        reason = "the VM does not run on this node";
    } else if (pair->moving_to[0] != '\0') {
        reason = "another migration is in progress";
    } else if (pair->synced && (!peer || !peer->present)) {
        reason = "kemarid is offline on the target node";
    }
    if (reason) {
        /* A migration that is already in progress continues. */
        kmr_text_set(pair->migration_error, sizeof(pair->migration_error),
                     reason);
        return;
    }
    kmr_text_set(pair->moving_to, sizeof(pair->moving_to),
                 event->migrate_to.node);
    pair->migration_error[0] = '\0';
    pair->migration = choose_mode(pair, event->migrate_to.mode);
    pair->fallback_until_ms = 0;
}

void kmr_nonpromotable_invite_target(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_peer *peer = kmr_pair_peer(pair, pair->moving_to);

    if (pair->moving_to[0] == '\0' || kmr_postcopy_lacks_pages(pair)) {
        return;
    }
    /* Only a repeated attempt waits for the backoff. */
    if (pair->fallback_until_ms != 0 &&
        (pair->retry_ms != 0 || (peer && peer->avoid_until_ms != 0))) {
        return;
    }
    if (!peer || !peer->present) {
        kmr_owner_migration_failed(step,
                                   "kemarid went offline on the target node");
        pair->retry_ms = step->event->now_ms + KMR_BACKOFF_MIN_MS;
    } else if (pair->quorate && pair->synced && pair->claim == KMR_CLAIM_NONE &&
               pair->command == KMR_COMMAND_NONE) {
        /* All nodes have reported, and no vote or QEMU command is pending. */
        kmr_owner_invite(step, peer);
    }
}

bool kmr_nonpromotable_reconcile_standby(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    /* A post-copy target protects nothing, whatever the resource is by now. */
    if (!pair->nonpromotable &&
        !kmr_postcopy_is_incomplete(pair->postcopy.status)) {
        return false;
    }
    /* A standby may finish syncing only while a migration has a target. */
    if (pair->phase != KMR_PHASE_PROTECTED) {
        if (pair->moving_to[0] == '\0') {
            kmr_owner_lost_candidate(step, "no migration is pending");
            return true;
        }
        return false;
    }
    if (pair->moving_to[0] != '\0') {
        if (pair->retry_ms == 0 && pair->claim == KMR_CLAIM_NONE &&
            pair->command == KMR_COMMAND_NONE) {
            kmr_owner_hand_over(step, "migrated by Pacemaker");
            /* An unchanged phase means that the handover was refused. */
            if (pair->phase == KMR_PHASE_PROTECTED) {
                kmr_owner_migration_failed(step,
                                           "the guest cannot be handed over");
                pair->retry_ms = step->event->now_ms + KMR_BACKOFF_MIN_MS;
            }
        }
        return true;
    }
    kmr_owner_drop_standby(step, "no migration is pending");
    return true;
}

/* ---- The target of a migration ---- */

void kmr_nonpromotable_migrate_from(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (!kmr_phase_has_qemu(pair->phase)) {
        return; /* kmr_ocf_migrate_from() reports the failure. */
    }
    pair->nonpromotable = true;
    pair->want = KMR_WANT_PROMOTED;
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
}
