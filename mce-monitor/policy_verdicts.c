/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Issues the policy's verdicts, and applies their rate limits.
 *
 * A verdict tells kemarid what to do about a failing component, the source. By
 * rising severity: "note" only informs, "degrade" changes the node's color,
 * "move-pair" moves the guests that use the device to their standby nodes,
 * "move-node" moves all guests, and "takeover" resumes them there from their
 * last checkpoint, because memory may be damaged. policy.c chooses the verdict.
 */
#include "mce-monitor/policy_priv.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define MINUTE_US UINT64_C(60000000)

enum kmr_color kmr_policy_health(const struct kmr_policy *policy)
{
    /* `reds` and `yellows` count the sources of each color. */
    return policy->reds > 0      ? KMR_COLOR_RED
           : policy->yellows > 0 ? KMR_COLOR_YELLOW
                                 : KMR_COLOR_GREEN;
}

void kmr_policy_schedule(struct kmr_policy *policy, uint64_t at_us)
{
    if (policy->deadline_us == 0 || at_us < policy->deadline_us) {
        policy->deadline_us = at_us;
    }
}

void kmr_policy_emit(struct kmr_policy_context *step, enum kmr_verdict action,
                     const struct kmr_policy_source *source, const char *format,
                     ...)
{
    struct kmr_hw_verdict *verdict = &step->verdicts[step->count];
    va_list args;

    step->count++;
    memset(verdict, 0, sizeof(*verdict));
    verdict->action = action;
    verdict->health = kmr_policy_health(step->policy);
    verdict->record_us = step->record ? step->record->time_us : 0;
    if (source && source->kind == KMR_HW_K_DISK) {
        snprintf(verdict->scope, sizeof(verdict->scope), "block:%s",
                 source->name);
    } else if (source && source->kind == KMR_HW_K_LINK) {
        snprintf(verdict->scope, sizeof(verdict->scope), "link:%s",
                 source->name);
    } else {
        snprintf(verdict->scope, sizeof(verdict->scope), "node");
    }
    va_start(args, format);
    vsnprintf(verdict->reason, sizeof(verdict->reason), format, args);
    va_end(args);
}

/* ---- escalation ---- */

/*
 * Pair moves and node moves have separate rate limits. Otherwise an unused disk
 * or NIC could keep the guests on a node whose memory is failing.
 */
static struct kmr_policy_moves *moves_of(struct kmr_policy *policy,
                                         enum kmr_verdict action)
{
    return action >= KMR_VERDICT_MOVE_NODE ? &policy->node_moves
                                           : &policy->pair_moves;
}

uint64_t kmr_policy_next_move(struct kmr_policy *policy,
                              enum kmr_verdict action)
{
    const struct kmr_rate *rate = &policy->limits.moves;
    const struct kmr_policy_moves *moves = moves_of(policy, action);
    /* With N moves per period, the Nth most recent must be a period old. */
    uint64_t oldest =
        moves->at_us[(moves->next + KMR_HEALTH_MOVES_MAX - rate->count) %
                     KMR_HEALTH_MOVES_MAX];

    return oldest == 0 || policy->now_us >= oldest + rate->period_us
               ? 0
               : oldest + rate->period_us;
}

/*
 * Returns true if a verdict to evacuate the whole node is in force, for a
 * component or a memory page. `issued` is its worst verdict since it was green.
 */
static bool is_evacuating(const struct kmr_policy *policy)
{
    for (unsigned i = 0; i < KMR_POLICY_SOURCES && policy->reds > 0; i++) {
        if (policy->sources[i].used &&
            policy->sources[i].issued >= KMR_VERDICT_MOVE_NODE) {
            return true;
        }
    }
    for (unsigned i = 0; i < KMR_POLICY_PAGES && policy->reds > 0; i++) {
        if (policy->pages[i].used &&
            policy->pages[i].issued >= KMR_VERDICT_MOVE_NODE) {
            return true;
        }
    }
    return false;
}

