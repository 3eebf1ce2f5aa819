/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_HEARTBEAT_H
#define KMR_TESTS_SIM_HEARTBEAT_H

/*
 * The model of kemarid's heartbeat thread.
 *
 * Single heartbeats are not simulated, only changes of reachability.
 */

#include <stdbool.h>

struct sim;

/* Schedules a check of all nodes, if the run uses heartbeats. */
void sim_heartbeat_links_changed(struct sim *sim);

/* Reports the reachability of `peer` to node `n`, if it still holds. */
void sim_heartbeat_check(struct sim *sim, unsigned n, unsigned peer,
                         bool reachable);

/*
 * Reports a change to node `n`. As in kemarid, a peer counts as lost only if it
 * was reachable before and another node still is.
 */
void sim_heartbeat_report(struct sim *sim, unsigned n, unsigned peer,
                          bool reachable);

#endif
