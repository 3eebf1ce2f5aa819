/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_DRAIN_H
#define KMR_KEMARICTL_OPERATE_DRAIN_H

/*
 * The parts of `kemarictl drain`. Its snapshot is `op->vm.cluster`. A VM that
 * has a RISK in the plan moves without a spare.
 */

#include "kemarictl/run/operation.h"

#define KMR_CTL_DRAIN_ACCEPT "--accept-unprotected"

struct kmr_ctl_drain {
    const char *node;
    struct kmr_ctl_lock *announcement;
    uint64_t renewed_ms; /* when kemarid was last asked for the moves */
};

/* ---- drain_plan.c, whose functions are pure ---- */

/* Returns true if the VM's primary or its standby is on `node`. */
bool kmr_ctl_drain_uses(const struct kmr_info_pair *pair, const char *node);

/* Returns true if it is not certain which nodes the guest needs. */
bool kmr_ctl_drain_is_unsettled(const struct kmr_info_pair *pair);

/* Fails with a line for each VM that cannot do without `node` now. */
kmr_err kmr_ctl_drain_check(const struct kmr_ctl_cluster *cluster,
                            const char *node);

/* Adds the moves, the drain itself, and the risks that are known in advance. */
void kmr_ctl_drain_plan(const struct kmr_ctl_cluster *cluster, const char *node,
                        struct kmr_ctl_plan *plan);

/* Adds the risk that the VM leaves `node` without a spare. */
void kmr_ctl_drain_plan_exposure(const struct kmr_info_pair *pair,
                                 const char *node, struct kmr_ctl_plan *plan);

/*
 * Adds a risk for each stopped VM that could boot only on `node`, unless the
 * plan `accepted` has it.
 */
void kmr_ctl_drain_plan_stranded(const struct kmr_info_status *status,
                                 const char *node,
                                 const struct kmr_ctl_plan *accepted,
                                 struct kmr_ctl_plan *plan);

/* ---- drain_moves.c ---- */

/* `drain --cancel`, on any node, has the effect of an interruption. */
void kmr_ctl_drain_obey_cancel(void *op);

/* Asks kemarid to keep each VM off the node, unless it has just done so. */
void kmr_ctl_drain_renew_moves(struct kmr_ctl_operation *op);

/* Withdraws those requests. */
void kmr_ctl_drain_cancel_moves(struct kmr_ctl_operation *op);

/*
 * Waits until each VM has left the node by way of a spare, or the user has
 * accepted that it has none. The caller holds interruptions (interrupt.h).
 */
kmr_err kmr_ctl_drain_move_vms(struct kmr_ctl_operation *op);

#endif
