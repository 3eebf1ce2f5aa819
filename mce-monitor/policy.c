/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Turns decoded hardware errors into verdicts about this node. */
#include "mce-monitor/policy_priv.h"

#include <stdio.h>
#include <string.h>

#define EPSILON 1e-6

void kmr_policy_init(struct kmr_policy *policy,
                     const struct kmr_health_limits *limits)
{
    memset(policy, 0, sizeof(*policy));
    policy->limits = *limits;
}

void kmr_policy_set_limits(struct kmr_policy *policy,
                           const struct kmr_health_limits *limits)
{
    policy->limits = *limits;
    /* New thresholds can move the deadline. */
    policy->deadline_us = policy->now_us;
}

uint64_t kmr_policy_deadline(const struct kmr_policy *policy)
{
    return policy->deadline_us;
}

/* ---- findings ---- */

/*
 * Returns true if a bucket holds `errors` errors. The level is rounded up, so
 * that ten errors in a burst count as ten although the bucket leaks.
 */
static bool reached(double fill, uint32_t errors)
{
    return fill > errors - 1 + EPSILON;
}

/* Returns the number of errors at which a source turns yellow. */
static uint32_t yellow_from(const struct kmr_policy *policy,
                            const struct kmr_rate *rate)
{
    return (uint32_t)(((uint64_t)rate->count * policy->limits.degrade_percent +
                       99) /
                      100);
}

/* Returns the name of a finding's errors, for a message. */
static const char *error_noun(const struct kmr_policy_source *source,
                              const struct kmr_hw_finding *f)
{
    return source->kind == KMR_HW_K_DISK ? "failed requests"
           : source->kind == KMR_HW_K_PCI && source->uncorrected
               ? "non-fatal errors"
           : f->class == KMR_HW_CORRECTED ? "corrected errors"
           : f->class == KMR_HW_REFUSED   ? "refused requests"
           : f->class == KMR_HW_DEFERRED  ? "deferred errors"
                                          : "unknown records";
}

/* Reports the first error of a source. */
static void note_first(struct kmr_policy_context *step,
                       const struct kmr_policy_source *source,
                       const struct kmr_hw_finding *f)
{
    bool disk = source->kind == KMR_HW_K_DISK;
    char detail[96], why[KMR_POLICY_REASON];

    kmr_hw_detail(step->record, detail, sizeof(detail));
    snprintf(why, sizeof(why), "%s%s%s%s%s",
             disk ? "" : kmr_hw_class_text(f->class), disk ? "" : ": ", detail,
             f->why[0] ? ": " : "", f->why);
    kmr_policy_note(step, source, why);
}

/*
 * Adds a finding to a source's bucket. The verdict is "degrade" at the yellow
 * level, and `full` at the threshold.
 *
 * The CPU's own warning (`f->warned`) counts as the yellow level. A verdict
 * that is still in force is not repeated. Below the yellow level, only the
 * first error of a component (`is_new`) gets a note.
 */
static void count_errors(struct kmr_policy_context *step,
                         struct kmr_policy_source *source,
                         const struct kmr_hw_finding *f, enum kmr_verdict full,
                         bool is_new)
{
    struct kmr_policy *policy = step->policy;
    const struct kmr_rate *rate = kmr_policy_rate(policy, source);
    char detail[96], limit[48], why[KMR_POLICY_REASON];

    kmr_policy_fill(policy, source, f->count);
    if (source->postponed >= full) {
        return; /* The verdict is already waiting for the rate limit. */
    }
    if (reached(source->fill, rate->count)) {
        if (source->issued >= full && source->health > KMR_COLOR_GREEN) {
            return;
        }
    } else if (f->warned || reached(source->fill, yellow_from(policy, rate))) {
        if (source->health > KMR_COLOR_GREEN) {
            return;
        }
        full = KMR_VERDICT_DEGRADE; /* Issue this milder verdict instead. */
    } else if (is_new && source->kind != KMR_HW_K_PAGE) {
        note_first(step, source, f);
        return;
    } else {
        return;
    }
    kmr_hw_detail(step->record, detail, sizeof(detail));
    kmr_rate_text(rate, limit, sizeof(limit));
    snprintf(why, sizeof(why), "%.1f %s, threshold %s%s (%s)%s", source->fill,
             error_noun(source, f), limit,
             f->warned ? ", and the CPU flags the bank as failing" : "", detail,
             f->overflow ? "; further errors went unrecorded" : "");
    kmr_policy_escalate(step, source, full, why);
}

/* Issues a verdict for an error that is too severe to be merely counted. */
static void escalate_immediately(struct kmr_policy_context *step,
                                 struct kmr_policy_source *source,
                                 const struct kmr_hw_finding *f,
                                 enum kmr_verdict action)
{
    char detail[96], why[192];

