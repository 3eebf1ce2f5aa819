/*
 * Kemari: mirrored reads on the primary
 *
 * What the guest reads from a replicated disk would cross the link with its
 * dirty pages.  So the standby repeats a large read, and both sides put the
 * data into their dictionaries before the guest gets it (read-orders.h).  The
 * checkpoints then find each copy of it there, and no page is tracked.
 *
 * The guest always gets the data of the primary's replica.  It waits for the
 * standby no longer than that data would take on the link.  An error, a
 * difference or a late answer only means that the pages cross as usual.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_MIRROR_H
#define MIGRATION_KEMARI_MIRROR_H

#include "qemu/event_notifier.h"
#include "disks.h"

/**
 * kemari_mirror_begin:
 *
 * Begin to mirror reads, if this stream allows that.  @work is set whenever
 * kemari_mirror_has_orders() may have become true in another thread.
 */
void kemari_mirror_begin(EventNotifier *work);

/**
 * kemari_mirror_end:
 *
 * Let all waiting reads proceed.  Called once the link thread has ended.
 */
void kemari_mirror_end(void);

/**
 * kemari_mirror_read:
 *
 * Execute the guest's read @op.  Returns 0 or -errno.
 */
int coroutine_fn kemari_mirror_read(KemariDisk *disk, BlockBackend *blk,
                                    const BlkOp *op);

/**
 * kemari_mirror_has_orders:
 *
 * Returns true if the next function has work.  Called in the link thread.
 */
bool kemari_mirror_has_orders(void);

/**
 * kemari_mirror_send_orders:
 *
 * Order the new reads, and conclude one that both sides have done.  Called in
 * the link thread, with the channel, where read-orders.h allows an order.
 */
bool kemari_mirror_send_orders(QIOChannel *ioc, Error **errp);

/**
 * kemari_mirror_captured:
 *
 * Note that a capture has taken the pages of all reads so far.  Returns a mark
 * for the next function.
 */
uint64_t kemari_mirror_captured(void);

/**
 * kemari_mirror_sent:
 *
 * Note that the capture of @mark is sent, so that its reads may leave the
 * dictionary.
 */
void kemari_mirror_sent(uint64_t mark);

/**
 * kemari_mirror_measure:
 *
 * Note that the link has carried a message of @bytes in @us.
 */
void kemari_mirror_measure(uint64_t bytes, int64_t us);

#endif
