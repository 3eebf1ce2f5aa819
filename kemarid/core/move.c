/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides what moves, where it may go, and when. See move.h. */
#include "core/move.h"

#include "core/claim.h"
#include "core/owner.h"
#include "core/owner_network.h"
#include "core/placement.h"
#include "core/side_health.h"

/*
 * The time without a standby is about that of a round. A short round is taken
 * at once. Otherwise the rounds get some tries to shrink below the limit.
 */
#define SHORT_ROUND_MS 300u
#define ROUND_LIMIT_MS 2000u
#define TRIES 5u

static bool is_drain(const struct kmr_move *move)
{
    return move->cause == KMR_MOVE_REQUESTED && move->request.id[0] == '\0';
}

static void expire(struct kmr_step *step)
{
    struct kmr_move *move = &step->pair->move;

    if (move->cause == KMR_MOVE_REQUESTED &&
        step->event->now_ms >= move->until_ms) {
        move->cause = KMR_MOVE_NONE;
    }
}

void kmr_move_on_request(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_move *move = &pair->move;
    const struct kmr_move_request *request = &step->event->move;
    bool same = kmr_text_equal(request->from, move->request.from) &&
                kmr_text_equal(request->id, move->request.id);

    expire(step);
    if (request->cancel) {
        if (same) {
            move->cause = KMR_MOVE_NONE;
            move->linger_ms = 0;
        }
        return;
    }
    /* Two commands must not take turns, so a drain goes first. */
    if (is_drain(move) && request->id[0] != '\0') {
        return;
    }
    if (!same || move->cause != KMR_MOVE_REQUESTED) {
        pair->spare.failures = 0;
        pair->spare.retry_ms = 0;
    }
    move->cause = KMR_MOVE_REQUESTED;
    move->request = *request;
    move->until_ms = step->event->now_ms + KMR_MOVE_LEASE_MS;
    move->linger_ms = step->event->now_ms + KMR_SPARE_LINGER_MS;
}

bool kmr_move_replaces(const struct kmr_pair *pair, const char *node,
                       const char *id)
{
    const struct kmr_move *move = &pair->move;

    return move->cause != KMR_MOVE_NONE &&
           kmr_text_equal(move->request.from, node) &&
           (is_drain(move) || kmr_text_equal(move->request.id, id));
}

static bool replaces_primary(const struct kmr_pair *pair)
{
    return kmr_move_replaces(pair, pair->node, pair->instance);
}

bool kmr_move_is_pending(const struct kmr_pair *pair)
{
    return replaces_primary(pair) ||
           kmr_move_replaces(pair, pair->peer_node, pair->peer);
}

/* ---- Where the spare may go ---- */

static bool is_healthier_than_standby(const struct kmr_pair *pair,
                                      enum kmr_color color)
{
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);

    return standby && kmr_color_rank(color) < kmr_color_rank(standby->color);
}

const char *kmr_move_rules_out(const struct kmr_pair *pair,
                               const struct kmr_peer *peer)
{
    const char *to = pair->move.request.to;

    if (kmr_move_replaces(pair, peer->node, "")) {
        return " is being drained";
    }
    if (peer->draining) {
        return " is about to stop the resource";
    }
    if (peer->color == KMR_COLOR_RED ||
        (pair->move.cause == KMR_MOVE_HEALTH &&
         !is_healthier_than_standby(pair, peer->color))) {
        return " reports hardware errors";
    }
    if (peer->side.fault == KMR_SIDE_NO_VOTE) {
        return kmr_side_fault_clause(peer->side.fault);
    }
    if (peer->read_only == KMR_READ_ONLY_DIFFERENT) {
        return KMR_TEXT_READ_ONLY_DIFFERENT;
    }
    if (kmr_move_is_pending(pair) && to[0] != '\0' &&
        !kmr_text_equal(to, peer->node)) {
        return " is not the requested node";
    }
    return NULL;
}

const char *kmr_move_lacks(const struct kmr_pair *pair,
                           const struct kmr_peer *peer)
{
    if (!peer->present) {
        return " is offline";
    }
    if (!peer->started) {
        return " does not run the resource";
    }
    /* Any QEMU there is the spare, or is about to exit. */
    if (!peer->has_qemu && peer->full) {
        return " lacks the memory";
    }
    if (!peer->has_qemu && !kmr_placement_accepts_resync(pair, peer)) {
        return " has no replica that may be overwritten";
    }
    return kmr_move_rules_out(pair, peer);
}

/* ---- Moves that kemarid begins ---- */

static enum kmr_move_cause find_cause(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);

    if (pair->phase != KMR_PHASE_PROTECTED || pair->nonpromotable || !standby ||
        step->event->now_ms < pair->move.rest_ms) {
        return KMR_MOVE_NONE;
    }
    /* If this node is even worse, the guest will move to the standby. */
    if (kmr_color_is_unhealthy(standby->color) &&
        kmr_color_rank(pair->color) <= kmr_color_rank(standby->color)) {
        return KMR_MOVE_HEALTH;
    }
    return step->event->now_ms >= pair->move.fit_ms + KMR_MOVE_REST_MS
               ? KMR_MOVE_UNFIT
               : KMR_MOVE_NONE;
}

