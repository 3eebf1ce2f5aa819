/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_HOSTS_H
#define KMR_KEMARICTL_MONITOR_HOSTS_H

/* Merges what kemarid, Pacemaker and Corosync know about each node. */

#include <jansson.h>

#include "common/info.h"

/* Returns Corosync's list of votes, to g_free(), or NULL. Blocks up to 2 s. */
char *kmr_ctl_hosts_query_votes(void);

/*
 * Returns the `hosts` of the overview as a new array. `status` and `health` are
 * kemarid's replies. `health` and `votes` may be NULL.
 */
json_t *kmr_ctl_hosts_list(const struct kmr_info_status *status,
                           const json_t *health, const char *votes);

/*
 * Gives each pair of `status` its `critical_nodes`: those whose failure would
 * stop the guest although it is protected. `votes` may be NULL. Also adds
 * the unmet preconditions.
 */
void kmr_ctl_hosts_mark_critical(struct kmr_info_status *status,
                                 const char *votes);

/* Prints a warning for each VM that has a critical node while `node` is off. */
void kmr_ctl_hosts_warn_of_shutdown(const char *node);

#endif
