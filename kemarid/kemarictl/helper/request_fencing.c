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
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/pacemaker.h"

#define FENCE_TIMEOUT_MS 300000u
#define IS_BUSY "status/node_state[@crmd='online']//lrm_rsc_op[@op-status=-1]"
#define POWERS_OFF                                                \
    "configuration/crm_config//nvpair[@name='stonith-action' or " \
    "@name='fencing-action'][@value!='reboot']"

#define FENCEABLE_NODES                                                     \
    "self::*[current_dc/@with_quorum='true']"                               \
    "[cluster_options[@stonith-enabled='true'][@maintenance-mode='false']]" \
    "/../nodes/node[@type='member'][@maintenance='false']"                  \
    "[not(@name=//fence_event[@status='pending']/@target)]"
/*
 * crm_mon judges the nodes with the scheduler's own code. With two nodes, only
 * the scheduler knows who must lose a fence race.
 */
#define IS_LOST                                                 \
    "@unclean='true' and @online='false' and "                  \
    "not(//cluster_options/@priority-fencing-delay-ms > 0 and " \
    "count(../node[@type='member']) = 2)"

/* Returns the name of a node that meets an XPath predicate, or NULL. */
static char *find_fenceable(const char *predicate)
{
    g_autofree char *path =
        g_strdup_printf(FENCEABLE_NODES "[%s]/@name", predicate);

    return kmr_xml_text(
        kmr_xml_find(kmr_ctl_pacemaker_section("summary"), path));
}

static int request_fencing_main(const struct kmr_ctl_args *args)
{
    g_autofree char *error = NULL, *node = NULL;
    const char *reason = "a QEMU there hangs on its storage, and cannot exit";
    int off;

    if (args->operand_count > 0) {
        g_autofree char *is_stuck =
            g_strdup_printf("@name='%s' and @online='true'", args->operands[0]);

        node = find_fenceable(is_stuck);
    }
    if (!node && CATCH(&error, kmr_ctl_cib_test(IS_BUSY)) > 0) {
        reason = "Pacemaker waits for another action";
        node = find_fenceable(IS_LOST);
    }
    if (node && (off = CATCH(&error, kmr_ctl_cib_test(POWERS_OFF))) >= 0) {
        fprintf(stderr, "requested the fencing of %s, because %s\n", node,
                reason);
        /* The tolerance covers a fencing that has ended just now. */
        CATCH(&error,
              kmr_ctl_program_run(KMR_ARGV("stonith_admin",
                                           off ? "--fence" : "--reboot", node,
                                           "--tolerance=10", "--tag=kemari"),
                                  NULL, FENCE_TIMEOUT_MS, NULL));
    }
    return kmr_ctl_error_exit_status(error);
}

KMR_CTL_COMMAND(request_fencing) = {
    .name = "request-fencing",
    .operands = "[STUCK-NODE]",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Have a node fenced that a guest waits for, for kemarid",
    .main = request_fencing_main,
};
