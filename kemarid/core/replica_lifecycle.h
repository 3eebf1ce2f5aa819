/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_REPLICA_LIFECYCLE_H
#define KMR_CORE_REPLICA_LIFECYCLE_H

/*
 * Opens, updates and closes the metadata of this node's replica (replica.h).
 *
 * The "store" is the daemon's helper that reads and writes the metadata file.
 *
 * A replica is one node's copy of a VM's disks. Its metadata tells which
 * version of the data it holds, so that the VM neither boots from old data nor
 * overwrites newer data. The VM's state machine (pair.h) calls this module.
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
