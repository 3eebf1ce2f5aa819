/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_HOSTS_H
#define KMR_KEMARICTL_MONITOR_HOSTS_H

/* Merges what kemarid, Pacemaker and Corosync know about each node. */

#include <jansson.h>

#include "common/info.h"

/*
 * Returns the `hosts` of the overview as a new array. `status` and `health` are
 * kemarid's replies. `health` and `votes` may be NULL.
 */
json_t *kmr_ctl_hosts_list(const struct kmr_info_status *status,
                           const json_t *health, const char *votes);

/*
 * Marks the critical nodes, and makes the diagnosis. Returns all conditions;
 * see root_cause.h. `health` and `votes` may be NULL.
 */
struct kmr_info_unmet **kmr_ctl_hosts_diagnose(struct kmr_info_status *status,
                                               const json_t *health,
                                               const char *votes);

/* Warns if a shutdown of `node` costs the quorum, or leaves a critical node. */
void kmr_ctl_hosts_warn_of_shutdown(const char *node);

/* Appends words such as "2 of 3 nodes (missing: node1), ", if it has any. */
void kmr_ctl_hosts_sum_up(const struct kmr_info_status *status, GString *text);

#endif
