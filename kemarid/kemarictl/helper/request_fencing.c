/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Asks the fencer for what Pacemaker's scheduler would ask, if it did not have
 * to wait for a pending action, or for the timeout of a stop that cannot end.
 * See docs/design/failover.md.
 */
#include <stdio.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cluster.h"

#define FENCE_TIMEOUT_MS 300000u
#define IS_BUSY "status/node_state[@crmd='online']//lrm_rsc_op[@op-status=-1]"
#define POWERS_OFF                                                \
    "configuration/crm_config//nvpair[@name='stonith-action' or " \
    "@name='fencing-action'][@value!='reboot']"

#define FENCEABLE_NODES                                                     \
    "summary[current_dc/@with_quorum='true']"                               \
    "[cluster_options[@stonith-enabled='true'][@maintenance-mode='false']]" \
    "/../nodes/node[@type='member'][@maintenance='false']"
/*
 * crm_mon judges the nodes with the scheduler's own code. With two nodes, only
 * the scheduler knows who must lose a fence race.
 */
#define IS_LOST                                                 \
    "@unclean='true' and @online='false' and "                  \
    "not(//cluster_options/@priority-fencing-delay-ms > 0 and " \
    "count(../node[@type='member']) = 2)"

/* Returns the name of a node that meets an XPath predicate, or "". */
static const char *find_fenceable(const xmlNode *mon, const char *predicate)
{
    return kmr_ctl_xml_str(mon, FENCEABLE_NODES "[%s]/@name", predicate);
}

/* `stuck` is a node whose QEMU cannot exit, or NULL. */
static kmr_err request_fencing(const char *stuck)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    const char *reason = "a QEMU there hangs on its storage, and cannot exit";
    const char *node = "";

    /* Without crm_mon, no node is known to be fenceable. */
    QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_PACEMAKER));
    TRY(kmr_ctl_cluster_require(&cluster, KMR_CTL_CLUSTER_CIB));
    if (stuck) {
        node = find_fenceable(cluster.mon,
                              kmr_ctl_text("@name='%s' and @online='true'",
                                           stuck));
    }
    if (!*node && kmr_xml_find(cluster.cib, IS_BUSY)) {
        reason = "Pacemaker waits for another action";
        node = find_fenceable(cluster.mon, IS_LOST);
    }
    if (!*node) {
        return 0;
    }
    bool off = kmr_xml_find(cluster.cib, POWERS_OFF);

    fprintf(stderr, "requested the fencing of %s, because %s\n", node, reason);
    /* The tolerance covers a fencing that has ended just now. */
    return kmr_ctl_program_run(KMR_ARGV("stonith_admin",
                                        off ? "--fence" : "--reboot", node,
                                        "--tolerance=10", "--tag=kemari"),
                               NULL, FENCE_TIMEOUT_MS, NULL);
}

static int request_fencing_main(const struct kmr_ctl_args *args)
{
    return kmr_ctl_error_report(request_fencing(args->operands[0]));
}

KMR_CTL_COMMAND(request_fencing) = {
    .name = "request-fencing",
    .operands = "[STUCK-NODE]",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Have a node fenced that a guest waits for, for kemarid",
    .main = request_fencing_main,
};
