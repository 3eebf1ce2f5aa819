/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_SUMMARY_H
#define KMR_KEMARICTL_MONITOR_SUMMARY_H

/*
 * Sums up a status that has its diagnosis, for `status` and `overview`.
 * The functions may wait for Pacemaker; see pacemaker.h.
 */

#include "kemarictl/vm/pair_status.h"

struct kmr_ctl_summary {
    enum kmr_ctl_verdict verdict;
    char text[768];    /* such as "2 of 2 VMs protected; 3 nodes, quorate" */
    unsigned expected; /* VMs that should be protected */
    unsigned protected, down, nonpromotable, mismatched, outdated;
    unsigned unfit;     /* VMs in sync whose standby could not take over */
    unsigned host_only; /* protected VMs whose network ends at the host */
    unsigned at_risk;   /* protected VMs that have a critical node */
    unsigned unmet;     /* running VMs with an unmet precondition */
    unsigned unknown;   /* stopped VMs, if Pacemaker does not answer */
};

/*
 * Returns a sorted list of the pairs, in the pool of `status`. Only `all`
 * includes deleted VMs.
 */
struct kmr_info_pair **kmr_ctl_summary_pairs(
    const struct kmr_info_status *status, bool all);

/* Sums up `pairs`, which are from `status`. */
struct kmr_ctl_summary kmr_ctl_summary_get(const struct kmr_info_status *status,
                                           struct kmr_info_pair **pairs);

/* Prints the first line of a monitoring plugin, such as "OK: TEXT". */
void kmr_ctl_summary_print(const char *verdict, const char *text);

/* Returns the most important remark on a VM, or "", to g_free(). */
char *kmr_ctl_summary_note(const struct kmr_info_pair *pair);

#endif
