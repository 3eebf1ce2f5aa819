/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The evacuation policy. kemari-mced's reports set the node's color, and mark
 * guests that must leave. kmr_health_evaluate() then moves each of them to its
 * standby, if that node is healthier and the rate limits allow it.
 *
 * A report carries a verdict, the action that the hardware monitor kemari-mced
 * recommends (health_verdict.h). A handover moves the guest with its present
 * state. A takeover resumes the standby's last checkpoint instead, for a guest
 * whose memory is damaged. daemon/host_health.c carries out the decisions.
 */
#include "core/health.h"

#include <string.h>

#include "core/text.h"

/*
 * A higher rank is worse. This one is worse than red: the guest's memory is
 * damaged, not just at risk.
 */
#define RANK_DAMAGED ((unsigned)KMR_COLOR_COUNT)

#define X(name, text) text,
KMR_TEXT_OF(kmr_stay_text, kmr_stay, KMR_STAY_REASONS(X))
KMR_TEXT_OF(kmr_health_action_text, kmr_health_action, KMR_HEALTH_ACTIONS(X))
#undef X

void kmr_health_init(struct kmr_health *health, const char *node)
{
    memset(health, 0, sizeof(*health));
    kmr_text_set(health->node, sizeof(health->node), node);
    health->limits = kmr_move_limits_default();
}

struct kmr_health_vm *kmr_health_vm(struct kmr_health *health, const char *vm)
{
    struct kmr_health_vm *spare = NULL;

    for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX; i++) {
        struct kmr_health_vm *entry = &health->vms[i];

        if (kmr_text_equal(entry->vm, vm)) {
            return entry;
        }
        if (!spare && entry->vm[0] == '\0') {
            spare = entry;
        }
    }
    if (spare) {
        kmr_text_set(spare->vm, sizeof(spare->vm), vm);
    }
    return spare;
}

/* ---- Reports from kemari-mced ---- */

/* Sets the node's color. Green also cancels all requests to move guests. */
static void set_color(struct kmr_health *health, enum kmr_color color,
                      enum kmr_verdict verdict, const char *reason)
{
    health->pending_color = KMR_COLOR_NONE;
    /* Keep the reason of the worst verdict, not of the latest. */
    if (color != health->color || verdict >= health->verdict) {
        kmr_text_set(health->reason, sizeof(health->reason), reason);
        health->verdict = verdict;
    }
    health->color = color;
    if (color == KMR_COLOR_GREEN) {
        health->evacuate = false;
        for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX; i++) {
            health->vms[i].move = health->vms[i].takeover = false;
        }
        if (health->no_sources) {
            /* Without error sources, green is unproven. */
            health->color = KMR_COLOR_NONE;
        }
    }
}

/*
 * Returns false if `color` is an improvement that must wait for the hold-down
 * time, and then stores it in `pending_color`.
 */
static bool accept_color(struct kmr_health *health, enum kmr_color color)
{
    health->pending_color = KMR_COLOR_NONE;
    if (health->hold_down_ms != 0 &&
        kmr_color_rank(color) < kmr_color_rank(health->color)) {
        health->pending_color = color;
    }
    return health->pending_color == KMR_COLOR_NONE;
}

void kmr_health_hello(struct kmr_health *health, enum kmr_color color,
                      const char *reason, bool new_run, uint64_t now_ms)
{
    if (new_run) {
        health->last_id = 0;
    }
    /*
     * A restarted kemari-mced has lost its error counters. So on a yellow or
     * red node, a better color is believed only after a hold-down time.
     */
    if (new_run && health->seen && health->color != KMR_COLOR_GREEN &&
        health->color != KMR_COLOR_NONE) {
        health->hold_down_ms = now_ms + KMR_HEALTH_HOLD_DOWN_MS;
    }
    health->connected = true;
    health->no_sources = color == KMR_COLOR_NONE;
    if (color == KMR_COLOR_NONE) {
        /* kemari-mced has no error source, which is not the same as green. */
        health->pending_color = KMR_COLOR_NONE;
        if (!health->seen || health->color == KMR_COLOR_GREEN) {
            set_color(health, color, KMR_VERDICT_NOTE,
                      "kemari-mced has no sources of hardware error reports");
        }
    } else if (!health->seen || health->color == KMR_COLOR_NONE) {
        /* The first known color applies at once. */
        set_color(health, color, KMR_VERDICT_NOTE,
                  reason[0] ? reason : "initial report of kemari-mced");
    } else if (accept_color(health, color) && color != health->color) {
        set_color(health, color, KMR_VERDICT_NOTE,
                  reason[0] ? reason : "reported by kemari-mced");
    }
    health->seen = true;
}

