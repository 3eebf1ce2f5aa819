/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_DISASTER_H
#define KMR_TESTS_SIM_DISASTER_H

/* The loss of any set of nodes and state files, and force-quorum. */

#include <stdbool.h>

struct sim;

/*
 * Ends the random faults with such a loss. The operator overrides the vote
 * where that is allowed, and the nodes return. Checks invariant 18.
 */
void sim_disaster_strike(struct sim *sim);

/* Runs force-quorum on a node, with consent. Returns false if it is refused. */
bool sim_disaster_force_quorum(struct sim *sim, unsigned n);

/*
 * With all nodes online, restores a lost majority by force-quorum, or else
 * kills the QEMUs so that force-boot can.
 */
void sim_disaster_resolve(struct sim *sim);

#endif
