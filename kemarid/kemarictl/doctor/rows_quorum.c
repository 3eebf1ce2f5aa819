/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The conditions under which a small cluster keeps its quorum. */
#include "kemarictl/doctor/rows.h"
#include "kemarictl/util/program.h"

/*
 * Corosync's node list has to agree with the CIB. Only root can read it, so
 * this is false for other users, who could not check the quorum options either.
 */
static bool has_two_nodes(const struct kmr_ctl_facts *facts)
{
    return kmr_info_count(facts->nodes) == 2 &&
           kmr_ctl_facts_corosync("nodelist.node.1.nodeid", -1) >= 0 &&
           kmr_ctl_facts_corosync("nodelist.node.2.nodeid", -1) < 0;
}

/* The flags A and V mean that the device is alive, and casts its vote. */
static bool qdevice_votes(void)
{
    return g_regex_match_simple(" A,V,.*\\(local\\)",
                                kmr_ctl_facts_output(
                                    KMR_ARGV("corosync-quorumtool", "-l")),
                                0, 0);
}

static void check_third_vote(struct kmr_ctl_facts *facts)
{
    if (!has_two_nodes(facts)) {
        return;
    }
    if (kmr_ctl_facts_has_qdevice()) {
        if (!qdevice_votes()) {
            KMR_CTL_UNMET(facts, .row = "quorum-device");
        }
    } else if (kmr_ctl_facts_corosync("quorum.two_node", 0) != 1) {
        KMR_CTL_UNMET(facts);
    }
}

static void check_voter_ban(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_node_facts *node)
{
    if (node->survey.vote_only &&
        !kmr_xml_findf(facts->config,
                       "constraints/rsc_location[@rsc-pattern='.*']"
                       "[@node='%s'][@score='-INFINITY']"
                       "[@resource-discovery='never']",
                       node->name)) {
        KMR_CTL_UNMET(facts, .node = node->name);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_quorum[] = {
    /* One of two nodes can keep the quorum. */
    {
        .id = "two-nodes",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM,
        .check = check_third_vote,
        .cause = "no guest would continue if a node failed, because the other "
                 "would lose quorum",
        .action = "add a vote-only node or a quorum device",
    },
    /* The quorum device of two nodes votes. */
    {
        .id = "quorum-device",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .cause = "no guest would continue if a node failed, because the "
                 "quorum device does not vote",
        .action = "run: pcs quorum device status",
    },
    /* A [vote-only node](two-hosts.md#a-vote-only-node) has its constraint. */
    {
        .id = "voter-not-banned",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .check_node = check_voter_ban,
        .cause = "only votes, but Pacemaker takes it for a host",
        .command = "pcs constraint location add vote-only-{node} "
                   "'regexp%.*' {node} -- -INFINITY resource-discovery=never",
    },
    {},
};
