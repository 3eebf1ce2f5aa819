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
    /*
     * The slot is in use, the node's kemarid is online (`present`), and
     * Pacemaker has started the resource there, but it has no QEMU (`idle`).
     * Its heartbeats to us have not timed out, and the backoff after its last
     * failed standby is over.
     */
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
            /* A lower rank is healthier. A later node must rank even lower. */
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

    /*
     * The standby, which is on `peer_node`, stays there if:
     * - its node is unknown, or is neither yellow nor red;
     * - no new standby could be started, because quorum is lost or a kemarid
     *   has not sent its status yet (`synced`);
     * - a promote, a demote or a handover is pending, which may need it;
     * - the nodes are voting on a change that we have proposed (`claim`);
     * - a command to QEMU waits for its retry (`retry_ms`); or
     * - the last replacement is too recent (`replace_ms`).
     */
    if (!standby || pair->peer_node[0] == '\0' ||
        (standby->color != KMR_COLOR_YELLOW &&
         standby->color != KMR_COLOR_RED) ||
        !pair->quorate || !pair->synced || pair->promote || pair->demoted ||
        pair->handover_wanted || pair->claim != KMR_CLAIM_NONE ||
        pair->retry_ms != 0 || pair->replace_ms != 0) {
        return NULL;
    }
    /* A higher rank is less healthy. `pair->color` is this node's health. */
    rank = kmr_color_rank(standby->color);
    if (kmr_color_rank(pair->color) > rank) {
        /* This node is even worse, so the guest will move to the standby. */
        return NULL;
    }
    return kmr_placement_best(pair, now_ms, rank);
}

/*
 * This only has the old standby killed. This node then goes on as after any
 * loss of a standby: it starts a new one on the healthiest available node.
 */
bool kmr_placement_replace_standby(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    uint64_t now_ms = step->event->now_ms;
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);
    const struct kmr_peer *better;
    char text[KMR_REASON_MAX] = "the standby on ";
    uint64_t delay_ms = KMR_REPLACE_MIN_MS;

    /* Repeat the request. The next change of phase clears `replacing`. */
    if (pair->replacing) {
        kmr_owner_drop_standby(step, "a healthier node is available");
        return true;
    }
    /*
     * When the wait after a replacement ends with the standby on a green node,
     * the count of consecutive replacements (`replaced`) starts over.
     */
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
    /* Each consecutive replacement doubles the wait before the next one. */
    for (unsigned i = 0; i < pair->replaced && delay_ms < KMR_REPLACE_MAX_MS;
         i++) {
        delay_ms *= 2;
    }
    pair->replace_ms =
        now_ms +
        (delay_ms < KMR_REPLACE_MAX_MS ? delay_ms : KMR_REPLACE_MAX_MS);
    pair->replaced++;
    pair->replacing = true;
    /* Without a running retry timer, the request is sent at once. */
    pair->deadline_ms = 0;
    kmr_owner_drop_standby(step, text);
    return true;
}
