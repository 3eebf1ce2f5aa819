/*
 * Kemari: the coarse write-intent bitmap that survives a crash
 *
 * The bitmaps of write-intent.h are lost with the last QEMU.  So each side also
 * marks the extents that it writes to in a file, like DRBD's activity log.  An
 * extent is a run of regions.  Two rules apply to each side by itself:
 *
 * - A mark is durable before a write to its extent reaches the local image.
 * - A mark is cleared only if both replicas were equal and flushed in that
 *   extent at some time after the last local write.
 *
 * Each join gives both files a new pairing ID.  While they have the same one,
 * the replicas can differ only in extents that at least one of them marks.
 *
 * Without x-kemari-open-bitmap, nothing is marked.  The functions are called
 * with kemari_disks.lock held, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_EXTENTS_H
#define MIGRATION_KEMARI_EXTENTS_H

#include "io/channel.h"
#include "disks.h"

/**
 * kemari_extents_attach:
 *
 * Follow a new list in kemari_disks.  Called with the BQL held, too.
 */
void kemari_extents_attach(void);

/**
 * kemari_extents_try_mark:
 *
 * Mark the extents of a write.  Returns true if it may reach the local image.
 */
bool kemari_extents_try_mark(const KemariDisk *disk, int64_t offset,
                             int64_t bytes);

/**
 * kemari_extents_mark:
 *
 * Wait until a write to the range may reach the local image.  Called without
 * kemari_disks.lock.
 */
void coroutine_fn kemari_extents_mark(KemariDisk *disk, int64_t offset,
                                      int64_t bytes);

/**
 * kemari_extents_handshake:
 *
 * Exchange the pairings, and pass the standby's marks to the primary.  Called
 * in the stream thread, without kemari_disks.lock.
 */
bool kemari_extents_handshake(QIOChannel *ioc, Error **errp);

/**
 * kemari_extents_plan:
 *
 * Returns true if the two files cover all differences between the replicas.  An
 * event reports the result.
 */
bool kemari_extents_plan(void);

/**
 * kemari_extents_is_marked:
 *
 * Returns true if either side has marked the extent of @region.  This function
 * and the next one need a successful kemari_extents_plan().
 */
bool kemari_extents_is_marked(const KemariDisk *disk, size_t region);

/**
 * kemari_extents_sample:
 *
 * Returns a region that was written shortly before its mark was cleared.  An
 * older image differs there.
 */
size_t kemari_extents_sample(const KemariDisk *disk);

/**
 * kemari_extents_joined:
 *
 * Begin a new pairing, and start to clear the marks.
 */
void kemari_extents_joined(void);

/**
 * kemari_extents_count_clear:
 *
 * Note that the standby has executed a CLEAR record.
 */
void kemari_extents_count_clear(void);

/**
 * kemari_extents_distrust:
 *
 * Start to empty the file, because the replicas differ outside the marks.
 */
void kemari_extents_distrust(void);

/**
 * kemari_extents_forget:
 *
 * Empty the file before a disk changes without marks.  This blocks, and drops
 * the lock meanwhile.
 */
void kemari_extents_forget(void);

/**
 * kemari_extents_disk_removed:
 *
 * Start to empty the file, because another image may take the disk's place.
 * Called with the BQL held, and without kemari_disks.lock.
 */
void kemari_extents_disk_removed(void);

/**
 * kemari_extents_revoke:
 *
 * Execute a REVOKE record: wait until the standby's file is empty.  Called
 * without kemari_disks.lock.
 */
void coroutine_fn kemari_extents_revoke(void);

/**
 * kemari_extents_revoked:
 *
 * Note that the standby has acknowledged a REVOKE record.  This may drop the
 * lock.
 */
void kemari_extents_revoked(void);

#endif
