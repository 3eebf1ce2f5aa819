/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_SYNC_QUEUE_H
#define KMR_CORE_SYNC_QUEUE_H

/*
 * The queue of the guests on one node that need a standby.
 *
 * A VM's state machine (pair.h) knows nothing of other VMs, so it invites a
 * standby only in a PLACE event, which carries the loads of all nodes (load.h).
 * After any change, the daemon gives that event to each waiting VM in turn.
 * The queue has no state of its own.
 */

#include "core/group.h"
#include "core/load.h"

/* All VMs, as one node sees them. The pointers are borrowed. */
struct kmr_sync_queue {
    const struct kmr_group *group;
    struct kmr_load limits; /* the local room and limits; the rest is zero */
    const struct kmr_pair *const *pairs;
    unsigned count;
    uint64_t now_ms;
};

/* Returns the load of the local node. */
struct kmr_load kmr_sync_queue_load(const struct kmr_sync_queue *queue);

/*
 * Returns true if `pair` needs a PLACE event on a node with this load: for a
 * standby, for a spare, or because its local spare has to give way.
 */
bool kmr_sync_queue_is_waiting(const struct kmr_pair *pair,
                               const struct kmr_load *load);

/*
 * Writes the indices of the waiting pairs to `ret_order`, which has room for
 * `count`, and returns their number. Standbys go before spares. They are
 * ordered by rank, then guests that must leave the node come first, and then
 * those that have waited longest.
 */
unsigned kmr_sync_queue_order(const struct kmr_sync_queue *queue,
                              unsigned *ret_order);

/* Makes the PLACE event for `pair`. It is valid until any pair's next step. */
void kmr_sync_queue_event(const struct kmr_sync_queue *queue,
                          const struct kmr_pair *pair,
                          struct kmr_event *ret_event);

/*
 * Returns the bandwidth for the synchronization that `pair` sends: an equal
 * share of the limits of both nodes, from 1 to `unlimited_mib_s`.
 */
uint32_t kmr_sync_queue_rate_mib_s(const struct kmr_sync_queue *queue,
                                   const struct kmr_pair *pair,
                                   uint32_t unlimited_mib_s);

#endif