void kmr_move_update(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_move *move = &pair->move;
    uint64_t now_ms = step->event->now_ms;

    if (pair->phase != KMR_PHASE_PROTECTED ||
        (pair->network.move != KMR_NETWORK_MOVE_REFUSED &&
         !kmr_side_health_blocks_handover(pair))) {
        move->fit_ms = now_ms;
    }
    expire(step);
    if (move->cause == KMR_MOVE_REQUESTED) {
        return;
    }
    move->cause = find_cause(step);
    if (move->cause == KMR_MOVE_NONE) {
        return;
    }
    move->request = (struct kmr_move_request){ 0 };
    kmr_text_set(move->request.from, KMR_NODE_MAX, pair->peer_node);
    kmr_text_set(move->request.id, KMR_UUID_MAX, pair->peer);
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (!kmr_text_equal(pair->peers[i].node, pair->peer_node) &&
            !kmr_move_lacks(pair, &pair->peers[i])) {
            move->linger_ms = now_ms + KMR_SPARE_LINGER_MS;
            return;
        }
    }
    move->cause = KMR_MOVE_NONE;
}

/* ---- The switch ---- */

static bool has_had_tries(const struct kmr_spare *spare)
{
    return spare->hurried && spare->feed.state == KMR_FEED_FOLLOWING &&
           spare->tries >= TRIES;
}

bool kmr_move_is_too_slow(const struct kmr_pair *pair)
{
    return has_had_tries(&pair->spare) &&
           pair->spare.feed.round_ms > ROUND_LIMIT_MS;
}

static bool is_close(const struct kmr_spare *spare)
{
    uint64_t limit_ms = has_had_tries(spare) ? ROUND_LIMIT_MS : SHORT_ROUND_MS;

    return spare->hurried && spare->feed.state == KMR_FEED_FOLLOWING &&
           spare->feed.round_ms <= limit_ms;
}

/*
 * Returns true if the move goes ahead despite a long time without a standby. A
 * drain asks its user instead.
 */
static bool accepts_obstacle(const struct kmr_pair *pair)
{
    const struct kmr_move *move = &pair->move;
    enum kmr_spare_obstacle obstacle = pair->spare.obstacle;

    if (is_drain(move) || move->cause == KMR_MOVE_UNFIT) {
        return false;
    }
    /* With two hosts, an upgrade starts the new QEMU on the old one's node. */
    return obstacle == KMR_OBSTACLE_UNSUPPORTED ||
           obstacle == KMR_OBSTACLE_SLOW ||
           (obstacle == KMR_OBSTACLE_NO_NODE &&
            move->cause == KMR_MOVE_REQUESTED && move->request.to[0] == '\0');
}

/* R5: without a majority, the guest's output would be held. */
static bool may_give_up_standby(const struct kmr_pair *pair)
{
    return pair->quorate && pair->synced && !pair->promote && !pair->demoted &&
           !pair->handover_wanted && pair->retry_ms == 0 &&
           pair->claim == KMR_CLAIM_NONE && pair->command == KMR_COMMAND_NONE &&
           kmr_claim_blocker(pair, KMR_CLAIM_DEGRADED) == KMR_BLOCKER_NONE &&
           (replaces_primary(pair) ? !kmr_owner_network_blocks_handover(pair) &&
                                         !kmr_side_health_blocks_handover(pair)
                                   : !kmr_placement_is_urgent(pair));
}

/* The standby ends when it learns the next record, and protects until then. */
static void give_up_standby(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    char text[KMR_REASON_MAX] = "the standby on ";

    kmr_text_add(text, sizeof(text), pair->peer_node);
    kmr_text_add(text, sizeof(text), " is replaced");
    if (pair->move.cause == KMR_MOVE_HEALTH) {
        kmr_text_add(text, sizeof(text), ": its node reports hardware errors");
    }
    if (pair->move.cause != KMR_MOVE_REQUESTED) {
        pair->move.rest_ms = step->event->now_ms + KMR_MOVE_REST_MS;
    }
    kmr_step_transition(step, KMR_PHASE_HOLDING, text);
    kmr_step_tag_transition(step, KMR_REASON_STANDBY_STOPPED);
    kmr_text_set(pair->standby_to, KMR_NODE_MAX, pair->move.request.to);
}

static bool is_due(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_spare *spare = &pair->spare;

    if (spare->choice.stage == KMR_SPARE_NONE) {
        return accepts_obstacle(pair);
    }
    /* A round that has just ended shows that the spare still answers. */
    return kmr_owner_spare_peer(pair) &&
           spare->choice.stage == KMR_SPARE_FOLLOWING &&
           spare->round_seen_ms == step->event->now_ms &&
           pair->network.spare_move < KMR_NETWORK_MOVE_DEFERRED &&
           kmr_owner_spare_peer(pair)->side.fault == KMR_SIDE_NONE &&
           (accepts_obstacle(pair) || is_close(spare));
}

void kmr_move_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;

    if (!kmr_move_is_pending(pair) || !may_give_up_standby(pair)) {
        return;
    }
    if (spare->choice.stage == KMR_SPARE_SWITCHING) {
        if (spare->prepared && kmr_owner_spare_peer(pair) &&
            !replaces_primary(pair) &&
            kmr_side_health_peer_is_fit(step, spare->choice.node)) {
            give_up_standby(step);
        }
    } else if (!is_due(step)) {
        return;
    } else if (replaces_primary(pair)) {
        kmr_owner_hand_over(step, is_drain(&pair->move)
                                      ? "an operator drains this node"
                                      : "an operator replaces this QEMU");
    } else if (spare->choice.stage == KMR_SPARE_NONE) {
        give_up_standby(step);
    } else {
        /* The standby stays until the spare has proved that it is ready. */
        spare->choice.stage = KMR_SPARE_SWITCHING;
        spare->prepared = false;
        kmr_owner_send_join(step);
    }
}
