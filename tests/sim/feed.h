/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_FEED_H
#define KMR_TESTS_SIM_FEED_H

/* The model of the feed from a primary to its spare, and of the change log. */

#include <stdbool.h>
#include <stdint.h>

#include "core/spare_state.h"

struct sim;

/* The part of a QEMU. Other instances are named by 1 + their index, or by 0. */
struct sim_feed {
    bool is_spare; /* It has listened for a feed, and not joined since. */
    bool listens;
    int source; /* the primary that is connected to this spare */
    int spare;  /* the spare for which this QEMU logs the changes */
    uint64_t rounds, sent;
    uint64_t round_ms; /* when the present round ends */
};

/* Executes x-kemari-feed. Returns false if the engine refuses it. */
bool sim_feed_start(struct sim *sim, int index, int spare);

/* Advances the feed of an instance, and returns what query-kemari shows. */
struct kmr_feed sim_feed_query(struct sim *sim, int index);

/* Passes the log on with a checkpoint, or ends it when its spare has joined. */
void sim_feed_on_checkpoint(struct sim *sim, int primary, int standby);

/* Returns true if a synchronization to `peer` sends only the log. */
bool sim_feed_is_short(const struct sim *sim, int index, int peer);

/* Requests or cancels a random move that concerns node `n`. */
void sim_feed_request_move(struct sim *sim, unsigned n);

#endif
