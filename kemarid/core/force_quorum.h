/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_FORCE_QUORUM_H
#define KMR_CORE_FORCE_QUORUM_H

/*
 * Lets a running guest go on after a majority of its voters is lost for good.
 * The operator vouches that each node outside of corosync is off. See
 * "Overriding the record" in docs/design/ownership.md.
 */

#include "core/pair.h"

struct kmr_step;

/*
 * Returns true if the override is allowed on this node. Otherwise it writes the
 * reason into KMR_REASON_MAX bytes. The caller checks kmr_group_is_complete(),
 * so that no online node has a newer record.
 */
bool kmr_force_quorum_is_allowed(const struct kmr_pair *pair, char *ret_reason);

/* Returns true if the override gives up the other QEMU of a broken pair. */
bool kmr_force_quorum_abandons_peer(const struct kmr_pair *pair);

/* Handles a FORCE_QUORUM event. A refusal is logged. */
void kmr_force_quorum_apply(struct kmr_step *step);

#endif