    source->last_us = step->policy->now_us;
    source->errors += f->count;
    /* A full bucket keeps the source red until it has drained. */
    source->fill = kmr_policy_rate(step->policy, source)->count;
    source->fill_us = step->policy->now_us;
    kmr_hw_detail(step->record, detail, sizeof(detail));
    snprintf(why, sizeof(why), "%s: %s", kmr_hw_class_text(f->class), detail);
    kmr_policy_escalate(step, source, action, why);
}

/*
 * Returns true if a block error is a duplicate. A request-based driver reports
 * a failure for the request and again for its bio. A bio-based driver reports
 * only the bio.
 */
static bool is_duplicate_disk_error(const struct kmr_policy *policy,
                                    struct kmr_policy_source *source,
                                    enum kmr_hw_event event)
{
    if (event == KMR_HW_RQ) {
        source->rq_us = policy->now_us;
        return false;
    }
    return source->rq_us != 0 &&
           policy->now_us - source->rq_us <= policy->limits.debounce_ms * MS_US;
}

/*
 * Returns true if an uncorrected error closely follows one that was at least as
 * severe, and otherwise remembers it. Each CPU, the memory controller and the
 * page recovery all report the same error.
 */
static bool is_duplicate_uncorrected(struct kmr_policy *policy,
                                     const struct kmr_hw_finding *f)
{
    bool duplicate = policy->last_uncorrected_us != 0 &&
                     f->class <= policy->last_uncorrected &&
                     policy->now_us - policy->last_uncorrected_us <=
                         policy->limits.debounce_ms * MS_US;

    if (!duplicate) {
        policy->last_uncorrected = f->class;
        policy->last_uncorrected_us = policy->now_us;
    }
    return duplicate;
}

/*
 * Counts a carrier loss as a flap, or notes the carrier's return. A link that
 * stays down is handled by tick_source().
 */
static void apply_link_event(struct kmr_policy_context *step,
                             struct kmr_policy_source *source,
                             const struct kmr_hw_finding *f, bool is_new)
{
    struct kmr_policy *policy = step->policy;
    char why[128], limit[48];

    if (f->down == source->down) {
        return;
    }
    source->down = f->down;
    source->last_us = policy->now_us;
    if (!f->down) {
        /* A link that is already yellow gets no note for each short flap. */
        if (source->health == KMR_COLOR_GREEN ||
            policy->now_us - source->down_us >=
                policy->limits.link_down_ms * MS_US) {
            kmr_policy_note(step, source, "has its carrier again");
        }
        kmr_policy_schedule(policy, policy->now_us);
        return;
    }
    source->down_us = policy->now_us;
    kmr_policy_schedule(policy,
                        policy->now_us + policy->limits.link_down_ms * MS_US);
    kmr_policy_fill(policy, source, 1);
    kmr_rate_text(&policy->limits.flaps, limit, sizeof(limit));
    snprintf(why, sizeof(why), "lost its carrier %.1f times, threshold %s",
             source->fill, limit);
    source->was_green = source->health == KMR_COLOR_GREEN;
    if (reached(source->fill, policy->limits.flaps.count)) {
        source->was_green = false;
        kmr_policy_escalate(step, source, KMR_VERDICT_MOVE_PAIR, why);
    } else if (is_new || source->health == KMR_COLOR_GREEN) {
        kmr_policy_note(step, source, why);
    }
}

/*
 * Counts or escalates a finding, by the kind of its source and its severity.
 *
 * The most severe verdict for each source is:
 * - link or disk: move-pair, at the threshold;
 * - lost or unknown records: degrade;
 * - PCIe: degrade for corrected errors and refused requests; otherwise
 *   move-node, at the threshold or at once for a fatal error;
 * - memory or CPU: move-node, at the threshold for corrected and deferred
 *   errors, and at once for "action optional"; takeover for anything worse.
 */
