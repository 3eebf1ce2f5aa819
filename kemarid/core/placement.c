/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Chooses the node for a VM's standby by the hardware health of the nodes, and
 * moves a standby off a node that is failing.
 *
 * The standby is moved by killing it. The guest then runs without one until a
 * new standby is in sync, so these replacements are rate-limited.
 */
#include "core/placement.h"

#include "core/owner.h"
#include "core/step.h"
#include "core/text.h"

bool kmr_placement_is_available(const struct kmr_peer *peer, uint64_t now_ms)
{
    return peer->node[0] != '\0' && peer->present && peer->started &&
           peer->idle && peer->reachability != KMR_REACH_LOST &&
           peer->reachability != KMR_REACH_INDIRECT &&
           now_ms >= peer->avoid_until_ms;
}

const struct kmr_peer *kmr_placement_best(const struct kmr_pair *pair,
                                          uint64_t now_ms, unsigned rank_limit)
{
    const struct kmr_peer *best = NULL;

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (kmr_placement_is_available(peer, now_ms) &&
            kmr_color_rank(peer->color) < rank_limit) {
            best = peer;
            rank_limit = kmr_color_rank(peer->color);
        }
    }
    return best;
}

/* Returns a healthier node that the standby should move to now, or NULL. */
static const struct kmr_peer *find_better_node(const struct kmr_pair *pair,
                                               uint64_t now_ms)
{
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);
    unsigned rank;

    if (!standby || pair->peer_node[0] == '\0' ||
        (standby->color != KMR_COLOR_YELLOW &&
         standby->color != KMR_COLOR_RED) ||
        !pair->quorate || !pair->synced || pair->promote || pair->demoted ||
        pair->handover_wanted || pair->claim != KMR_CLAIM_NONE ||
        pair->retry_ms != 0 || pair->replace_ms != 0) {
        return NULL;
    }
    rank = kmr_color_rank(standby->color);
    if (kmr_color_rank(pair->color) > rank) {
        /* This node is even worse, so the guest will move to the standby. */
        return NULL;
    }
    return kmr_placement_best(pair, now_ms, rank);
}

bool kmr_placement_replace_standby(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    uint64_t now_ms = step->event->now_ms;
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);
    const struct kmr_peer *better;
    char text[KMR_REASON_MAX] = "the standby on ";
    uint64_t delay_ms = KMR_REPLACE_MIN_MS;

    if (pair->replacing) {
        kmr_owner_drop_standby(step, "a healthier node is available");
        return true;
    }
    if (pair->replace_ms != 0 && now_ms >= pair->replace_ms) {
        pair->replace_ms = 0;
        if (standby && standby->color == KMR_COLOR_GREEN) {
            pair->replaced = 0;
        }
    }
    better = find_better_node(pair, now_ms);
    if (!better) {
        return false;
    }
    kmr_text_add(text, sizeof(text), pair->peer_node);
    kmr_text_add(text, sizeof(text), ", which is ");
    kmr_text_add(text, sizeof(text), kmr_color_text(standby->color));
    kmr_text_add(text, sizeof(text), ", is replaced by one on ");
    kmr_text_add(text, sizeof(text), better->node);
    kmr_step_log(step, text);
    for (unsigned i = 0; i < pair->replaced && delay_ms < KMR_REPLACE_MAX_MS;
         i++) {
        delay_ms *= 2;
    }
    pair->replace_ms =
        now_ms +
        (delay_ms < KMR_REPLACE_MAX_MS ? delay_ms : KMR_REPLACE_MAX_MS);
    pair->replaced++;
    pair->replacing = true;
    pair->deadline_ms = 0;
    kmr_owner_drop_standby(step, text);
    return true;
}
