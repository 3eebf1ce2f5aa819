/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The rule that each node which must take part is online. */
#include <errno.h>

#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/nodes.h"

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

void kmr_ctl_rule_nodes(const struct kmr_ctl_evidence *evidence,
                        struct kmr_ctl_ruling *ruling)
{
    const struct kmr_ctl_cluster *cluster = evidence->cluster;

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
