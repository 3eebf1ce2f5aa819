/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_HOSTS_H
#define KMR_KEMARICTL_MONITOR_HOSTS_H

/* Merges what kemarid, Pacemaker and Corosync know about each node. */

#include "kemarictl/doctor/condition.h"
#include "kemarictl/doctor/host_loss.h"
#include "kemarictl/guard/plan.h"

/*
 * Returns the `hosts` of the overview as a scratch list, without their
 * diagnosis. `votes` is from critical_nodes.h.
 */
struct kmr_info_host **kmr_ctl_hosts_list(const struct kmr_ctl_facts *facts,
                                          const char *votes);

/* Marks the critical nodes, and makes the diagnosis; see root_cause.h. */
struct kmr_ctl_finding **kmr_ctl_hosts_diagnose(struct kmr_ctl_facts *facts,
                                                const char *votes);

/* Notes if a shutdown of `node` costs the quorum, or leaves a critical node. */
void kmr_ctl_hosts_warn_of_shutdown(const struct kmr_ctl_cluster *present,
                                    const char *node,
                                    struct kmr_ctl_plan *plan);

/* Appends words such as "2 of 3 nodes (missing: node1), ", if it has any. */
void kmr_ctl_hosts_sum_up(const struct kmr_ctl_facts *facts, GString *text);

#endif
