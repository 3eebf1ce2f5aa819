/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Asks the fencer for what Pacemaker's scheduler would ask, if it did not have
 * to wait for a pending action. See docs/design/pacemaker.md.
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

/*
 * crm_mon judges the nodes with the scheduler's own code. With two nodes, only
 * the scheduler knows who must lose a fence race.
 */
static const char overdue_node[] =
    "self::*[current_dc/@with_quorum='true']"
    "[cluster_options[@stonith-enabled='true'][@maintenance-mode='false']]"
    "[not(cluster_options/@priority-fencing-delay-ms > 0 and "
    "count(../nodes/node[@type='member']) = 2)]"
    "/../nodes/node[@type='member'][@unclean='true'][@online='false']"
    "[@maintenance='false']"
    "[not(@name=//fence_event[@status='pending']/@target)]/@name";

static int request_fencing_main(const struct kmr_ctl_args *args)
{
    g_autofree char *error = NULL, *node = NULL;
    int off;

    (void)args;
    if (kmr_ctl_cib_test(IS_BUSY, &error) > 0 &&
        (off = kmr_ctl_cib_test(POWERS_OFF, &error)) >= 0 &&
        (node = kmr_xml_text(kmr_xml_find(kmr_ctl_pacemaker_section("summary"),
                                          overdue_node)))) {
        fprintf(stderr,
                "requested the fencing of %s, because Pacemaker waits "
                "for another action\n",
                node);
        /* The tolerance covers a fencing that has ended just now. */
        kmr_ctl_program_run(KMR_ARGV("stonith_admin",
                                     off ? "--fence" : "--reboot", node,
                                     "--tolerance=10", "--tag=kemari"),
                            NULL, FENCE_TIMEOUT_MS, NULL, &error);
    }
    return kmr_ctl_error_exit_status(error);
}

KMR_CTL_COMMAND(request_fencing) = {
    .name = "request-fencing",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Have a lost node fenced while Pacemaker is busy, for kemarid",
    .main = request_fencing_main,
};
