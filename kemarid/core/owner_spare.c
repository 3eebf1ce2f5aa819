/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Starts, feeds and dismisses the owner's spare. See owner_spare.h. */
#include "core/owner_spare.h"

#include "core/move.h"
#include "core/owner.h"
#include "core/placement.h"

/* So many failures are an obstacle. A failed switch counts as that many. */
#define FAILURES_MAX 3u

static void append(char *text, const char *a, const char *b)
{
    kmr_text_add(text, KMR_REASON_MAX, a);
    kmr_text_add(text, KMR_REASON_MAX, b);
}

static bool is_chosen(const struct kmr_pair *pair, const char *id)
{
    return pair->spare.choice.stage != KMR_SPARE_NONE &&
           kmr_text_equal(pair->spare.choice.id, id);
}

/* Returns true if the spare's node lacks what the guest would need there. */
static bool is_unfit(const struct kmr_pair *pair)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, pair->spare.choice.node);

    return pair->network.spare_move == KMR_NETWORK_MOVE_REFUSED ||
           (peer && peer->side.fault != KMR_SIDE_NONE);
}

/* ---- The end of a spare ---- */

static void forget(struct kmr_pair *pair)
{
    pair->spare.choice = (struct kmr_spare_choice){ 0 };
    pair->spare.hurried = false;
}

static void send_dismiss(struct kmr_step *step, const char *id,
                         const char *reason)
{
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_DISMISS);

    kmr_text_set(effect->id, sizeof(effect->id), id);
    kmr_text_set(effect->peer, sizeof(effect->peer), step->pair->instance);
    kmr_text_set(effect->reason, sizeof(effect->reason), reason);
    step->pair->spare.dismiss_ms = step->event->now_ms + KMR_PROGRESS_MS;
}

static void dismiss(struct kmr_step *step, const char *reason)
{
    send_dismiss(step, step->pair->spare.choice.id, reason);
    forget(step->pair);
}

static void fail(struct kmr_step *step, const char *reason)
{
    struct kmr_spare *spare = &step->pair->spare;

    spare->failures++;
    spare->retry_ms =
        step->event->now_ms +
        kmr_owner_backoff_ms(spare->failures + 1, KMR_SPARE_BACKOFF_MAX_MS);
    kmr_text_set(spare->failed_node, KMR_NODE_MAX, spare->choice.node);
    kmr_text_set(spare->failure, KMR_REASON_MAX, "the spare on ");
    append(spare->failure, spare->choice.node, " has failed: ");
    append(spare->failure, reason, "");
    kmr_step_log(step, spare->failure);
    dismiss(step, reason);
}

/* ---- Events ---- */

static void on_ended(struct kmr_step *step, const char *id, bool busy)
{
    struct kmr_pair *pair = step->pair;

    if (!is_chosen(pair, id) || pair->spare.choice.stage == KMR_SPARE_JOINING) {
        return;
    }
    if (kmr_pair_owns(pair) && !busy) {
        fail(step, step->event->reason);
    } else {
        pair->spare.retry_ms = step->event->now_ms + KMR_BACKOFF_MIN_MS;
        forget(pair);
    }
}

/* The engine's log shows a restarted kemarid which spare is still valid. */
static void adopt(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;

    forget(pair);
    if (spare->feed.id[0] != '\0' && spare->feed.state != KMR_FEED_LISTENING) {
        spare->choice.stage =
            spare->feed.rounds != 0 ? KMR_SPARE_FOLLOWING : KMR_SPARE_COPYING;
        kmr_text_set(spare->choice.id, KMR_UUID_MAX, spare->feed.id);
        spare->alive_ms = step->event->now_ms;
        pair->move.linger_ms = step->event->now_ms + KMR_SPARE_LINGER_MS;
    }
}