/* All guests leave a red node, so a fault of one disk or NIC is only yellow. */
static enum kmr_color color_of(enum kmr_verdict action)
{
    return action >= KMR_VERDICT_MOVE_NODE ? KMR_COLOR_RED : KMR_COLOR_YELLOW;
}

/*
 * The first case that applies decides:
 * 1. A verdict that is already in force is dropped.
 * 2. "degrade" moves no guest, and is issued at once.
 * 3. A move during an evacuation becomes a note.
 * 4. A move beyond the rate limit is postponed, and "degrade" is issued.
 * 5. Any other move, and every takeover, is issued and counts for the limit.
 *
 * In `source->postponed`, KMR_VERDICT_NOTE means that nothing is postponed.
 */
void kmr_policy_escalate(struct kmr_policy_context *step,
                         struct kmr_policy_source *source,
                         enum kmr_verdict action, const char *why)
{
    struct kmr_policy *policy = step->policy;
    struct kmr_policy_moves *moves = moves_of(policy, action);
    const char *kind = kmr_hw_kind_text(source->kind);
    char name[KMR_HW_NAME_MAX + 32];
    uint64_t allowed_us;

    /* The source may turn green after `recover_ms` without an error. */
    kmr_policy_schedule(policy,
                        policy->now_us + policy->limits.recover_ms * MS_US);
    if (action <= source->issued && source->health > KMR_COLOR_GREEN) {
        return; /* This verdict has been issued already. */
    }
    snprintf(name, sizeof(name), "%s%s%s", kind, source->name[0] ? " " : "",
             source->name);
    if (action == KMR_VERDICT_DEGRADE) {
        source->issued = action;
        kmr_policy_set_health(policy, source, color_of(action));
        kmr_policy_emit(step, action, source, "%s: %s", name, why);
        return;
    }
    if (action != KMR_VERDICT_TAKEOVER && is_evacuating(policy)) {
        source->issued = action;
        source->postponed = KMR_VERDICT_NOTE;
        kmr_policy_set_health(policy, source, color_of(action));
        kmr_policy_emit(step, KMR_VERDICT_NOTE, source,
                        "%s: %s; the node is already being evacuated", name,
                        why);
        return;
    }
    allowed_us = kmr_policy_next_move(policy, action);
    if (action != KMR_VERDICT_TAKEOVER && allowed_us != 0) {
        /* The node stays yellow, or Pacemaker would make the postponed move. */
        kmr_policy_schedule(policy, allowed_us);
        if (source->postponed == KMR_VERDICT_NOTE) {
            source->postponed = action;
            policy->postponed_moves++;
            kmr_policy_set_health(policy, source, KMR_COLOR_YELLOW);
            kmr_policy_emit(step, KMR_VERDICT_DEGRADE, source,
                            "%s: %s; %s postponed for %llu s: too many moves",
                            name, why, kmr_verdict_text(action),
                            (unsigned long long)((allowed_us - policy->now_us) /
                                                 1000000));
        }
        return;
    }
    moves->at_us[moves->next] = policy->now_us;
    moves->next = (moves->next + 1) % KMR_HEALTH_MOVES_MAX;
    source->issued = action;
    source->postponed = KMR_VERDICT_NOTE;
    kmr_policy_set_health(policy, source, color_of(action));
    kmr_policy_emit(step, action, source, "%s: %s", name, why);
}

void kmr_policy_note(struct kmr_policy_context *step,
                     const struct kmr_policy_source *source, const char *why)
{
    struct kmr_policy *policy = step->policy;

    /* Allow KMR_POLICY_NOTES notes in the minute that began at `notes_us`. */
    if (policy->now_us >= policy->notes_us + MINUTE_US) {
        policy->notes_us = policy->now_us;
        policy->notes = 0;
    }
    if (policy->notes++ >= KMR_POLICY_NOTES) {
        policy->suppressed_notes++;
        return;
    }
    kmr_policy_emit(step, KMR_VERDICT_NOTE, source, "%s%s%s: %s",
                    kmr_hw_kind_text(source->kind), source->name[0] ? " " : "",
                    source->name, why);
}
