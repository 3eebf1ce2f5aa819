/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The rule that each node which must take part is online, and that no guest is
 * stopped for a boot that waits for the fencing of a lost one.
 */
#include <errno.h>

#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pacemaker.h"

/*
 * A plan needs the nodes whose images it destroys, and those of each NEED. A
 * NEED without a node means all nodes.
 */
static bool is_needed(const struct kmr_ctl_plan *plan, const char *node)
{
    KMR_INFO_EACH(effect, plan->effects) {
        bool names = g_strcmp0(effect->node, node) == 0;

        if ((effect->kind == KMR_CTL_NEED && (names || !effect->node)) ||
            ((effect->kind & (KMR_CTL_OVERWRITE | KMR_CTL_DELETE)) && names)) {
            return true;
        }
    }
    return false;
}

/*
 * Pacemaker promotes nothing before a lost node is fenced, and may not demote
 * either. It has no part in a RESTART. The fencing may be under way, so a guest
 * that is off, or is to stay off, can wait for it.
 */
static void judge_unfenced(const struct kmr_ctl_evidence *evidence,
                           const struct kmr_ctl_effect *effect,
                           const char *unfenced, struct kmr_ctl_ruling *ruling)
{
    const char *vm = effect->vm;
    bool runs = *kmr_ctl_evidence_pair(evidence, vm)->primary.node;

    if (effect->kind == KMR_CTL_BOOT && !runs) {
        KMR_CTL_REMARK(ruling, .text = kmr_ctl_text(
                                   "WARNING: the boot of %s waits while %s", vm,
                                   unfenced));
    }
    if (effect->kind != KMR_CTL_STOP || !runs) {
        return;
    }
    if (kmr_ctl_plan_find(evidence->plan, KMR_CTL_BOOT, vm)) {
        KMR_CTL_REMARK(ruling, .err = -EBUSY,
                       .text = kmr_ctl_text("%s could not boot again: %s", vm,
                                            unfenced));
    } else {
        KMR_CTL_REMARK(ruling, .text = kmr_ctl_text(
                                   "WARNING: the stop of %s may wait while %s",
                                   vm, unfenced));
    }
}

void kmr_ctl_rule_nodes(const struct kmr_ctl_evidence *evidence,
                        struct kmr_ctl_ruling *ruling)
{
    const struct kmr_ctl_cluster *cluster = evidence->cluster;
    /* This is NULL unless a lost node has yet to be fenced. */
    const char *unfenced = kmr_ctl_pacemaker_explain_unfenced(cluster);

    KMR_INFO_EACH(effect, unfenced ? evidence->plan->effects : NULL) {
        if (effect->vm && !effect->live && !effect->urgent) {
            judge_unfenced(evidence, effect, unfenced, ruling);
        }
    }
    /* The CIB also has the nodes that have failed. */
    KMR_INFO_EACH(node, kmr_ctl_nodes_all(cluster->config)) {
        if (is_needed(evidence->plan, node) &&
            !kmr_info_contains(cluster->status->nodes, node)) {
            KMR_CTL_REMARK(ruling, .err = -EHOSTUNREACH,
                           .text = kmr_ctl_text(
                               "this needs %s, which is offline; start it, and "
                               "run there: pcs cluster start",
                               node));
        }
    }
}
