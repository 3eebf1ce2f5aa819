/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_RECEIVE_H
#define KMR_TESTS_SIM_RECEIVE_H

/*
 * The model of how kemarid receives news from the cluster.
 *
 * Messages, membership changes and fencing notifications pass through the real
 * core/group.c, and become events for the pair on node `n`.
 */

#include <stdbool.h>

#include "core/group.h"

struct sim;

/* The corosync node ID of node `n`. */
#define SIM_NODEID(n) ((n) + 1)

/* Handles and removes the first message of the node's receive queue. */
void sim_receive_next(struct sim *sim, unsigned n);

/* Handles a message from corosync. The caller keeps its reference. */
void sim_receive_message(struct sim *sim, unsigned n, int index);

/* Handles a message that bypassed corosync. The caller keeps its reference. */
void sim_receive_datagram(struct sim *sim, unsigned n, int index);

/* Passes the changes that core/group.c has reported on to the pair. */
void sim_receive_changes(struct sim *sim, unsigned n,
                         const struct kmr_changes *changes);

/* Reports the health of node `m`. */
void sim_receive_health(struct sim *sim, unsigned n, unsigned m);

/* Reports that `peer` is being fenced, since an unknown time if `earlier`. */
void sim_receive_fencing_begun(struct sim *sim, unsigned n, unsigned peer,
                               bool earlier);

/* Reports that the power fencing of `peer` is confirmed. */
void sim_receive_fenced(struct sim *sim, unsigned n, unsigned peer);

#endif
