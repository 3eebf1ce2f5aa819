/*
 * Kemari: discard requests on replicated disks
 *
 * Discarded data is undefined, but the primary's and the standby's copies of a
 * disk must stay identical.  So both write zeroes instead.  If either disk can
 * do that only by writing every byte, discards are ignored.
 *
 * Only an attempt shows what a disk supports.  So the standby reports its
 * "limits", the alignment that each disk needs, in the handshake and after each
 * checkpoint whose disk operations (records.h) include a discard.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISK_DISCARD_H
#define MIGRATION_KEMARI_DISK_DISCARD_H

#include "io/channel.h"
#include "system/block-divert.h"
#include "migration/kemari/stream/records.h"
#include "disks.h"

/**
 * kemari_disk_discard_attach:
 *
 * Reset the discard limits of @disk to the local ones.  Called with the BQL
 * held, before each stream.
 */
void kemari_disk_discard_attach(KemariDisk *disk);

/**
 * kemari_disk_discard:
 *
 * Execute @op, a write of zeroes that replaces a discard.  @blk has diverted
 * the request, or is NULL on the standby.  Returns 0 or -errno.
 */
int coroutine_fn kemari_disk_discard(KemariDisk *disk, BlockBackend *blk,
                                     BlkOp op);

/**
 * kemari_disk_discard_send_limits:
 *
 * Send the discard alignment of each disk that has a discard in @records,
 * after their acknowledgement.  In the handshake, @records is NULL and selects
 * all disks.
 */
bool kemari_disk_discard_send_limits(QIOChannel *ioc,
                                     const KemariRecords *records,
                                     Error **errp);

/**
 * kemari_disk_discard_recv_limits:
 *
 * Receive and apply what kemari_disk_discard_send_limits() has sent for
 * @records.
 */
bool kemari_disk_discard_recv_limits(QIOChannel *ioc,
                                     const KemariRecords *records,
                                     Error **errp);

#endif
