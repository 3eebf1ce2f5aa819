/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PLACEMENT_H
#define KMR_CORE_PLACEMENT_H

/*
 * Chooses the node for a VM's standby, by hardware health.
 *
 * owner_reconcile.c calls this on the node that runs the guest. Health is a
 * color, as in Pacemaker (health_color.h), and a "peer" is another node as the
 * VM's state machine sees it (pair.h).
 */

#include "core/step.h"

/* Returns true if `peer` could start a standby now. */
bool kmr_placement_is_available(const struct kmr_peer *peer, uint64_t now_ms);

/*
 * Returns the healthiest available node whose kmr_color_rank() is below
 * `rank_limit`, or NULL.
 */
const struct kmr_peer *kmr_placement_best(const struct kmr_pair *pair,
                                          uint64_t now_ms, unsigned rank_limit);

/*
 * Drops a standby on a yellow or red node if a healthier node is available.
 * Returns true while that replacement is in progress.
 */
bool kmr_placement_replace_standby(struct kmr_step *step);

#endif