static void on_query(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;
    const struct kmr_feed *feed = &step->event->engine.feed;
    bool advanced = feed->sent != spare->feed.sent ||
                    feed->rounds != spare->feed.rounds ||
                    feed->pending < spare->feed.pending;

    if (spare->counts_tries && feed->rounds > spare->feed.rounds) {
        spare->tries += feed->rounds - spare->feed.rounds;
        spare->round_seen_ms = step->event->now_ms;
    }
    spare->counts_tries = spare->hurried;
    spare->feed = *feed;
    if (pair->phase == KMR_PHASE_ADOPTING) {
        adopt(step);
    } else if (is_chosen(pair, feed->id) &&
               spare->choice.stage < KMR_SPARE_SWITCHING &&
               (feed->state == KMR_FEED_COPYING ||
                feed->state == KMR_FEED_FOLLOWING)) {
        spare->choice.stage = feed->state == KMR_FEED_COPYING
                                  ? KMR_SPARE_COPYING
                                  : KMR_SPARE_FOLLOWING;
        if (advanced && (!spare->hurried || !is_unfit(pair))) {
            spare->alive_ms = step->event->now_ms;
        }
    }
}

/* After a takeover there is no time to ask, and corosync may be blocked. */
static void follow_owner(struct kmr_pair *pair,
                         const struct kmr_event_peer *peer)
{
    if (pair->spare.is_local &&
        kmr_text_equal(peer->spare.id, pair->instance)) {
        pair->spare.caught_up = peer->spare.stage >= KMR_SPARE_FOLLOWING;
    }
    if (pair->phase != KMR_PHASE_SYNCHRONIZED ||
        !kmr_text_equal(peer->instance, pair->peer)) {
        return;
    }
    forget(pair);
    /* A spare that is past these stages accepts only the present owner. */
    if (peer->spare.stage == KMR_SPARE_COPYING ||
        peer->spare.stage == KMR_SPARE_FOLLOWING) {
        pair->spare.choice = peer->spare;
    }
}

void kmr_owner_spare_on_event(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    if (event->type == KMR_EVENT_ENGINE && !event->engine.unsolicited) {
        on_query(step);
    } else if (event->type == KMR_EVENT_PEER) {
        follow_owner(pair, &event->peer);
    } else if (event->type == KMR_EVENT_READY) {
        pair->spare.prepared |= is_chosen(pair, event->invite_reply.id);
    } else if (event->type == KMR_EVENT_REFUSED) {
        on_ended(step, event->invite_reply.id, event->invite_reply.busy);
    } else if (event->type == KMR_EVENT_DEAD) {
        on_ended(step, event->dead.id, false);
    } else if (event->type == KMR_EVENT_DISMISS &&
               kmr_text_equal(event->spare.owner, pair->peer)) {
        on_ended(step, event->spare.id, false);
    } else if (event->type == KMR_EVENT_DONE &&
               event->done.command == KMR_COMMAND_FEED && !event->done.ok) {
        kmr_step_log(step, event->reason); /* The command is repeated. */
    }
}

/* ---- Obstacles ---- */

/* Returns why the primary cannot begin a feed to any node, or NULL. */
static const char *why_unsupported(const struct kmr_pair *pair)
{
    if (pair->demand.mismatched) {
        return "its replicas differ; see kemarictl verify";
    }
    /* The first round reads each page, and a poisoned one would kill QEMU. */
    if (pair->color == KMR_COLOR_RED &&
        pair->spare.choice.stage < KMR_SPARE_FOLLOWING) {
        return "the primary's node reports hardware errors";
    }
    return NULL;
}

/* Returns true, and says what each node lacks, if none can get a spare. */
static bool explain_no_node(const struct kmr_pair *pair, char *ret_text)
{
    char text[KMR_REASON_MAX] = "no third node can take a spare";
    const char *separator = ": ";

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];
        const char *lacks;

        if (peer->node[0] == '\0' ||
            kmr_text_equal(peer->node, pair->peer_node)) {
            continue;
        }
        lacks = kmr_move_lacks(pair, peer);
        if (!lacks) {
            return false;
        }
        append(text, separator, peer->node);
        append(text, lacks, "");
        separator = ", ";
    }
    kmr_text_set(ret_text, KMR_REASON_MAX, text);
    return true;
}

