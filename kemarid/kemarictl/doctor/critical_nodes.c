/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Supposes the failure of each node in turn. See critical_nodes.h. */
#include "kemarictl/doctor/critical_nodes.h"

#include <stdlib.h>

#include "kemarictl/doctor/rows.h"
#include "kemarictl/util/program.h"

#define VOTES_TIMEOUT_MS 2000u

/* libvotequorum has no timeout, and would wait forever for a hung Corosync. */
const char *kmr_ctl_critical_nodes_query_votes(void)
{
    char *out = NULL;

    QUIETLY(kmr_ctl_program_run(KMR_ARGV("corosync-quorumtool", "-s", "-i"),
                                NULL, VOTES_TIMEOUT_MS, &out));
    return out ? kmr_ctl_keep(out, g_free) : "";
}

/* Returns the number behind `label`, which begins a line, or -1. */
static long number_after(const char *votes, const char *label)
{
    g_autofree char *pattern = g_strdup_printf("^ *%s +(\\d+)", label);
    g_auto(GStrv) parts =
        g_regex_split_simple(pattern, votes, G_REGEX_MULTILINE, 0);

    return g_strv_length(parts) > 1 ? strtol(parts[1], NULL, 10) : -1;
}

/* Returns the member's votes, which follow its node ID in the list, or -1. */
static long votes_of(const char *votes, const struct kmr_info_member *member)
{
    g_autofree char *id = member ? g_strdup_printf("%lld", member->id) : NULL;

    return id ? number_after(votes, id) : -1;
}

/*
 * Returns true if a loss of Corosync's quorum is known to end the guests,
 * because Pacemaker would stop them or SBD would reset their nodes.
 */
static bool loss_is_fatal(const struct kmr_ctl_facts *facts)
{
    const char *harmless = "summary/cluster_options[@no-quorum-policy='freeze' "
                           "or @no-quorum-policy='ignore']";

    return (facts->mon && !kmr_xml_find(facts->mon, harmless)) ||
           kmr_ctl_rows_sbd_watchdog_s(facts) != 0;
}

enum kmr_ctl_quorum kmr_ctl_critical_nodes_quorum(
    const struct kmr_ctl_facts *facts, const char *votes,
    const struct kmr_info_member *member, const struct kmr_info_member *off)
{
    long total =
        number_after(votes, "Total votes:") - MAX(votes_of(votes, off), 0);
    long needed = number_after(votes, "Quorum:");
    long own = votes_of(votes, member);

    if (total < 0 || needed < 0 || own < 0) {
        return KMR_CTL_QUORUM_UNKNOWN;
    }
    if (total - own >= needed) {
        return KMR_CTL_QUORUM_KEPT;
    }
    /* With these options, fewer votes may be enough. */
    if (strstr(votes, "AutoTieBreaker") || strstr(votes, "LastManStanding")) {
        return KMR_CTL_QUORUM_UNKNOWN;
    }
    return loss_is_fatal(facts) ? KMR_CTL_QUORUM_FATAL : KMR_CTL_QUORUM_LOST;
}

void kmr_ctl_critical_nodes_mark(const struct kmr_ctl_facts *facts,
                                 const char *votes,
                                 const struct kmr_info_member *off)
{
    const struct kmr_info_status *status = facts->status;

    KMR_INFO_EACH(pair, status->pairs) {
        KMR_INFO_SET(pair, critical_nodes, NULL);
    }
    KMR_INFO_EACH(member, status->members) {
        struct kmr_ctl_host_loss loss = { .node = member->name,
                                          .cluster = facts->cluster };

        if (member == off || !member->corosync) {
            continue;
        }
        loss.quorum = kmr_ctl_critical_nodes_quorum(facts, votes, member, off);
        KMR_INFO_EACH(pair, status->pairs) {
            if (kmr_ctl_host_loss_defeats(&loss, pair)) {
                KMR_INFO_APPEND(status->pool, pair->critical_nodes, loss.node);
            }
        }
    }
}
