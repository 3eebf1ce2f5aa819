/*
 * Kemari: the write-intent bitmaps of replicated disks, on the primary
 *
 * Each side has a bitmap of the regions (4 MiB) in which the two copies of a
 * disk may differ.  After a failure, only these dirty regions need comparing.
 *
 * Once the standby can take over, the primary writes to a region only after the
 * standby has marked it dirty too.  So either survivor knows all that the other
 * may have written.  A periodic pass clears the regions that were not written
 * since the previous pass, after both sides have flushed.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_WRITE_INTENT_H
#define MIGRATION_KEMARI_WRITE_INTENT_H

#include "disks.h"

/**
 * kemari_write_intent_begin:
 *
 * Prepare @disk for a new standby, after the handshake.  Called with
 * kemari_disks.lock held.
 */
void kemari_write_intent_begin(KemariDisk *disk);

/**
 * kemari_write_intent_clear_unused:
 *
 * Clear the marks ahead of the writer on all disks, before a handover.
 */
void kemari_write_intent_clear_unused(void);

/**
 * kemari_write_intent_request:
 *
 * Ask the standby to mark @region dirty.  Called with kemari_disks.lock held.
 */
void kemari_write_intent_request(KemariDisk *disk, size_t region);

/**
 * kemari_write_intent_mark:
 *
 * Mark the regions of a write dirty.  Returns false if the write must wait
 * until the standby has done the same.  Called with kemari_disks.lock held.
 */
bool kemari_write_intent_mark(KemariDisk *disk, int64_t offset, int64_t bytes);

/**
 * kemari_write_intent_acknowledged:
 *
 * Update the bitmaps after the standby has received @records, and has replayed
 * @n_replayed entries of the journal.  Called with kemari_disks.lock held,
 * which it may drop.
 */
void kemari_write_intent_acknowledged(const KemariRecords *records,
                                      uint64_t n_replayed);

/**
 * kemari_write_intent_schedule:
 *
 * Schedule the next pass that clears idle regions.
 */
void kemari_write_intent_schedule(void);

/**
 * kemari_write_intent_clear_idle:
 *
 * Start to clear the idle regions of all disks.  This is a timer callback;
 * @opaque is unused.
 */
void kemari_write_intent_clear_idle(void *opaque);

#endif
