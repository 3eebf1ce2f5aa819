/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_REBALANCE_H
#define KMR_CORE_REBALANCE_H

/*
 * Plans the moves of `kemarictl rebalance`, one at a time.
 *
 * A standby moves if it shares its primary's room, or if its node has at least
 * two QEMUs more than another. When none is left, a guest is handed over if its
 * node runs at least two guests more than its standby's. Each move brings the
 * cluster closer to balance, so the plan ends.
 *
 * A node is an index into the arrays, and a set of nodes is a bit mask.
 */

#include "core/group.h"
#include "core/load.h"

/* A VM. Without `targets` and `may_hand_over`, it stays as it is. */
struct kmr_rebalance_vm {
    unsigned primary, standby;
    uint32_t targets; /* the nodes that could start a standby */
    uint32_t memory_mib, disk_mib;
    bool may_hand_over;
};

struct kmr_rebalance {
    struct kmr_load loads[KMR_GROUP_MAX];
    unsigned guests[KMR_GROUP_MAX];
    struct kmr_rebalance_vm *vms;
    unsigned count;
};

struct kmr_rebalance_move {
    unsigned vm;   /* an index into `vms` */
    bool handover; /* The guest moves, and not its standby. */
    unsigned from, to;
    bool must_wait; /* The new standby could be queued behind other VMs. */
};

/*
 * Finds the next move, and applies it to `cluster`. Returns false if there is
 * none. No VM gets more than one move of each kind.
 */
bool kmr_rebalance_next(struct kmr_rebalance *cluster,
                        struct kmr_rebalance_move *ret_move);

#endif
