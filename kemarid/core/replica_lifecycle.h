/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_REPLICA_LIFECYCLE_H
#define KMR_CORE_REPLICA_LIFECYCLE_H

/*
 * Opens, updates and closes the metadata of this node's replica (replica.h).
 *
 * The "store" is the daemon's helper that reads and writes the metadata file.
 */

#include "core/step.h"

/*
 * Handles FORCE_BOOT, DISCARD, INSPECT, REPLICA, DAMAGE, RESUMING and IN_SYNC.
 */
void kmr_replica_lifecycle_on_event(struct kmr_step *step);

/* Discards the last inspection. The node cannot boot before the next one. */
void kmr_replica_lifecycle_invalidate(struct kmr_pair *pair);

/* Reacts to damaged images and issues store requests. Call it in every step. */
void kmr_replica_lifecycle_reconcile(struct kmr_step *step);

#endif
