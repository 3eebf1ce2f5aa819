/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The conditions of the node that answers. The first rows have no check,
 * because a command reports them when it gets no status at all (order.h).
 */
#include "kemarictl/doctor/rows.h"

#define ANY_WAIT (KMR_CTL_PLIGHT_WAITS | KMR_CTL_PLIGHT_UNREPORTED)

#define NO_DECISION "No guest can boot here, or be taken over."
#define NO_KEMARID "Guests keep running, but this node cannot take any over."
#define NO_STATE "The state of the guests is unknown."

/* Returns true if kemarid runs, but is not connected to Corosync. */
static bool is_outside(const struct kmr_info_status *status)
{
    return status->present && !status->corosync && !status->quorate;
}

static void check_fenced(struct kmr_ctl_facts *facts)
{
    if (facts->status->fenced) {
        KMR_CTL_UNMET(facts, .node = facts->local->name);
    }
}

static void check_membership(struct kmr_ctl_facts *facts)
{
    if (is_outside(facts->status) && !facts->status->fenced) {
        KMR_CTL_UNMET(facts, .node = facts->local->name);
    }
}

/*
 * The missing nodes come from the CIB, because kemarid knows only those that it
 * has seen since its start.
 */
static void check_quorum(struct kmr_ctl_facts *facts)
{
    const char **missing = NULL;

    if (!facts->status->corosync || facts->status->quorate) {
        return;
    }
    KMR_INFO_EACH(node, facts->nodes) {
        if (node != facts->local && !node->member.corosync) {
            KMR_CTL_APPEND(missing, node->name);
        }
    }
    KMR_CTL_UNMET(facts, .value = facts->local->name,
                  .name = missing ? kmr_ctl_facts_join(missing, " and ")
                                  : "the other nodes");
}

static void check_pacemaker(struct kmr_ctl_facts *facts)
{
    if (!facts->has_pacemaker && !is_outside(facts->status)) {
        KMR_CTL_UNMET(facts, .name = facts->local->name);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_local[] = {
    /* kemarid does not run on this node. */
    {
        .id = "kemarid-down",
        .topic = "kemarid",
        .severity = KMR_CTL_SEVERITY_UNKNOWN,
        .impact = NO_KEMARID,
        .cause = "no kemarid is running on this node",
        .command = "systemctl start kemarid",
    },
    /* This node's kemarid does not answer. */
    {
        .id = "kemarid-silent",
        .topic = "kemarid",
        .severity = KMR_CTL_SEVERITY_UNKNOWN,
        .impact = NO_KEMARID,
        .cause = "{value}",
        .command = "systemctl restart kemarid",
    },
    /* You may not query kemarid. */
    {
        .id = "no-access",
        .topic = "kemarid",
        .severity = KMR_CTL_SEVERITY_UNKNOWN,
        .impact = NO_STATE,
        .cause = "{value}",
        .action = "repeat the command as root",
    },
    /* The overview is not published. */
    {
        .id = "overview-not-published",
        .topic = "kemarid",
        .severity = KMR_CTL_SEVERITY_UNKNOWN,
        .impact = NO_STATE,
        .cause = "you may not see the cluster",
        .action = "join the group kemari-readers, or to let all users look, "
                  "run: {command}",
        .command = "systemctl enable --now kemari-overview",
    },
    /* The published overview is over ten seconds old. */
    {
        .id = "overview-stale",
        .topic = "kemarid",
        .severity = KMR_CTL_SEVERITY_UNKNOWN,
        .impact = NO_STATE,
        .cause = "the overview is out of date",
        .action = "check this node's load, and see: systemctl status "
                  "kemari-overview",
    },
    /* This node was fenced, but still runs. */
    {
        .id = "node-fenced",
        .topic = "kemarid",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .explains = ANY_WAIT,
        .check = check_fenced,
        .impact = NO_DECISION,
        .cause = "{node} was fenced",
        .action = "reboot it before it can run VMs again",
    },
    /* Corosync does not run here. */
    {
        .id = "not-in-cluster",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .explains = ANY_WAIT | KMR_CTL_PLIGHT_UNJUDGED,
        .check = check_membership,
        .impact = NO_DECISION,
        .cause = "{node} is not in the cluster, and has no quorum",
        .command = "pcs cluster start",
        .at = "{node}",
    },
    /* Too many nodes are off or unreachable. */
    {
        .id = "no-quorum",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .explains = ANY_WAIT,
        .check = check_quorum,
        .impact = NO_DECISION,
        .cause = "{value} has no quorum without {name}",
        .action = "switch the power on, or repair the cluster network; if the "
                  "cluster was stopped there, run: {command}",
        .command = "pcs cluster start --all",
    },
    /* Pacemaker does not answer here. */
    {
        .id = "pacemaker-silent",
        .topic = "pacemaker",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .explains = KMR_CTL_PLIGHT_UNJUDGED,
        .check = check_pacemaker,
        .impact = "Guests keep running, but none can boot on this node.",
        .cause = "Pacemaker does not answer",
        .action = "run on this node: {command}",
        .command = "pcs cluster start",
        .at = "{name}",
    },
    {},
};
