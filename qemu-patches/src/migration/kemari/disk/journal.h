/*
 * Kemari: the primary's journal of writes to replicated disks
 *
 * The primary and the standby each have a copy of the disks.  The primary
 * executes a guest's write or flush on its own copy, and queues a record of it
 * in the journal.  The next checkpoint carries the queued records to the
 * standby, which repeats them.  The journal's capacity, the "window", adapts to
 * the speed of the standby's disks.
 *
 * Each connection to a standby is a "session", and has three stages:
 *
 * 1. The resync (resync.h) updates the standby's disks.  That standby gives no
 *    protection yet, so the guest should not wait for it.  If the journal is
 *    full, a write is "skipped": it is executed without a record, and the next
 *    pass of the resync copies its data.
 *
 * 2. The "join" is the first checkpoint from which the standby may take over.
 *    It carries the write-intent bitmaps, which list the regions in which the
 *    two copies may differ.  After a takeover, the standby needs them to resync
 *    the old primary without comparing whole disks.
 *
 * 3. From then on, every write needs a record.  If the journal is full, or the
 *    standby's bitmap lacks the region, a write is "held": it waits for a
 *    checkpoint before it touches the disk.
 *
 * A "freeze" is the pause of the guest in which a checkpoint is captured.
 *
 * The functions take kemari_disks.lock themselves, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_JOURNAL_H
#define MIGRATION_KEMARI_JOURNAL_H

#include "system/block-divert.h"
#include "migration/kemari/stream/records.h"
#include "backlog.h"
#include "disks.h"

/**
 * kemari_journal_request:
 *
 * Execute and journal a guest request.  This is the BlkDivertFunc of the
 * KemariDisk @opaque.  Returns 0 or -errno.
 */
int coroutine_fn kemari_journal_request(void *opaque, BlockBackend *blk,
                                        const BlkOp *op);

/**
 * kemari_journal_begin:
 *
 * Start a session; writes may be held from now on.  Called in the first freeze
 * of a stream.
 */
void kemari_journal_begin(void);

/**
 * kemari_journal_end:
 *
 * End the session, and drop the queued records.  Called with the BQL held,
 * before the held writes are released.
 */
void kemari_journal_end(void);

/**
 * kemari_journal_throttle:
 *
 * Hold the writes that do not fit during the resync, instead of skipping them.
 * This slows the guest to the speed of the standby's disks.
 */
void kemari_journal_throttle(void);

/**
 * kemari_journal_end_resync:
 *
 * Try to end the resync after a pass.  Returns true if the journal covers all
 * that the standby lacks, and is small enough for the join.  No write is
 * skipped after that.
 */
bool kemari_journal_end_resync(void);

/**
 * kemari_journal_join:
 *
 * Queue a flush of each disk, and records that mark its dirty regions in the
 * standby's write-intent bitmap.  Called in the freeze for the join.
 */
void kemari_journal_join(void);

/**
 * kemari_journal_acknowledged:
 *
 * Update the write-intent bitmaps and the window.  The standby has received
 * the @records of @cut, and has taken @ack_us to report this @progress.
 */
void kemari_journal_acknowledged(const KemariRecords *records,
                                 const KemariCut *cut, KemariProgress progress,
                                 int64_t ack_us);

#endif