void kmr_health_disconnected(struct kmr_health *health)
{
    health->connected = false;
    /* The hold-down time continues, because kemari-mced may reconnect. */
    health->pending_color = KMR_COLOR_NONE;
}

void kmr_health_request_move(struct kmr_health *health, const char *vm,
                             enum kmr_verdict verdict, const char *reason)
{
    struct kmr_health_vm *entry = kmr_health_vm(health, vm);

    if (!entry ||
        (verdict != KMR_VERDICT_MOVE_PAIR && verdict != KMR_VERDICT_TAKEOVER)) {
        return;
    }
    entry->move = true;
    entry->takeover |= verdict == KMR_VERDICT_TAKEOVER;
    entry->failures = 0;
    entry->retry_ms = 0;
    entry->stay = KMR_STAY_NONE; /* Report again why the guest stays. */
    kmr_text_set(entry->reason, sizeof(entry->reason), reason);
}

void kmr_health_memory_failed(struct kmr_health *health, const char *vm,
                              enum kmr_verdict verdict, const char *reason)
{
    struct kmr_health_vm *entry = kmr_health_vm(health, vm);

    if (entry && verdict != KMR_VERDICT_NOTE) {
        entry->memory_failed = true;
        kmr_health_request_move(health, vm, verdict, reason);
    }
}

bool kmr_health_report(struct kmr_health *health,
                       const struct kmr_health_report *report)
{
    enum kmr_verdict verdict = report->verdict;

    if (report->id != 0 && report->id <= health->last_id) {
        return false;
    }
    if (report->id != 0) {
        health->last_id = report->id;
    }
    health->seen = true;
    if (accept_color(health, report->color)) {
        set_color(health, report->color, verdict, report->reason);
    }
    /* Move all guests, or only those that the report names. */
    if (verdict == KMR_VERDICT_MOVE_NODE ||
        (verdict == KMR_VERDICT_MOVE_PAIR && report->node)) {
        health->evacuate = true;
    } else {
        for (unsigned i = 0; i < report->vm_count; i++) {
            kmr_health_request_move(health, report->vms[i], verdict,
                                    report->reason);
        }
    }
    return true;
}

enum kmr_verdict kmr_health_memory_verdict(bool guest, const char *action)
{
    if (guest) {
        /* With "ignore", the error has not reached the guest. */
        return kmr_text_equal(action, "ignore") ? KMR_VERDICT_NOTE
                                                : KMR_VERDICT_TAKEOVER;
    }
    /*
     * The error is in QEMU's own memory. With "ignore", QEMU runs until it
     * touches the page. With "fatal" it is about to exit, which its standby
     * will notice.
     */
    return KMR_VERDICT_MOVE_PAIR;
}

/* ---- Moves ---- */

void kmr_health_moving(struct kmr_health *health, const char *vm,
                       const char *from, uint64_t now_ms)
{
    struct kmr_health_vm *entry = kmr_health_vm(health, vm);

    if (entry) {
        kmr_text_set(entry->moving_from, sizeof(entry->moving_from), from);
        entry->moving_ms = now_ms;
        entry->changed = true;
    }
}

/* Counts the moves of the last hour, and forgets older ones. */
static unsigned count_recent_moves(struct kmr_health_vm *entry, uint64_t now_ms)
{
    unsigned count = 0;

    for (unsigned i = 0; i < KMR_MOVES_KEPT; i++) {
        if (now_ms >= entry->moved_ms[i] + KMR_HEALTH_WINDOW_MS) {
            entry->moved_ms[i] = 0;
        }
        count += entry->moved_ms[i] != 0;
    }
    return count;
}

