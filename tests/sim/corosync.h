/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_COROSYNC_H
#define KMR_TESTS_SIM_COROSYNC_H

/*
 * The model of corosync: membership and totally ordered multicast.
 *
 * Within a partition, messages and membership changes reach all nodes in the
 * same order, but at different times. While a member is unreachable, nothing is
 * multicast until a new membership forms.
 */

#include <stdbool.h>
#include <stdint.h>

#include "bounds.h"
#include "core/wire.h"

struct sim;

enum sim_msg_kind {
    SIM_MSG,     /* `bytes` holds a message of the kemarid on node `from`. */
    SIM_MEMBERS, /* `mask` holds the members of kemarid's process group. */
    SIM_QUORUM   /* `mask` holds the members of corosync. */
};

/* A reference-counted message. Its index in the pool serves as its handle. */
struct sim_msg {
    enum sim_msg_kind kind;
    uint8_t refs, from;
    uint16_t mask;
    enum kmr_msg_type type;
    uint16_t len;
    uint8_t bytes[SIM_MSG_BYTES];
};

/* An entry of a node's receive queue. */
struct sim_delivery {
    uint64_t at_ms;
    int16_t msg;
};

/*
 * Encodes a message of node `n`, and returns a handle with one reference. The
 * run fails if the message does not fit.
 */
int sim_corosync_encode(struct sim *sim, unsigned n, struct kmr_msg *msg);

/* Releases one reference to a message. */
void sim_corosync_unref(struct sim *sim, int msg);

/* Queues a message for multicast, and takes over the caller's reference. */
void sim_corosync_send(struct sim *sim, unsigned n, int msg);

/* Queues the status message of node `n`. */
void sim_corosync_send_status(struct sim *sim, unsigned n);

/* Returns true if both nodes are on and the cluster link connects them. */
bool sim_corosync_connected(const struct sim *sim, unsigned a, unsigned b);

/* Returns true if node `n` reaches all nodes of its membership. */
bool sim_corosync_can_multicast(const struct sim *sim, unsigned n);

/* Moves the first queued message of node `n` to its receivers' queues. */
void sim_corosync_multicast(struct sim *sim, unsigned n);

/* Tells the process group that the kemarid of node `n` has joined or left. */
void sim_corosync_group_changed(struct sim *sim, unsigned n);

/* Schedules a new membership, after the token timeout if `slowly`. */
void sim_corosync_links_changed(struct sim *sim, bool slowly);

/* Forms new memberships from the current links. */
void sim_corosync_reform(struct sim *sim);

#endif
