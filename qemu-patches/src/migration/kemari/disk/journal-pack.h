/*
 * Kemari: packing of the journal into a checkpoint
 *
 * The functions take kemari_disks.lock themselves, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_JOURNAL_PACK_H
#define MIGRATION_KEMARI_JOURNAL_PACK_H

#include "system/block-divert.h"
#include "migration/kemari/stream/records.h"
#include "journal-queue.h"

/**
 * kemari_journal_copy_data:
 *
 * Copy the data of @op into @e, and note its guest pages.  This does not
 * yield, so no checkpoint can separate it from the admission of the write.
 */
void kemari_journal_copy_data(KemariEntry *e, BlockBackend *blk,
                              const BlkOp *op);

/**
 * kemari_journal_cut:
 *
 * Assign the queued records to the current checkpoint.  With @defer, they wait
 * for a later one, like the writes in flight.  Called in each freeze.
 */
void kemari_journal_cut(bool defer);

/**
 * kemari_journal_pack:
 *
 * Fill @records with the records of the last cut.  Requests that were
 * concurrent here may be concurrent on the standby; barriers mark all the
 * others.  Called after each kemari_journal_cut(), without the BQL, and before
 * the shadows change again.
 */
KemariCut kemari_journal_pack(KemariRecords *records);

/**
 * kemari_journal_note_progress:
 *
 * Update the backlog with the reply to @cut.  Returns how many entries ever
 * queued are replayed.  Called with kemari_disks.lock held.
 */
uint64_t kemari_journal_note_progress(const KemariCut *cut,
                                      KemariProgress progress);

#endif