/* Counts an announced move once the owner has changed, or lets it expire. */
static void track_move(struct kmr_health_vm *entry,
                       const struct kmr_health_pair *pair, uint64_t now_ms)
{
    if (entry->moving_from[0] == '\0') {
        return;
    }
    if (pair->owner[0] != '\0' &&
        !kmr_text_equal(pair->owner, entry->moving_from)) {
        entry->changed = true;
        entry->moved_ms[entry->moved++ % KMR_MOVES_KEPT] = now_ms;
        kmr_text_set(entry->came_from, sizeof(entry->came_from),
                     entry->moving_from);
        entry->moving_from[0] = '\0';
    } else if (now_ms >= entry->moving_ms + KMR_HEALTH_MOVING_MS) {
        entry->changed = true;
        entry->moving_from[0] = '\0';
    }
}

static struct kmr_health_decision *add_decision(struct kmr_health_out *out,
                                                enum kmr_health_action action,
                                                const char *vm,
                                                const char *reason)
{
    struct kmr_health_decision *decision = &out->list[out->count++];

    memset(decision, 0, sizeof(*decision));
    decision->action = action;
    kmr_text_set(decision->vm, sizeof(decision->vm), vm);
    kmr_text_set(decision->reason, sizeof(decision->reason), reason);
    return decision;
}

/* Reports why a guest stays, unless that reason was the last one reported. */
static void report_stay(struct kmr_health_vm *entry,
                        const struct kmr_health_pair *pair, enum kmr_stay stay,
                        struct kmr_health_out *out)
{
    struct kmr_health_decision *decision;

    if (entry->stay == stay) {
        return;
    }
    entry->stay = stay;
    decision = add_decision(out, KMR_HEALTH_ACTION_STAY, entry->vm,
                            kmr_stay_text(stay));
    decision->stay = stay;
    if (stay == KMR_STAY_NOT_BETTER || stay == KMR_STAY_CAME_FROM) {
        kmr_text_add(decision->reason, sizeof(decision->reason), " (");
        kmr_text_add(decision->reason, sizeof(decision->reason), pair->standby);
        kmr_text_add(decision->reason, sizeof(decision->reason), " is ");
        kmr_text_add(decision->reason, sizeof(decision->reason),
                     kmr_color_text(pair->standby_color));
        kmr_text_add(decision->reason, sizeof(decision->reason), ")");
    }
}

/* Checks whether a move that we started has completed or timed out. */
static void check_move_result(struct kmr_health_vm *entry,
                              const struct kmr_health_pair *pair,
                              uint64_t now_ms, struct kmr_health_out *out)
{
    uint64_t ms = KMR_HEALTH_RETRY_MIN_MS;
    bool takeover = entry->command == KMR_VERDICT_TAKEOVER;

    /* `command` is the move in progress, and NOTE stands for none. */
    if (entry->command == KMR_VERDICT_NOTE) {
        return;
    }
    if (!pair->owns) {
        entry->command = KMR_VERDICT_NOTE;
        entry->failures = 0;
        if (pair->owner[0] != '\0') {
            add_decision(out, KMR_HEALTH_ACTION_MOVED, entry->vm, pair->owner);
        }
        return;
    }
    if (pair->busy) {
        entry->issued_ms = now_ms; /* The timeout begins after the handover. */
        return;
    }
    if (now_ms < entry->issued_ms + (takeover ? KMR_HEALTH_TAKEOVER_MS
                                              : KMR_HEALTH_HANDOVER_MS)) {
        return;
    }
    /* The move has timed out. Retry with a handover, after a backoff. */
    entry->command = KMR_VERDICT_NOTE;
    /* By now the last checkpoint has the damage, too. */
    entry->takeover = false;
    for (unsigned i = 0; i < entry->failures && ms < KMR_HEALTH_RETRY_MAX_MS;
         i++) {
        ms *= 2;
    }
    entry->failures++;
    entry->retry_ms =
        now_ms + (ms < KMR_HEALTH_RETRY_MAX_MS ? ms : KMR_HEALTH_RETRY_MAX_MS);
    entry->stay = KMR_STAY_NONE;
    report_stay(entry, pair, KMR_STAY_FAILED, out);
}

