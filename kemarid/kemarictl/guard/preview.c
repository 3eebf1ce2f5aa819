/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Words the effects of a plan. See preview.h. */
#include "kemarictl/guard/preview.h"

#include "kemarictl/vm/task.h"

/*
 * Returns the words that follow the VM's name in the usual line of an effect,
 * or NULL if it has no such line.
 */
static const char *predicate_of(const struct kmr_ctl_cluster *cluster,
                                const struct kmr_ctl_plan *plan,
                                const struct kmr_ctl_effect *effect)
{
    const struct kmr_info_pair *pair =
        KMR_INFO_FIND(cluster->status->pairs, name, effect->vm);
    const char *node = pair ? pair->primary.node : "";
    bool stops = kmr_ctl_plan_find(plan, KMR_CTL_STOPS, effect->vm);

    switch (effect->kind) {
    case KMR_CTL_DEFINE:
        return "gets a new definition";
    case KMR_CTL_BOOT:
        return *node && !stops ? "keeps running" : "boots";
    case KMR_CTL_STOP:
        if (kmr_ctl_plan_find(plan, KMR_CTL_BOOT, effect->vm)) {
            return *node ? "shuts down" : NULL;
        }
        return *node ? "shuts down, and stays off" : "stays off";
    case KMR_CTL_KILL:
        return kmr_ctl_text(
            "is killed%s%s, loses its unsaved data, and stays off",
            *node ? " on " : "", node);
    case KMR_CTL_RESET:
        return kmr_ctl_text("is reset on %s, and loses its unsaved data", node);
    case KMR_CTL_RESTART:
        return kmr_ctl_text(
            "shuts down, and boots on %s with its present definition", node);
    case KMR_CTL_MOVE:
        return kmr_ctl_text("moves from %s to %s", node,
                            pair ? pair->standby.node : "");
    default:
        return NULL;
    }
}

static const char *line_of(const struct kmr_ctl_cluster *cluster,
                           const struct kmr_ctl_plan *plan,
                           const struct kmr_ctl_effect *effect, bool is_first)
{
    const char *predicate =
        effect->vm ? predicate_of(cluster, plan, effect) : NULL;

    if (effect->text || !predicate) {
        return effect->text;
    }
    return kmr_ctl_text("%s%s %s.", is_first ? "Plan: " : "", effect->vm,
                        predicate);
}

/* Returns the guard's own wording of `effect`, or NULL. */
static const char *restatement_of(const struct kmr_ctl_ruling *ruling,
                                  const struct kmr_ctl_effect *effect)
{
    KMR_INFO_EACH(remark, ruling->remarks) {
        if (remark->restates == effect) {
            return remark->text;
        }
    }
    return NULL;
}

const char **kmr_ctl_preview(const struct kmr_ctl_cluster *cluster,
                             const struct kmr_ctl_plan *plan, const char *vm,
                             const struct kmr_ctl_ruling *ruling)
{
    const char **lines = NULL;

    if (plan->summary) {
        KMR_CTL_APPEND(lines, kmr_ctl_text("Plan: %s", plan->summary));
    }
    /* The effects come in the plan's order, and then the other remarks. */
    KMR_INFO_EACH(effect, plan->effects) {
        const char *line = restatement_of(ruling, effect);
        bool is_summarized =
            plan->summary && !effect->text && g_strcmp0(effect->vm, vm) == 0;

        if (!line && !is_summarized) {
            line = line_of(cluster, plan, effect, !lines);
        }
        if (line) {
            KMR_CTL_APPEND(lines, line);
        }
    }
    KMR_INFO_EACH(remark, ruling->remarks) {
        if (!remark->restates) {
            KMR_CTL_APPEND(lines, remark->text);
        }
    }
    return lines;
}
