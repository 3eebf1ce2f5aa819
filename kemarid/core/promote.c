/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "core/pair_priv.h"

#include "core/text.h"

/*
 * Pacemaker may promote the wrong node, because its scores are a moment old. It
 * does nothing else until that promote ends. So the guest has to come here, or
 * the promote has to fail soon.
 */

void kmr_promote_begin(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;
    /* A takeover can still fail, and then the promote has to end, too. */
    bool takes_over = pair->phase == KMR_PHASE_CLAIMED ||
                      pair->phase == KMR_PHASE_TAKING_OVER;

    pair->want = KMR_WANT_PROMOTED;
    pair->disks.inspect = true;
    if (event->promote.disks_unusable) {
        kmr_step_set_failure(pair, KMR_REASON_OTHER, event->reason);
        pair->failure_ms = event->now_ms + KMR_FAILURE_MS;
    }
    /* After a failed boot we only report the failure for a while. Pacemaker
     * needs time to see the lower score. */
    pair->promote =
        (!kmr_pair_owns(pair) || takes_over) && pair->failure_ms == 0;
    /* A handover that begins later could end after Pacemaker has given up. */
    pair->promote_end_ms = event->promote.timeout_ms != 0
                               ? event->now_ms + event->promote.timeout_ms / 2
                               : UINT64_MAX;
    pair->promote_next_ms = 0;
    pair->handover_wanted = false;
    pair->demoted = false;
    pair->network.overruled = false;
    pair->logged_blocker = KMR_BLOCKER_NONE;
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
}

static bool has_qemu(const struct kmr_peer *peer)
{
    return peer && peer->present && peer->has_qemu;
}

/* True if this idle node will neither boot the guest nor be its standby. */
static bool is_left_out(const struct kmr_pair *pair,
                        enum kmr_reason_code *ret_code, char *ret_why)
{
    const struct kmr_inst *owner = &pair->consensus.record.owner;
    const struct kmr_peer *owners = kmr_pair_peer(pair, owner->node);
    enum kmr_blocker gate = kmr_disks_boot_blocker(pair);

    if (kmr_blocker_is_data_error(gate)) {
        *ret_code = pair->reason_code;
        kmr_text_set(ret_why, KMR_REASON_MAX, pair->reason);
        return true;
    }
    if (owner->dead || !has_qemu(owners)) {
        return false;
    }
    /* Our replica may be refused, and a copy may outlast any promote. */
    if (pair->consensus.record.replicated &&
        pair->consensus.record.mode == KMR_MODE_DEGRADED) {
        kmr_text_set(ret_why, KMR_REASON_MAX, "it runs without a standby on ");
        kmr_text_add(ret_why, KMR_REASON_MAX, owner->node);
        return true;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (&pair->peers[i] != owners && has_qemu(&pair->peers[i])) {
            kmr_text_set(ret_why, KMR_REASON_MAX, "it runs on ");
            kmr_text_add(ret_why, KMR_REASON_MAX, owner->node);
            kmr_text_add(ret_why, KMR_REASON_MAX, ", and its standby on ");
            kmr_text_add(ret_why, KMR_REASON_MAX, pair->peers[i].node);
            return true;
        }
    }
    return false;
}

/* The owner ignores this while it is not protected, so we ask again. */
static void ask_for_handover(struct kmr_step *step)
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

static void fail_soon(struct kmr_step *step, enum kmr_reason_code code,
                      const char *why)
{
    struct kmr_pair *pair = step->pair;
    uint64_t now_ms = step->event->now_ms;

    if (pair->promote_next_ms == 0) {
        pair->promote_next_ms = now_ms + KMR_ELSEWHERE_MS;
    }
    if (now_ms < pair->promote_next_ms) {
        return;
    }
    pair->promote = false;
    pair->promote_next_ms = 0;
    kmr_step_set_failure(pair, code, why);
    /* Only for a moment: this node may have to boot the guest next. */
    pair->failure_ms = now_ms + KMR_ELSEWHERE_MS;
}

void kmr_promote_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_reason_code code = KMR_REASON_OTHER;
    char why[KMR_REASON_MAX];
    bool waits;

    if (pair->nonpromotable) {
        pair->promote_next_ms = 0;
        return; /* alone.c */
    }
    if (kmr_pair_hosts_standby(pair) &&
        step->event->now_ms >= pair->promote_end_ms) {
        pair->promote = false; /* or it would boot the guest some day */
    }
    waits = pair->promote && pair->claim == KMR_CLAIM_NONE;
    if (waits && pair->phase == KMR_PHASE_SYNCHRONIZED &&
        kmr_inst_is(&pair->consensus.record.standby, pair->instance)) {
        ask_for_handover(step);
    } else if (waits && pair->phase == KMR_PHASE_IDLE &&
               is_left_out(pair, &code, why)) {
        fail_soon(step, code, why);
    } else if (waits && pair->phase == KMR_PHASE_STOPPED) {
        fail_soon(step, code, "the resource is not started on this node");
    } else {
        pair->promote_next_ms = 0;
    }
}