static void apply_to_source(struct kmr_policy_context *step,
                            struct kmr_policy_source *source,
                            const struct kmr_hw_finding *f, bool is_new)
{
    struct kmr_policy *policy = step->policy;
    switch (source->kind) {
    case KMR_HW_K_LINK:
        apply_link_event(step, source, f, is_new);
        return;
    case KMR_HW_K_LOST: {
        char why[96];

        source->last_us = policy->now_us;
        source->errors += step->record->number[KMR_HW_RECORDS_AT];
        snprintf(why, sizeof(why),
                 "%llu records lost: errors may have been missed",
                 (unsigned long long)source->errors);
        kmr_policy_escalate(step, source, KMR_VERDICT_DEGRADE, why);
        return;
    }
    case KMR_HW_K_UNKNOWN:
        count_errors(step, source, f, KMR_VERDICT_DEGRADE, is_new);
        return;
    case KMR_HW_K_DISK:
        if (f->class == KMR_HW_INFO ||
            is_duplicate_disk_error(policy, source, step->record->event)) {
            policy->duplicates++;
            return;
        }
        if (f->class == KMR_HW_CORRECTED) {
            /*
             * No guest has lost a request. The color stays, because all nodes
             * see such errors when a storage array switches controllers.
             */
            source->last_us = policy->now_us;
            if (is_new) {
                note_first(step, source, f);
            }
            return;
        }
        count_errors(step, source, f, KMR_VERDICT_MOVE_PAIR, is_new);
        return;
    case KMR_HW_K_PCI:
        if (f->class == KMR_HW_FATAL) {
            escalate_immediately(step, source, f, KMR_VERDICT_MOVE_NODE);
        } else if (f->class <= KMR_HW_CORRECTED) {
            count_errors(step, source, f, KMR_VERDICT_DEGRADE, is_new);
        } else {
            count_errors(step, source, f, KMR_VERDICT_MOVE_NODE, is_new);
        }
        return;
    case KMR_HW_K_DIMM:
    case KMR_HW_K_PAGE:
    case KMR_HW_K_CHANNEL:
    case KMR_HW_K_BANK:
    case KMR_HW_K_MEMORY:
    case KMR_HW_KIND_COUNT:
        break;
    }
    /* The remaining sources are memory and CPUs. */
    switch (f->class) {
    case KMR_HW_INFO:
    case KMR_HW_UNKNOWN:
    case KMR_HW_REFUSED:
    case KMR_HW_CLASS_COUNT:
        return;
    case KMR_HW_CORRECTED:
        count_errors(step, source, f, KMR_VERDICT_MOVE_NODE, is_new);
        return;
    case KMR_HW_DEFERRED:
    case KMR_HW_OPTIONAL:
    case KMR_HW_REQUIRED:
    case KMR_HW_FATAL:
        break;
    }
    if (is_duplicate_uncorrected(policy, f)) {
        policy->duplicates++;
    } else if (f->class == KMR_HW_DEFERRED) {
        count_errors(step, source, f, KMR_VERDICT_MOVE_NODE, is_new);
    } else {
        escalate_immediately(step, source, f,
                             f->class == KMR_HW_OPTIONAL
                                 ? KMR_VERDICT_MOVE_NODE
                                 : KMR_VERDICT_TAKEOVER);
    }
}

/* Returns true if a finding belongs in the bucket for uncorrected errors. */
static bool uncorrected(const struct kmr_hw_finding *f)
{
    return f->class >= KMR_HW_DEFERRED && f->kind != KMR_HW_K_DISK;
}

/*
 * Applies a finding to its component, and a corrected error also to its page.
 */
static void apply_finding(struct kmr_policy_context *step,
                          const struct kmr_hw_finding *f)
{
    struct kmr_policy *policy = step->policy;
    struct kmr_policy_source *source =
        kmr_policy_find(policy, f->kind, uncorrected(f), f->key);
    bool is_new = !source;

    policy->seen[f->class]++;
    if (is_new && f->kind == KMR_HW_K_LINK && !f->down) {
        return; /* A link is tracked only once it has lost its carrier. */
    }
    if (is_new) {
        source = kmr_policy_add(policy, f->kind, uncorrected(f), f->key);
        kmr_hw_name(step->record, f, source->name, sizeof(source->name));
    }
    apply_to_source(step, source, f, is_new);
    if (f->has_page && f->class == KMR_HW_CORRECTED) {
        /* `false` selects the bucket for corrected errors. */
        source = kmr_policy_find(policy, KMR_HW_K_PAGE, false, f->page);
        if (!source) {
            source = kmr_policy_add(policy, KMR_HW_K_PAGE, false, f->page);
        }
        count_errors(step, source, f, KMR_VERDICT_MOVE_NODE, is_new);
    }
}

/* ---- time ---- */

/*
 * Handles a source's timeouts: link down, a postponed move, and recovery.
 *
 * `low` is half of the yellow level, in errors. `postponed` is KMR_VERDICT_NOTE
 * if no move is waiting for the rate limit.
 */
static void tick_source(struct kmr_policy_context *step,
                        struct kmr_policy_source *source)
{
    struct kmr_policy *policy = step->policy;
    const struct kmr_rate *rate = kmr_policy_rate(policy, source);
    uint64_t quiet_us = source->last_us + policy->limits.recover_ms * MS_US;
    double low = rate->count * (double)policy->limits.degrade_percent / 200;
    double left;