/* This also runs while no spare is wanted, so that a drain can ask first. */
static void find_obstacle(struct kmr_pair *pair)
{
    struct kmr_spare *spare = &pair->spare;
    const char *reason = why_unsupported(pair);

    if (spare->choice.stage == KMR_SPARE_NONE &&
        explain_no_node(pair, spare->reason)) {
        spare->obstacle = KMR_OBSTACLE_NO_NODE;
        return;
    }
    if (reason) {
        spare->obstacle = KMR_OBSTACLE_UNSUPPORTED;
    } else if (kmr_move_is_too_slow(pair)) {
        spare->obstacle = KMR_OBSTACLE_SLOW;
        reason = "the guest writes too fast for the spare to catch up";
    } else if (spare->failures != 0 &&
               (spare->choice.stage < KMR_SPARE_FOLLOWING ||
                kmr_move_is_pending(pair))) {
        spare->obstacle = spare->failures >= FAILURES_MAX ? KMR_OBSTACLE_FAILED
                                                          : KMR_OBSTACLE_NONE;
        reason = spare->failure;
    } else if (spare->choice.stage != KMR_SPARE_NONE && is_unfit(pair)) {
        reason = "the spare's node lacks the guest's network or storage";
    }
    kmr_text_set(spare->reason, KMR_REASON_MAX, reason ? reason : "");
}

/* ---- Reconciliation ---- */

/* Returns why the VM must have no spare at all, or NULL. */
static const char *why_forbidden(const struct kmr_pair *pair)
{
    if (pair->nonpromotable || pair->shutting_down) {
        return "the guest needs no further standby";
    }
    /* The guest's devices may change now, and the spare would miss that. */
    if (pair->suspended_until_ms != 0) {
        return "protection is suspended";
    }
    /* The feed may have copied the damage, and no log has those blocks. */
    return pair->disks.damage == KMR_DAMAGE_WRITTEN ? pair->disks.problem
                                                    : NULL;
}

/* Returns why the present spare is not wanted, or NULL. */
static const char *why_unwanted(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_spare_choice *choice = &pair->spare.choice;
    const struct kmr_peer *peer = kmr_pair_peer(pair, choice->node);

    if (why_forbidden(pair)) {
        return why_forbidden(pair);
    }
    /* It has the primary's blocks, which the standby's log would not repair. */
    if (pair->demand.mismatched) {
        return "the replicas differ";
    }
    if (pair->phase != KMR_PHASE_PROTECTED) {
        return choice->stage == KMR_SPARE_INVITED
                   ? "the VM needs a standby first"
                   : NULL;
    }
    if (kmr_move_replaces(pair, choice->node, choice->id) ||
        (peer && kmr_move_rules_out(pair, peer))) {
        return "the spare is replaced";
    }
    if (!kmr_move_is_pending(pair) &&
        (choice->stage == KMR_SPARE_SWITCHING ||
         (!pair->spare.permanent &&
          step->event->now_ms >= pair->move.linger_ms))) {
        return "the spare is no longer needed";
    }
    return choice->stage < KMR_SPARE_FOLLOWING ? why_unsupported(pair) : NULL;
}

/* Finds the spare in the nodes' reports, and dismisses any other one. */
static void match_reports(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare_choice *choice = &pair->spare.choice;

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (is_chosen(pair, peer->instance)) {
            kmr_text_set(choice->node, KMR_NODE_MAX, peer->node);
            if (choice->stage == KMR_SPARE_INVITED) {
                choice->stage = KMR_SPARE_COPYING;
            }
        } else if (peer->is_spare &&
                   !kmr_text_equal(peer->instance, pair->peer) &&
                   step->event->now_ms >= pair->spare.dismiss_ms) {
            send_dismiss(step, peer->instance,
                         "the primary does not know this spare");
        }
    }
}

/* A kemarid that only restarts leaves its spare running. */
static const char *why_gone(const struct kmr_pair *pair)
{
    const struct kmr_spare_choice *choice = &pair->spare.choice;
    const struct kmr_peer *peer = kmr_pair_peer(pair, choice->node);

    if (peer && !peer->up && pair->quorate) {
        return "its node has left the cluster";
    }
    return peer && peer->reported && choice->stage != KMR_SPARE_INVITED &&
                   !is_chosen(pair, peer->instance)
               ? "its QEMU has exited"
               : NULL;
}

