/*
 * Kemari: the standby's store for a checkpoint that arrives in parts
 *
 * If the dirty pages exceed the staging buffer, the primary holds the vCPUs and
 * sends most pages ahead of their checkpoint, in "parts".  It needs no further
 * memory for that.  The standby must keep the parts out of guest RAM until the
 * checkpoint is complete, because it may have to resume from the previous one.
 *
 * All functions are called in the standby's stream thread.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_PARTS_H
#define MIGRATION_KEMARI_PARTS_H

#include "io/channel.h"
#include "checkpoint.h"

/**
 * kemari_parts_store:
 *
 * Store a copy of the pages in the part @c.  Fails if the host or the cgroup
 * would run short of memory, or if the parts exceed twice the guest's RAM.
 */
bool kemari_parts_store(QIOChannel *ioc, KemariCheckpoint *c, Error **errp);

/**
 * kemari_parts_are_stored:
 *
 * Returns true if parts are waiting for their checkpoint.
 */
bool kemari_parts_are_stored(void);

/**
 * kemari_parts_apply:
 *
 * Copy the parts to guest RAM and free them, with a heartbeat after each.
 * Called after their checkpoint is committed, and before it is applied.
 */
void kemari_parts_apply(QIOChannel *ioc);

/**
 * kemari_parts_drop:
 *
 * Free the parts of an incomplete checkpoint.
 */
void kemari_parts_drop(void);

#endif