    /* 1. A link that stays down for link_down_ms makes its guests move. */
    if (source->down) {
        uint64_t down_us =
            source->down_us + policy->limits.link_down_ms * MS_US;

        if (policy->now_us < down_us) {
            kmr_policy_schedule(policy, down_us);
        } else if (source->postponed == KMR_VERDICT_NOTE) {
            kmr_policy_escalate(step, source, KMR_VERDICT_MOVE_PAIR, "is down");
        }
    }
    /*
     * 2. Once the rate limit allows it, issue the postponed move if the link is
     * still down or the bucket is still at the yellow level.
     */
    if (source->postponed > KMR_VERDICT_NOTE) {
        uint64_t allowed_us = kmr_policy_next_move(policy, source->postponed);

        if (allowed_us != 0) {
            kmr_policy_schedule(policy, allowed_us);
        } else if (source->down ||
                   kmr_policy_fill_at(source, rate, policy->now_us) >=
                       2 * low) {
            kmr_policy_escalate(
                step, source, source->postponed,
                "still failing after the postponement of the VM moves");
        } else {
            /* The source has recovered meanwhile. */
            source->postponed = KMR_VERDICT_NOTE;
        }
    }
    /*
     * 3. Return to green at `quiet_us`, when there has been no error for
     * recover_ms and the bucket has drained to `low`. After a glitch, that
     * would cost each standby on the node a full copy to another one.
     */
    if (source->health == KMR_COLOR_GREEN || source->down) {
        return;
    }
    left = kmr_policy_fill_at(source, rate, policy->now_us) - low;
    if (source->was_green &&
        source->last_us - source->down_us < KMR_POLICY_GLITCH_MS * MS_US) {
        quiet_us = policy->now_us;
    } else if (left > 0) {
        uint64_t leaks_us =
            policy->now_us +
            (uint64_t)(left * (double)rate->period_us / rate->count) + 1;

        quiet_us = leaks_us > quiet_us ? leaks_us : quiet_us;
    }
    if (policy->now_us < quiet_us) {
        kmr_policy_schedule(policy, quiet_us);
        return;
    }
    kmr_policy_set_health(policy, source, KMR_COLOR_GREEN);
    source->issued = KMR_VERDICT_NOTE;
    source->postponed = KMR_VERDICT_NOTE;
    kmr_policy_emit(step, KMR_VERDICT_NOTE, source, "%s%s%s: recovered",
                    kmr_hw_kind_text(source->kind), source->name[0] ? " " : "",
                    source->name);
}

static void tick(struct kmr_policy_context *step)
{
    struct kmr_policy *policy = step->policy;

    policy->deadline_us = 0;
    for (unsigned i = 0; i < KMR_POLICY_SOURCES + KMR_POLICY_PAGES; i++) {
        struct kmr_policy_source *source =
            i < KMR_POLICY_SOURCES ? &policy->sources[i]
                                   : &policy->pages[i - KMR_POLICY_SOURCES];

        /* Leave room for one verdict from each step of tick_source(). */
        if (step->count > KMR_POLICY_VERDICTS - 3) {
            /* The next step handles the remaining sources. */
            kmr_policy_schedule(policy, policy->now_us);
            return;
        }
        if (source->used) {
            tick_source(step, source);
        }
    }
}

unsigned kmr_policy_step(struct kmr_policy *policy,
                         const struct kmr_hw_record *record,
                         const struct kmr_hw_finding *finding, uint64_t now_us,
                         struct kmr_hw_verdict *ret_verdicts)
{
    struct kmr_policy_context step = { policy, record, ret_verdicts, 0 };

    if (now_us == 0) {
        now_us = 1; /* A timestamp of 0 means "never". */
    }
    if (now_us > policy->now_us) {
        /* Records of different CPUs can arrive out of order. */
        policy->now_us = now_us;
    }
    if (finding) {
        apply_finding(&step, finding);
    }
    if (policy->deadline_us != 0 && policy->now_us >= policy->deadline_us) {
        step.record = NULL;
        tick(&step);
    }
    return step.count;
}

bool kmr_policy_next_active(struct kmr_policy *policy, unsigned *at,
                            struct kmr_hw_verdict *ret_verdict)
{
    struct kmr_policy_context step = { .policy = policy,
                                       .verdicts = ret_verdict };

    while (*at < KMR_POLICY_SOURCES && step.count == 0) {
        const struct kmr_policy_source *source = &policy->sources[(*at)++];

        if (source->used && source->issued == KMR_VERDICT_MOVE_PAIR) {
            kmr_policy_emit(&step, source->issued, source,
                            "%s %s: still failing",
                            kmr_hw_kind_text(source->kind), source->name);
        }
    }
    return step.count > 0;
}
