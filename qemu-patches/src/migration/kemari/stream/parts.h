/*
 * Kemari: the standby's memory for a checkpoint that arrives in parts
 *
 * If the changes exceed the staging buffer, the primary holds the vCPUs and
 * sends most of them ahead of their checkpoint, in "parts".  It needs no more
 * memory for that.  The standby must keep the parts out of guest RAM until the
 * checkpoint is complete, because it may have to resume from the previous one.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_PARTS_H
#define MIGRATION_KEMARI_PARTS_H

#include "checkpoint.h"

/**
 * kemari_parts_admit:
 *
 * Decide whether the standby can keep @c, to which a part has @added batches.
 * Fails if the host or the cgroup would run short of memory, or if the parts
 * far exceed the guest's RAM.
 */
bool kemari_parts_admit(const KemariCheckpoint *c, size_t added, Error **errp);

#endif
