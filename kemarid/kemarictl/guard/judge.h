/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_JUDGE_H
#define KMR_KEMARICTL_GUARD_JUDGE_H

/*
 * The guard, which judges each plan by the same rules; see
 * docs/design/operations.md. A ruling is a scratch value.
 */

#include "kemarictl/guard/evidence.h"

/* What a rule has to say. Without `err` and `option`, it is only a note. */
struct kmr_ctl_remark {
    const char *text;
    int err;             /* -errno if the plan is refused */
    const char *option;  /* the consent that the plan needs, or NULL */
    const char *refusal; /* the error if that is not given, or NULL */
    /* The effect that the remark only puts into words, or NULL. */
    const struct kmr_ctl_effect *restates;
};

/* All that the rules have said about one plan. */
struct kmr_ctl_ruling {
    struct kmr_ctl_remark **remarks;
};

/* A rule is a pure function, which adds its remarks to `ruling`. */
typedef void kmr_ctl_rule(const struct kmr_ctl_evidence *evidence,
                          struct kmr_ctl_ruling *ruling);
kmr_ctl_rule kmr_ctl_rule_bystanders, kmr_ctl_rule_boot, kmr_ctl_rule_move,
    kmr_ctl_rule_data, kmr_ctl_rule_unique, kmr_ctl_rule_nodes;

/* Adds a remark, whose members follow as designated initializers. */
#define KMR_CTL_REMARK(ruling, ...) \
    kmr_ctl_judge_remark(ruling, (struct kmr_ctl_remark){ __VA_ARGS__ })
void kmr_ctl_judge_remark(struct kmr_ctl_ruling *ruling,
                          struct kmr_ctl_remark remark);

/* Applies all rules. This is a pure function. */
struct kmr_ctl_ruling kmr_ctl_judge(const struct kmr_ctl_evidence *evidence);

/* Fails with each refusal in `ruling`, if it has any. */
kmr_err kmr_ctl_judge_require(const struct kmr_ctl_ruling *ruling);

/* Returns true if `ruling` asks for the consent `option`, or any for NULL. */
bool kmr_ctl_judge_asks_for(const struct kmr_ctl_ruling *ruling,
                            const char *option);

/*
 * Gathers the evidence, judges, and fails if the plan is refused. Otherwise it
 * gets the optional ruling. It changes and prints nothing. With `hasty`, it
 * asks no node, and runs a process only if it needs the scheduler (forecast.h).
 */
kmr_err kmr_ctl_judge_plan(const struct kmr_ctl_cluster *cluster,
                           const struct kmr_ctl_plan *plan, bool hasty,
                           struct kmr_ctl_ruling *ret_ruling);

#endif