static const char *why_failed(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;
    bool explained =
        is_chosen(pair, spare->feed.id) && spare->feed.reason[0] != '\0';

    if (is_chosen(pair, spare->feed.id) &&
        spare->feed.state == KMR_FEED_REFUSED) {
        return spare->feed.reason;
    }
    if (pair->phase != KMR_PHASE_PROTECTED) {
        spare->alive_ms = step->event->now_ms; /* There is no feed now. */
    } else if (kmr_step_has_reached(step,
                                    spare->alive_ms +
                                        pair->timeouts.standby_ready_ms)) {
        return is_unfit(pair) ? "its node lacks the guest's network or storage"
               : explained    ? spare->feed.reason
                              : "it makes no progress";
    }
    return why_gone(pair);
}

/* Follows a spare that has become the owner's candidate, to either end. */
static void reconcile_joining(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;

    if (pair->phase == KMR_PHASE_INVITING && why_gone(pair)) {
        kmr_owner_lost_candidate(step, why_gone(pair));
    }
    if (pair->phase == KMR_PHASE_PROTECTED) {
        spare->failures = 0;
        spare->failed_node[0] = '\0';
        forget(pair);
    } else if (pair->phase == KMR_PHASE_HOLDING ||
               !is_chosen(pair, pair->peer)) {
        spare->failures += FAILURES_MAX - 1;
        fail(step, pair->reason);
        /* The node that was left has the guest's memory and disks. */
        if (step->event->now_ms < pair->move.linger_ms) {
            kmr_text_set(pair->standby_to, KMR_NODE_MAX,
                         pair->move.request.from);
        }
    }
}

/* Connects the feed, and keeps its pace and its share of the bandwidth. */
static void reconcile_feed(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;
    const struct kmr_peer *peer = kmr_owner_spare_peer(pair);
    bool hurried = kmr_move_is_pending(pair);
    bool settled = is_chosen(pair, spare->feed.id) &&
                   kmr_feed_is_open(&spare->feed) && hurried == spare->hurried;
    uint32_t pause_ms = !settled ? KMR_BACKOFF_MIN_MS
                        : hurried || spare->choice.stage == KMR_SPARE_COPYING
                            ? KMR_PROGRESS_MS
                            : KMR_BACKOFF_MAX_MS;

    if (!peer || !peer->listens || spare->choice.stage >= KMR_SPARE_SWITCHING ||
        !kmr_step_has_reached(step, spare->command_ms + pause_ms)) {
        return;
    }
    if (!settled) {
        spare->tries = 0;
        spare->counts_tries = false;
    }
    spare->hurried = hurried;
    spare->command_ms = step->event->now_ms;
    kmr_step_command(step, KMR_COMMAND_FEED, 0);
}

static void invite(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;
    const struct kmr_peer *peer =
        kmr_placement_best_for_spare(step, kmr_move_lacks);
    struct kmr_effect *effect;

    if (!peer) {
        return;
    }
    spare->wants_node = false;
    spare->alive_ms = step->event->now_ms;
    spare->choice.stage = KMR_SPARE_INVITED;
    kmr_text_set(spare->choice.id, KMR_UUID_MAX, step->event->fresh);
    kmr_text_set(spare->choice.node, KMR_NODE_MAX, peer->node);
    effect = kmr_owner_send_invitation(step, peer, spare->choice.id);
    effect->spare = true;
}

