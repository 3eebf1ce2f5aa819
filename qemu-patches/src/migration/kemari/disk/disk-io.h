/*
 * Kemari: I/O on the local replica that bypasses the journal
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISK_IO_H
#define MIGRATION_KEMARI_DISK_IO_H

#include "system/block-divert.h"
#include "disks.h"

/**
 * kemari_disk_submit:
 *
 * Execute @op without journaling it.  Returns 0 or -errno.  Called in the main
 * loop.
 */
int coroutine_fn kemari_disk_submit(KemariDisk *disk, const BlkOp *op);

/**
 * kemari_disk_read:
 *
 * Read into @buf.  Returns 0, -errno, or 1 if the range is a hole, in which
 * case @buf is untouched.  Called in the main loop.
 */
int coroutine_fn kemari_disk_read(KemariDisk *disk, int64_t offset,
                                  int64_t bytes, uint8_t *buf);

/**
 * kemari_disk_hole_size:
 *
 * Returns how many bytes from @offset on are known to be zero, at most 16 GiB.
 * Called in the main loop.
 */
int64_t coroutine_fn kemari_disk_hole_size(KemariDisk *disk, int64_t offset);

#endif