/* Ranks the risk to the guest on this node. 0 means that it need not move. */
static unsigned local_risk(const struct kmr_health *health,
                           const struct kmr_health_vm *entry)
{
    unsigned rank = kmr_color_rank(health->color);
    unsigned min_rank = kmr_color_rank(KMR_COLOR_YELLOW);

    if (entry->takeover) {
        return RANK_DAMAGED;
    }
    /* Yellow alone moves no guest: that takes red, or a request. */
    if (!entry->move && !health->evacuate && health->color != KMR_COLOR_RED) {
        return 0;
    }
    /* A request counts as at least yellow, so that a green node is better. */
    return rank > min_rank ? rank : min_rank;
}

/* Returns what keeps a guest from a necessary move, or KMR_STAY_NONE. */
static enum kmr_stay stay_reason(const struct kmr_health *health,
                                 struct kmr_health_vm *entry,
                                 const struct kmr_health_pair *pair,
                                 unsigned in_progress, uint64_t now_ms)
{
    unsigned rank = local_risk(health, entry);

    if (rank == 0) {
        return KMR_STAY_NONE;
    }
    if (pair->nonpromotable) {
        return KMR_STAY_NONPROMOTABLE;
    }
    if (!pair->ready || pair->standby[0] == '\0') {
        return KMR_STAY_UNPROTECTED;
    }
    if (pair->sick) {
        return KMR_STAY_SICK;
    }
    /*
     * A takeover rescues a guest whose memory is damaged. So it is exempt from
     * these checks, from the one against moving back, and from the queue.
     */
    if (pair->no_network && !entry->takeover) {
        return KMR_STAY_NETWORK;
    }
    if (pair->mismatched && !entry->takeover) {
        return KMR_STAY_MISMATCH;
    }
    if (kmr_color_rank(pair->standby_color) >= rank) {
        return KMR_STAY_NOT_BETTER;
    }
    if (!entry->takeover && pair->standby_color != KMR_COLOR_GREEN &&
        /* The guest came from the standby's node within the last hour. */
        count_recent_moves(entry, now_ms) != 0 &&
        kmr_text_equal(entry->came_from, pair->standby)) {
        return KMR_STAY_CAME_FROM;
    }
    if (count_recent_moves(entry, now_ms) >= health->limits.moves_per_hour) {
        return KMR_STAY_RATE_LIMIT;
    }
    if (now_ms < entry->retry_ms) {
        return KMR_STAY_FAILED;
    }
    if (!entry->takeover && in_progress >= health->limits.parallel_moves) {
        return KMR_STAY_QUEUED;
    }
    return KMR_STAY_NONE;
}

static void start_move(struct kmr_health *health, struct kmr_health_vm *entry,
                       uint64_t now_ms, struct kmr_health_out *out)
{
    bool asked = entry->move || entry->takeover;

    entry->command =
        entry->takeover ? KMR_VERDICT_TAKEOVER : KMR_VERDICT_MOVE_PAIR;
    entry->issued_ms = now_ms;
    entry->stay = KMR_STAY_NONE;
    kmr_health_moving(health, entry->vm, health->node, now_ms);
    add_decision(out,
                 entry->takeover ? KMR_HEALTH_ACTION_TAKEOVER
                                 : KMR_HEALTH_ACTION_HANDOVER,
                 entry->vm, asked ? entry->reason : health->reason);
}

static unsigned count_handovers(const struct kmr_health *health)
{
    unsigned count = 0;

    for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX; i++) {
        count += health->vms[i].command == KMR_VERDICT_MOVE_PAIR;
    }
    return count;
}

