/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_POLICY_PRIV_H
#define KMR_MCE_POLICY_PRIV_H

/*
 * The policy*.c files share these functions.
 *
 * The policy (policy.h) counts the errors of each hardware component, or
 * source, in a leaky bucket. A step processes one error or deadline, and yields
 * verdicts: recommendations to kemarid, such as to move guests off this node.
 */

#include "mce-monitor/policy.h"

#define MS_US UINT64_C(1000)

/* The context of one call of kmr_policy_step(). */
struct kmr_policy_context {
    struct kmr_policy *policy;
    const struct kmr_hw_record *record; /* NULL if only time has passed */
    struct kmr_hw_verdict *verdicts;
    unsigned count; /* number of verdicts so far */
};

/* ---- policy_verdicts.c ---- */

/* Ensures that the policy's next deadline is no later than `at_us`. */
void kmr_policy_schedule(struct kmr_policy *policy, uint64_t at_us);

/* Appends a verdict to the step. `format` gives its reason. */
__attribute__((format(printf, 4, 5))) void kmr_policy_emit(
    struct kmr_policy_context *step, enum kmr_verdict action,
    const struct kmr_policy_source *source, const char *format, ...);

/*
 * Returns the time at which the rate limit allows `action`, a verdict that
 * moves guests, or 0 for now.
 */
uint64_t kmr_policy_next_move(struct kmr_policy *policy,
                              enum kmr_verdict action);

/*
 * Issues a verdict for a source, and updates its health (green, yellow or red).
 * A verdict is not repeated, and a move beyond the rate limit is postponed.
 */
void kmr_policy_escalate(struct kmr_policy_context *step,
                         struct kmr_policy_source *source,
                         enum kmr_verdict action, const char *why);

/* Issues an informational verdict, up to KMR_POLICY_NOTES per minute. */
void kmr_policy_note(struct kmr_policy_context *step,
                     const struct kmr_policy_source *source, const char *why);

/* ---- policy_sources.c ---- */

/* Returns the threshold that applies to a source. */
const struct kmr_rate *kmr_policy_rate(const struct kmr_policy *policy,
                                       const struct kmr_policy_source *source);

/* Returns the level to which a source's bucket has drained at `now_us`. */
double kmr_policy_fill_at(const struct kmr_policy_source *source,
                          const struct kmr_rate *rate, uint64_t now_us);

/* Adds errors to a source's bucket, up to its threshold. */
void kmr_policy_fill(const struct kmr_policy *policy,
                     struct kmr_policy_source *source, uint32_t errors);

/*
 * Returns a source, or NULL. `key` identifies the component within its `kind`.
 * Its corrected and `uncorrected` errors are separate sources.
 */
struct kmr_policy_source *kmr_policy_find(struct kmr_policy *policy,
                                          enum kmr_hw_kind kind,
                                          bool uncorrected, uint64_t key);

/* Adds a source. If the table is full, the healthiest source is evicted. */
struct kmr_policy_source *kmr_policy_add(struct kmr_policy *policy,
                                         enum kmr_hw_kind kind,
                                         bool uncorrected, uint64_t key);

/* Sets a source's color, and updates the node's counts. */
void kmr_policy_set_health(struct kmr_policy *policy,
                           struct kmr_policy_source *source,
                           enum kmr_color health);

#endif
