/*
 * Kemari: online verification and repair of replicated disks
 *
 * A verification run compares the primary's disks with the standby's while the
 * guest runs, one range at a time.  The primary starts a "scan", which hashes
 * each block of the range, and asks the standby with the next checkpoint to do
 * the same.  A block that the guest wrote meanwhile is scanned again.  Any
 * other block whose hashes differ is a "mismatch" (mismatch.h).  A repair
 * overwrites it with the primary's data.
 *
 * The functions are called in the primary's stream thread, unless they require
 * kemari_disks.lock.  The link thread may send and receive while it waits.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISK_VERIFY_H
#define MIGRATION_KEMARI_DISK_VERIFY_H

#include "io/channel.h"
#include "disks.h"

/**
 * kemari_disk_verify_written:
 *
 * Note that a guest write has completed with @ret.  Called with
 * kemari_disks.lock held.
 */
void kemari_disk_verify_written(KemariDisk *disk, int64_t offset, int64_t bytes,
                                int ret);

/**
 * kemari_disk_verify_step:
 *
 * Advance the verification before a checkpoint is taken.  Returns true if that
 * checkpoint needs KEMARI_CKPT_SCAN.
 */
bool kemari_disk_verify_step(void);

/**
 * kemari_disk_verify_delay_ms:
 *
 * Returns the time until the next step is due, or UINT32_MAX if none is.
 */
uint32_t kemari_disk_verify_delay_ms(void);

/**
 * kemari_disk_verify_send:
 *
 * Send the scan request that follows a checkpoint with KEMARI_CKPT_SCAN.
 */
bool kemari_disk_verify_send(QIOChannel *ioc, Error **errp);

/**
 * kemari_disk_verify_recv:
 *
 * Receive the reply that follows the acknowledgement of such a checkpoint.
 */
bool kemari_disk_verify_recv(QIOChannel *ioc, Error **errp);

/**
 * kemari_disk_verify_begin_stream:
 *
 * Prepare for a new standby.  A leftover run ends as in
 * kemari_disk_verify_end_stream().  Fails if the table of mismatches has
 * overflowed, because the resync could not tell which blocks to spare.
 */
bool kemari_disk_verify_begin_stream(Error **errp);

/**
 * kemari_disk_verify_end_stream:
 *
 * Abort a running comparison.  A running repair leaves its remaining blocks to
 * the next resync, or is aborted if the guest has @powered_off.  Called with
 * the BQL held.
 */
void kemari_disk_verify_end_stream(bool powered_off);

#endif
