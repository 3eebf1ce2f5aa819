/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides which guests leave this node when its hardware fails. */
#include "core/health.h"

#include <string.h>

#include "core/text.h"

/* Worse than red: the guest's memory here is damaged, not just in danger. */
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

/* ---- what kemari-mced says ---- */

static void set_colour(struct kmr_health *health, enum kmr_color colour,
                       enum kmr_verdict verdict, const char *reason)
{
    health->pending_color = KMR_COLOR_NONE;
    /* Keep the reason of the worst verdict, not of the latest. */
    if (colour != health->color || verdict >= health->verdict) {
        kmr_text_set(health->reason, sizeof(health->reason), reason);
        health->verdict = verdict;
    }
    health->color = colour;
    if (colour == KMR_COLOR_GREEN) {
        health->evacuate = false;
        for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX; i++) {
            health->vms[i].move = health->vms[i].takeover = false;
        }
        if (health->no_sources) {
            /* no sources: green is not proven */
            health->color = KMR_COLOR_NONE;
        }
    }
}

/* False: kemari-mced was restarted too recently to report a better colour. */
static bool believed(struct kmr_health *health, enum kmr_color colour)
{
    health->pending_color = KMR_COLOR_NONE;
    if (health->hold_down_ms != 0 &&
        kmr_color_rank(colour) < kmr_color_rank(health->color)) {
        health->pending_color = colour;
    }
    return health->pending_color == KMR_COLOR_NONE;
}

void kmr_health_hello(struct kmr_health *health, enum kmr_color colour,
                      const char *why, bool new_run, uint64_t now_ms)
{
    if (new_run) {
        health->last_id = 0;
    }
    if (new_run && health->seen && health->color != KMR_COLOR_GREEN &&
        health->color != KMR_COLOR_NONE) {
        health->hold_down_ms = now_ms + KMR_HEALTH_HOLD_DOWN_MS;
    }
    health->connected = true;
    health->no_sources = colour == KMR_COLOR_NONE;
    if (colour == KMR_COLOR_NONE) {
        /* it has no source that could tell: not a green */
        health->pending_color = KMR_COLOR_NONE;
        if (!health->seen || health->color == KMR_COLOR_GREEN) {
            set_colour(health, colour, KMR_VERDICT_NOTE,
                       "kemari-mced has no sources");
        }
    } else if (!health->seen || health->color == KMR_COLOR_NONE) {
        set_colour(health, colour, KMR_VERDICT_NOTE,
                   why[0] ? why : "as kemari-mced found it");
    } else if (believed(health, colour) && colour != health->color) {
        set_colour(health, colour, KMR_VERDICT_NOTE,
                   why[0] ? why : "kemari-mced said so");
    }
    health->seen = true;
}

void kmr_health_disconnected(struct kmr_health *health)
{
    health->connected = false;
    health->pending_color =
        KMR_COLOR_NONE; /* not unsure_ms: it may come again */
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
    entry->stay = KMR_STAY_NONE; /* report again why the guest stays */
    kmr_text_set(entry->reason, sizeof(entry->reason), reason);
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
    if (believed(health, report->color)) {
        set_colour(health, report->color, verdict, report->reason);
    }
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
        /* "ignore": nothing of it reached the guest */
        return kmr_text_equal(action, "ignore") ? KMR_VERDICT_NOTE
                                                : KMR_VERDICT_TAKEOVER;
    }
    /* QEMU's own memory: "ignore" means that it goes on, until it touches it;
     * with "fatal" it is about to end, and its standby will notice. */
    return KMR_VERDICT_MOVE_PAIR;
}

/* ---- moves ---- */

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
static unsigned moves(struct kmr_health_vm *entry, uint64_t now_ms)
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

