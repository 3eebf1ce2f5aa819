/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Describes the arrangements of docs/two-hosts.md and install.md. */
#include "kemarictl/doctor/doctor_quorum.h"

#include "cluster/cmap.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/doctor/facts.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/vm/pacemaker.h"

bool kmr_ctl_doctor_quorum_loss_is_fatal(void)
{
    return !kmr_xml_find(kmr_ctl_pacemaker_section("summary"),
                         "cluster_options[@no-quorum-policy='freeze' or "
                         "@no-quorum-policy='ignore']") ||
           kmr_ctl_precondition_watchdog_s() != 0;
}

void kmr_ctl_doctor_quorum_describe(json_t *findings, bool vote_only)
{
    unsigned nodes = kmr_cmap_count_nodes();

    if (kmr_ctl_diagnosis_has_error(findings, "quorum") ||
        !kmr_ctl_pacemaker_section("summary")) {
        return;
    }
    if (vote_only) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "quorum",
                              "only votes, and runs no resources");
    }
    if (nodes == 2) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_OK, "quorum",
            "two nodes%s; if one fails, the guests wait until it is fenced",
            kmr_ctl_facts_has_qdevice() ? " and a quorum device" : "");
    } else if (nodes == 3) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_OK, "quorum",
            "three nodes; to survive a failure while one is off, add "
            "a vote-only node");
    } else if (nodes == 4 && !kmr_ctl_facts_has_qdevice() &&
               kmr_ctl_precondition_watchdog_s() == 0) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_OK, "quorum",
            "four nodes; guests with replicated or reserved disks "
            "survive a failure while one is off");
    }
}