static void reconcile_protected(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;
    bool moves = kmr_move_is_pending(pair);

    if (spare->choice.stage != KMR_SPARE_FOLLOWING) {
        spare->behind_ms = step->event->now_ms;
    }
    /*
     * The backoff outlasts the pauses between the attempts of one move, and a
     * spare that fails soon after its first round, which reads all disks.
     */
    if (!moves && step->event->now_ms >= pair->move.linger_ms &&
        step->event->now_ms >= pair->move.rest_ms &&
        (!spare->permanent ||
         step->event->now_ms >= spare->behind_ms + KMR_SPARE_BACKOFF_MAX_MS)) {
        spare->failures = 0;
    }
    find_obstacle(pair);
    spare->wants_node = spare->choice.stage == KMR_SPARE_NONE &&
                        (moves || spare->permanent) && pair->quorate &&
                        pair->synced && !pair->demoted &&
                        spare->obstacle != KMR_OBSTACLE_NO_NODE &&
                        spare->obstacle != KMR_OBSTACLE_UNSUPPORTED &&
                        kmr_step_has_reached(step, spare->retry_ms);
    if (spare->wants_node && step->event->type == KMR_EVENT_PLACE) {
        invite(step);
    }
    /* A command would delay the detection of a lost standby, or a handover. */
    if (pair->command == KMR_COMMAND_NONE && !pair->handover_wanted &&
        !pair->demoted && !kmr_owner_standby_unreachable(pair)) {
        reconcile_feed(step);
    }
}

/* The log costs memory and time, but a new standby comes first. */
static void drop_unused_log(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_feed *feed = &pair->spare.feed;

    if (feed->id[0] != '\0' && !is_chosen(pair, feed->id) &&
        !kmr_text_equal(feed->id, pair->peer) &&
        pair->command == KMR_COMMAND_NONE &&
        (pair->phase == KMR_PHASE_PROTECTED ||
         (pair->phase == KMR_PHASE_DEGRADED &&
          pair->suspended_until_ms != 0))) {
        *feed = (struct kmr_feed){ 0 }; /* The next query shows a failure. */
        kmr_step_command(step, KMR_COMMAND_END_FEED, 0);
    }
}

void kmr_owner_spare_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_spare *spare = &pair->spare;
    const char *reason;

    kmr_move_update(step);
    match_reports(step);
    if (spare->choice.stage == KMR_SPARE_JOINING ||
        is_chosen(pair, pair->peer)) {
        spare->choice.stage = KMR_SPARE_JOINING;
        reconcile_joining(step);
    } else if (spare->choice.stage != KMR_SPARE_NONE) {
        if ((reason = why_unwanted(step))) {
            dismiss(step, reason);
        } else if ((reason = why_failed(step))) {
            fail(step, reason);
        }
    }
    if ((spare->choice.stage == KMR_SPARE_JOINING
             ? pair->phase == KMR_PHASE_INVITING
             : spare->choice.stage == KMR_SPARE_SWITCHING &&
                   !spare->prepared) &&
        kmr_step_has_reached(step, spare->join_ms)) {
        kmr_owner_send_join(step);
    }
    drop_unused_log(step);
    spare->obstacle = KMR_OBSTACLE_NONE;
    spare->reason[0] = '\0';
    if (pair->phase == KMR_PHASE_PROTECTED && !why_forbidden(pair)) {
        reconcile_protected(step);
    }
}

struct kmr_spare_status kmr_owner_spare_status(const struct kmr_pair *pair)
{
    const struct kmr_spare *spare = &pair->spare;
    const struct kmr_feed *feed = &spare->feed;
    struct kmr_spare_status status = { .is_local = spare->is_local };

    if (pair->phase == KMR_PHASE_SPARE && spare->listens) {
        kmr_text_set(status.source, KMR_UUID_MAX, pair->peer);
    }
    if (!kmr_phase_is_owner(pair->phase)) {
        return status;
    }
    status.choice = spare->choice;
    status.permanent = spare->permanent && !pair->nonpromotable;
    status.obstacle = (uint8_t)spare->obstacle;
    status.failures = spare->failures;
    status.gap_ms = kmr_placement_full_copy_ms(pair);
    kmr_text_set(status.reason, KMR_REASON_MAX, spare->reason);
    if (!is_chosen(pair, feed->id)) {
        return status;
    }
    status.connected =
        feed->state == KMR_FEED_COPYING || feed->state == KMR_FEED_FOLLOWING;
    status.lag_ms = feed->lag_ms;
    if (spare->choice.stage >= KMR_SPARE_FOLLOWING) {
        status.percent = 100;
        status.gap_ms = feed->round_ms;
    } else if (feed->pending < feed->total) {
        status.percent =
            (uint8_t)((feed->total - feed->pending) / (feed->total / 100 + 1));
    }
    return status;
}
