/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_SUMMARY_H
#define KMR_KEMARICTL_MONITOR_SUMMARY_H

/* Sums up a status that has its diagnosis, for `status` and `overview`. */

#include "kemarictl/doctor/facts.h"

struct kmr_ctl_summary {
    enum kmr_ctl_verdict verdict;
    char text[768];    /* such as "2 of 2 VMs protected; 3 nodes, quorate" */
    unsigned expected; /* VMs that should be protected */
    unsigned protected, down, nonpromotable, mismatched, outdated;
    unsigned unfit;     /* VMs in sync whose standby could not take over */
    unsigned host_only; /* protected VMs whose network ends at the host */
    unsigned at_risk;   /* protected VMs that have a critical node */
    unsigned unmet;     /* running VMs with an unmet precondition */
    unsigned stopped;   /* stopped VMs, if Pacemaker does not answer */
    unsigned unknown;   /* VMs that may or may not run */
};

/* Returns a sorted scratch list of the pairs. Only `all` has deleted VMs. */
struct kmr_info_pair **kmr_ctl_summary_pairs(const struct kmr_ctl_facts *facts,
                                             bool all);

/* Sums up `pairs`, which are from that list. */
struct kmr_ctl_summary kmr_ctl_summary_get(const struct kmr_ctl_facts *facts,
                                           struct kmr_info_pair **pairs);

/* Prints the first line of a monitoring plugin, such as "OK: TEXT". */
void kmr_ctl_summary_print(const char *verdict, const char *text);

/* Returns the state that `status` shows. */
const char *kmr_ctl_summary_state(const struct kmr_info_pair *pair);

/* Returns true if `pair->progress` belongs to that state. */
bool kmr_ctl_summary_has_progress(const struct kmr_info_pair *pair);

/* Returns the time of the last state change, or "" if it is unknown. */
const char *kmr_ctl_summary_since(const struct kmr_info_pair *pair);

/* Returns the most important remark on a VM, or "", as a scratch value. */
const char *kmr_ctl_summary_note(const struct kmr_ctl_cluster *cluster,
                                 const struct kmr_info_pair *pair);

/* Returns the age of the last backup as a scratch value, or NULL. */
const char *kmr_ctl_summary_backup_age(const struct kmr_ctl_cluster *cluster,
                                       const char *vm);

#endif
