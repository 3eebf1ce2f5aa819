/*
 * Kemari: the regions that an unfinished resync has brought in sync
 *
 * The primary keeps this map when the stream breaks, so that the next resync of
 * the same target can skip these regions.  The write-intent bitmap cannot serve
 * for that: it refers to the last standby, which may be another node.
 *
 * A region is "in sync" if it was read and compared, the target has flushed the
 * differences, and neither replica has changed since the read began.
 *
 * All functions are called with kemari_disks.lock held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RESYNC_MAP_H
#define MIGRATION_KEMARI_RESYNC_MAP_H

#include "disks.h"

/**
 * kemari_resync_map_begin:
 *
 * Prepare the maps for a resync of the present peer.  They are emptied unless
 * the previous resync had the same target.
 */
void kemari_resync_map_begin(void);

/**
 * kemari_resync_map_forget:
 *
 * Make the next kemari_resync_map_begin() empty the maps.
 */
void kemari_resync_map_forget(void);

/**
 * kemari_resync_map_invalidate:
 *
 * Note that the replicas may differ in a range.  A guest's write does this
 * twice: when it completes on the primary, and before it is sent to the target.
 */
void kemari_resync_map_invalidate(KemariDisk *disk, int64_t offset,
                                  int64_t bytes);

/**
 * kemari_resync_map_watch:
 *
 * Note that @region is about to be read.
 */
void kemari_resync_map_watch(KemariDisk *disk, size_t region);

/**
 * kemari_resync_map_is_unchanged:
 *
 * Returns true unless @region was invalidated since it was last watched.
 */
bool kemari_resync_map_is_unchanged(const KemariDisk *disk, size_t region);

/**
 * kemari_resync_map_flushed:
 *
 * Note that the target has flushed what the last read of @region has found.
 * @copied means that some block differed.
 */
void kemari_resync_map_flushed(KemariDisk *disk, size_t region, bool copied);

/**
 * kemari_resync_map_is_in_sync:
 *
 * Returns true if a resync may skip @region.
 */
bool kemari_resync_map_is_in_sync(const KemariDisk *disk, size_t region);

/**
 * kemari_resync_map_choose_sample:
 *
 * Set @disk->resync_sample to the region in sync that was copied last.  A
 * target that was rolled back differs there.  Returns false if there is no such
 * region, or if this attempt has already found one equal.
 */
bool kemari_resync_map_choose_sample(KemariDisk *disk);

/**
 * kemari_resync_map_compared:
 *
 * Note that @region was compared, and invalidated if it differs.
 */
void kemari_resync_map_compared(KemariDisk *disk, size_t region);

#endif
