/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Handles Pacemaker's promote action.
 *
 * Pacemaker may promote the wrong node, because its promotion scores lag
 * behind. It does nothing else until that action finishes. So the guest has to
 * be handed over to this node, or the promote has to fail soon.
 */
#include "core/promote.h"

#include "core/disks.h"
#include "core/step.h"
#include "core/text.h"

void kmr_promote_begin(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;
    /* A takeover can still fail, and then the promote has to fail, too. */
    bool takes_over = pair->phase == KMR_PHASE_CLAIMED ||
                      pair->phase == KMR_PHASE_TAKING_OVER;

    /*
     * A saved guest must not wait for Pacemaker, which may be busy for minutes.
     * An early promote boots it, but keeps the role that the monitor reports,
     * as after a takeover.
     */
    if (!event->promote.early) {
        pair->want = KMR_WANT_PROMOTED;
    } else if (pair->want != KMR_WANT_UNPROMOTED ||
               pair->phase != KMR_PHASE_IDLE) {
        return;
    }
    pair->disks.inspect = true; /* Check the images for outside changes. */
    if (event->promote.disks_unusable) {
        kmr_step_set_failure(pair, KMR_REASON_OTHER, event->reason);
        pair->failure_ms = event->now_ms + KMR_FAILURE_MS;
    }
    /*
     * Mark the promote as pending, unless the guest already runs here. A
     * failure also prevents that until it expires at `failure_ms`, because
     * Pacemaker needs time to see the lower score.
     */
    pair->promote =
        (!kmr_pair_owns(pair) || takes_over) && pair->failure_ms == 0;
    /* A handover that begins later could end after Pacemaker has given up. */
    pair->promote_end_ms = event->promote.timeout_ms != 0
                               ? event->now_ms + event->promote.timeout_ms / 2
                               : UINT64_MAX;
    pair->promote_next_ms = 0;
    /* Cancel all requests to move the guest away from this node. */
    pair->handover_wanted = false;
    pair->demoted = false;
    pair->drain_ms = 0;
    pair->network.overruled = false;
    pair->logged_blocker = KMR_BLOCKER_NONE; /* Log any obstacle again. */
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
}

static bool has_qemu(const struct kmr_peer *peer)
{
    return peer && peer->present && peer->has_qemu;
}

/*
 * Returns true, and the reason, if this node will neither boot the guest
 * nor become its standby.
 */
static bool cannot_be_promoted(const struct kmr_pair *pair,
                               enum kmr_reason_code *ret_code, char *ret_reason)
{
    const struct kmr_inst *owner = &pair->consensus.record.owner;
    const struct kmr_peer *owner_peer = kmr_pair_peer(pair, owner->node);
    enum kmr_blocker blocker = kmr_disks_boot_blocker(pair);

    /* The VM runs nowhere, but this node may have the wrong data. */
    if (kmr_blocker_is_data_error(blocker)) {
        *ret_code = pair->reason_code;
        kmr_text_set(ret_reason, KMR_REASON_MAX, pair->reason);
        return true;
    }
    /* The guest is not known to run, so a boot may yet become possible. */
    if (owner->dead || !has_qemu(owner_peer)) {
        return false;
    }
    /* Our replica may be refused, and a resync may outlast any promote. */
    if (pair->consensus.record.replicated &&
        pair->consensus.record.mode == KMR_MODE_DEGRADED) {
        kmr_text_set(ret_reason, KMR_REASON_MAX,
                     "the VM runs without a standby on ");
        kmr_text_add(ret_reason, KMR_REASON_MAX, owner->node);
        return true;
    }
    /* A third node has the standby, so this one will not be invited. */
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (&pair->peers[i] != owner_peer && has_qemu(&pair->peers[i])) {
            kmr_text_set(ret_reason, KMR_REASON_MAX, "the VM already runs on ");
            kmr_text_add(ret_reason, KMR_REASON_MAX, owner->node);
            kmr_text_add(ret_reason, KMR_REASON_MAX, ", and its standby on ");
            kmr_text_add(ret_reason, KMR_REASON_MAX, pair->peers[i].node);
            return true;
        }
    }
    return false;
}

/*
 * Asks the owner for a handover, and again at `promote_next_ms`, because the
 * owner ignores the request unless it is protected.
 */
static void request_handover(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_inst *owner = &pair->consensus.record.owner;
    struct kmr_effect *effect;

    if (step->event->now_ms < pair->promote_next_ms) {
        return;
    }
    pair->promote_next_ms = step->event->now_ms + KMR_BACKOFF_MIN_MS;
    effect = kmr_step_effect(step, KMR_EFFECT_HANDOVER);
    kmr_text_set(effect->node, sizeof(effect->node), owner->node);
    kmr_text_set(effect->id, sizeof(effect->id), owner->id);
}

static void fail(struct kmr_step *step, enum kmr_reason_code code,
                 const char *reason)
{
    struct kmr_pair *pair = step->pair;

    pair->promote = false;
    pair->promote_next_ms = 0;
    kmr_step_set_failure(pair, code, reason);
    /* The failure expires soon, as this node may have to boot the guest
     * next. */
    pair->failure_ms = step->event->now_ms + KMR_ELSEWHERE_MS;
}

/*
 * Fails the promote if it stays impossible for the grace period
 * KMR_ELSEWHERE_MS. Here, `promote_next_ms` is the end of that period.
 */
static void fail_after_delay(struct kmr_step *step, enum kmr_reason_code code,
                             const char *reason)
{
    struct kmr_pair *pair = step->pair;
    uint64_t now_ms = step->event->now_ms;

    if (pair->promote_next_ms == 0) {
        pair->promote_next_ms = now_ms + KMR_ELSEWHERE_MS;
    }
    if (now_ms >= pair->promote_next_ms) {
        fail(step, code, reason);
    }
}

void kmr_promote_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_reason_code code = KMR_REASON_OTHER;
    char reason[KMR_REASON_MAX];
    bool pending;

    if (pair->nonpromotable) {
        pair->promote_next_ms = 0;
        return; /* See nonpromotable.c. */
    }
    /* A standby gives up after half of Pacemaker's timeout. */
    if (pair->promote && kmr_pair_hosts_standby(pair) &&
        step->event->now_ms >= pair->promote_end_ms) {
        /* A forgotten promote could boot the guest much later. */
        pair->promote = false;
        /* Only the recorded standby may be about to get the guest. */
        if (!kmr_inst_is(&pair->consensus.record.standby, pair->instance)) {
            fail(step, code, "the standby was not in sync in time");
        }
    }
    /*
     * Unless the nodes are already voting on our proposal (`claim`):
     * - the recorded standby asks for the guest;
     * - a node that cannot get the guest, or is stopped, fails the promote;
     * - any other node waits for its boot, takeover or synchronization.
     */
    pending = pair->promote && pair->claim == KMR_CLAIM_NONE;
    if (pending && pair->phase == KMR_PHASE_SYNCHRONIZED &&
        kmr_inst_is(&pair->consensus.record.standby, pair->instance)) {
        request_handover(step);
    } else if (pending &&
               (pair->phase == KMR_PHASE_IDLE ||
                pair->phase == KMR_PHASE_SPARE) &&
               cannot_be_promoted(pair, &code, reason)) {
        fail_after_delay(step, code, reason);
    } else if (pending && pair->phase == KMR_PHASE_STOPPED) {
        fail_after_delay(step, code,
                         "the resource is not started on this node");
    } else {
        pair->promote_next_ms = 0;
    }
}