/* Has what was announced, by whomever, happened? */
static void note_moves(struct kmr_health_vm *entry,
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

static struct kmr_health_decision *decide(struct kmr_health_out *out,
                                          enum kmr_health_action act,
                                          const char *vm, const char *reason)
{
    struct kmr_health_decision *decision = &out->list[out->count++];

    memset(decision, 0, sizeof(*decision));
    decision->action = act;
    kmr_text_set(decision->vm, sizeof(decision->vm), vm);
    kmr_text_set(decision->reason, sizeof(decision->reason), reason);
    return decision;
}

static void stays(struct kmr_health_vm *entry,
                  const struct kmr_health_pair *pair, enum kmr_stay stay,
                  struct kmr_health_out *out)
{
    struct kmr_health_decision *decision;

    if (entry->stay == stay) {
        return; /* said already */
    }
    entry->stay = stay;
    decision =
        decide(out, KMR_HEALTH_ACTION_STAY, entry->vm, kmr_stay_text(stay));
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

/* An order of ours: has it been followed? */
static void settle(struct kmr_health_vm *entry,
                   const struct kmr_health_pair *pair, uint64_t now_ms,
                   struct kmr_health_out *out)
{
    uint64_t ms = KMR_HEALTH_RETRY_MIN_MS;
    bool takeover = entry->command == KMR_VERDICT_TAKEOVER;

    if (entry->command == KMR_VERDICT_NOTE) {
        return;
    }
    if (!pair->owns) {
        entry->command = KMR_VERDICT_NOTE;
        entry->failures = 0;
        if (pair->owner[0] != '\0') {
            decide(out, KMR_HEALTH_ACTION_MOVED, entry->vm, pair->owner);
        }
        return;
    }
    if (pair->busy) {
        entry->issued_ms = now_ms; /* the timeout begins after the handover */
        return;
    }
    if (now_ms < entry->issued_ms + (takeover ? KMR_HEALTH_TAKEOVER_MS
                                              : KMR_HEALTH_HANDOVER_MS)) {
        return;
    }
    entry->command = KMR_VERDICT_NOTE;
    entry->takeover = false; /* by now the last commit has the damage, too */
    for (unsigned i = 0; i < entry->failures && ms < KMR_HEALTH_RETRY_MAX_MS;
         i++) {
        ms *= 2;
    }
    entry->failures++;
    entry->retry_ms =
        now_ms + (ms < KMR_HEALTH_RETRY_MAX_MS ? ms : KMR_HEALTH_RETRY_MAX_MS);
    entry->stay = KMR_STAY_NONE;
    stays(entry, pair, KMR_STAY_FAILED, out);
}

/* How bad it is for this guest to be here; 0: it is well. */
static unsigned rank_here(const struct kmr_health *health,
                          const struct kmr_health_vm *entry)
{
    unsigned rank = kmr_color_rank(health->color);
    unsigned least = kmr_color_rank(KMR_COLOR_YELLOW);

    if (entry->takeover) {
        return RANK_DAMAGED;
    }
    if (!entry->move && !health->evacuate && health->color != KMR_COLOR_RED) {
        return 0;
    }
    return rank > least ? rank : least;
}

static enum kmr_stay why_stay(const struct kmr_health *health,
                              struct kmr_health_vm *entry,
                              const struct kmr_health_pair *pair,
                              unsigned under_way, uint64_t now_ms)
{
    unsigned rank = rank_here(health, entry);

    if (rank == 0) {
        return KMR_STAY_NONE;
    }
    if (pair->nonpromotable) {
        return KMR_STAY_NONPROMOTABLE;
    }
    if (!pair->ready || pair->standby[0] == '\0') {
        return KMR_STAY_UNPROTECTED;
    }
    if (pair->no_network && !entry->takeover) {
        return KMR_STAY_NETWORK;
    }
    if (kmr_color_rank(pair->standby_color) >= rank) {
        return KMR_STAY_NOT_BETTER;
    }
    if (!entry->takeover && pair->standby_color != KMR_COLOR_GREEN &&
        moves(entry, now_ms) != 0 && /* it came within the last hour */
        kmr_text_equal(entry->came_from, pair->standby)) {
        return KMR_STAY_CAME_FROM;
    }
    if (moves(entry, now_ms) >= health->limits.moves_per_hour) {
        return KMR_STAY_RATE_LIMIT;
    }
    if (now_ms < entry->retry_ms) {
        return KMR_STAY_FAILED;
    }
    if (!entry->takeover && under_way >= health->limits.parallel_moves) {
        return KMR_STAY_QUEUED;
    }
    return KMR_STAY_NONE;
}

static void order(struct kmr_health *health, struct kmr_health_vm *entry,
                  uint64_t now_ms, struct kmr_health_out *out)
{
    bool asked = entry->move || entry->takeover;

    entry->command =
        entry->takeover ? KMR_VERDICT_TAKEOVER : KMR_VERDICT_MOVE_PAIR;
    entry->issued_ms = now_ms;
    entry->stay = KMR_STAY_NONE;
    kmr_health_moving(health, entry->vm, health->node, now_ms);
    decide(out,
           entry->takeover ? KMR_HEALTH_ACTION_TAKEOVER
                           : KMR_HEALTH_ACTION_HANDOVER,
           entry->vm, asked ? entry->reason : health->reason);
}

static unsigned handovers(const struct kmr_health *health)
{
    unsigned count = 0;

    for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX; i++) {
        count += health->vms[i].command == KMR_VERDICT_MOVE_PAIR;
    }
    return count;
}

/* One pair: a takeover, or where `takeovers` is false, a handover. */
static void consider(struct kmr_health *health, struct kmr_health_vm *entry,
                     const struct kmr_health_pair *pair, bool takeovers,
                     uint64_t now_ms, struct kmr_health_out *out)
{
    enum kmr_stay stay;

    if (!pair->owns || pair->busy || entry->command != KMR_VERDICT_NOTE ||
        entry->takeover != takeovers) {
        return;
    }
    stay = why_stay(health, entry, pair, handovers(health), now_ms);
    if (stay == KMR_STAY_NONE && rank_here(health, entry) != 0) {
        order(health, entry, now_ms, out);
        return;
    }
    if (entry->takeover) {
        entry->takeover = false; /* too late after this: use a handover */
    }
    if (stay == KMR_STAY_NONE) {
        entry->stay = stay;
    } else {
        stays(entry, pair, stay, out);
    }
}

bool kmr_health_evaluate(struct kmr_health *health,
                         const struct kmr_health_pair *pairs, unsigned count,
                         uint64_t now_ms, struct kmr_health_out *out)
{
    out->count = 0;
    if (health->hold_down_ms != 0 && now_ms >= health->hold_down_ms) {
        health->hold_down_ms = 0;
        if (health->pending_color != KMR_COLOR_NONE) {
            set_colour(health, health->pending_color, KMR_VERDICT_NOTE,
                       "quiet since kemari-mced was restarted");
        }
    }
    /* A pair adds at most one decision per round: one free slot is enough. */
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
                note_moves(entry, &pairs[i], now_ms);
                settle(entry, &pairs[i], now_ms, out);
                if (!pairs[i].owns) {
                    entry->move = entry->takeover = false;
                    entry->stay = KMR_STAY_NONE;
                    entry->retry_ms = 0;
                }
            } else {
                consider(health, entry, &pairs[i], round == 1, now_ms, out);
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