/* Decides on a takeover for one VM or, if `takeovers` is false, a handover. */
static void evaluate_vm(struct kmr_health *health, struct kmr_health_vm *entry,
                        const struct kmr_health_pair *pair, bool takeovers,
                        uint64_t now_ms, struct kmr_health_out *out)
{
    enum kmr_stay stay;

    /* What a lost page requires depends on the role of its QEMU. */
    if (pair->adopting && (entry->memory_failed || entry->takeover)) {
        return;
    }
    if (entry->memory_failed && pair->follows) {
        add_decision(out, KMR_HEALTH_ACTION_DROP, entry->vm, entry->reason);
    }
    entry->memory_failed = false;
    /* Skip a guest that is not here, is moving, or needs the other action. */
    if (!pair->owns || pair->busy || entry->command != KMR_VERDICT_NOTE ||
        entry->takeover != takeovers) {
        return;
    }
    stay = stay_reason(health, entry, pair, count_handovers(health), now_ms);
    if (stay == KMR_STAY_NONE && local_risk(health, entry) != 0) {
        start_move(health, entry, now_ms, out);
        return;
    }
    if (entry->takeover) {
        /* The next checkpoint replicates the damage. Fall back to a
         * handover. */
        entry->takeover = false;
    }
    if (stay == KMR_STAY_NONE) {
        entry->stay = stay;
    } else {
        report_stay(entry, pair, stay, out);
    }
}

bool kmr_health_evaluate(struct kmr_health *health,
                         const struct kmr_health_pair *pairs, unsigned count,
                         uint64_t now_ms, struct kmr_health_out *out)
{
    out->count = 0;
    /* Apply a better color that has waited out the hold-down time. */
    if (health->hold_down_ms != 0 && now_ms >= health->hold_down_ms) {
        health->hold_down_ms = 0;
        if (health->pending_color != KMR_COLOR_NONE) {
            set_color(health, health->pending_color, KMR_VERDICT_NOTE,
                      "no new errors since kemari-mced was restarted");
        }
    }
    /*
     * Round 0 checks earlier moves, round 1 starts takeovers, and round 2
     * starts handovers. A pair adds at most one decision per round, so one free
     * slot is enough.
     */
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 0; i < count; i++) {
            struct kmr_health_vm *entry = kmr_health_vm(health, pairs[i].vm);

            if (!entry) {
                continue;
            }
            if (out->count == KMR_HEALTH_DECISIONS_MAX) {
                return true;
            }
            if (round == 0) {
                track_move(entry, &pairs[i], now_ms);
                check_move_result(entry, &pairs[i], now_ms, out);
                if (!pairs[i].owns && !pairs[i].adopting) {
                    entry->move = entry->takeover = false;
                    entry->stay = KMR_STAY_NONE;
                    entry->retry_ms = 0;
                }
            } else {
                evaluate_vm(health, entry, &pairs[i], round == 1, now_ms, out);
            }
        }
    }
    return false;
}

static void earliest(uint64_t *ret_when, uint64_t when)
{
    if (when != 0 && (*ret_when == 0 || when < *ret_when)) {
        *ret_when = when;
    }
}

/*
 * Besides the end of the hold-down time, each VM may wait for one of: the
 * timeout of its move, the retry of a failed move, or the moment when an
 * earlier move no longer counts as recent.
 */
uint64_t kmr_health_deadline(const struct kmr_health *health)
{
    uint64_t when = health->hold_down_ms;

    for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX; i++) {
        const struct kmr_health_vm *entry = &health->vms[i];

        if (entry->command != KMR_VERDICT_NOTE) {
            earliest(&when,
                     entry->issued_ms + (entry->command == KMR_VERDICT_TAKEOVER
                                             ? KMR_HEALTH_TAKEOVER_MS
                                             : KMR_HEALTH_HANDOVER_MS));
        } else if (entry->stay == KMR_STAY_FAILED) {
            earliest(&when, entry->retry_ms);
        } else if (entry->stay == KMR_STAY_RATE_LIMIT ||
                   entry->stay == KMR_STAY_CAME_FROM) {
            for (unsigned j = 0; j < KMR_MOVES_KEPT; j++) {
                if (entry->moved_ms[j] != 0) {
                    earliest(&when, entry->moved_ms[j] + KMR_HEALTH_WINDOW_MS);
                }
            }
        }
    }
    return when;
}
