/*
 * Kemari: I/O on the local replica that bypasses the journal
 *
 * The standby and the spare write in this way.  The resync and the verification
 * read in this way.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "qemu/lockable.h"
#include "system/block-backend.h"
#include "disk-io.h"
#include "extents.h"

/* These limits bound one search for the end of a hole. */
#define HOLE_MAX_BYTES (16 * GiB)
#define HOLE_MAX_EXTENTS 32

int coroutine_fn kemari_disk_submit(KemariDisk *disk, const BlkOp *op)
{
    if (op->kind == BLK_OP_WRITE || op->kind == BLK_OP_DISCARD) {
        /* A takeover waits for this write, so it can be logged at once. */
        kemari_change_log_add(&kemari_spare_log,
                              (KemariSpan) { disk, op->offset, op->bytes });
        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            disk->last_replayed = op->offset / KEMARI_REGION_SIZE;
        }
        kemari_extents_mark(disk, op->offset, op->bytes);
    }
    return disk->blk ? blk_co_bypass(disk->blk, op) : -ENOMEDIUM;
}

int coroutine_fn kemari_disk_read(KemariDisk *disk, int64_t offset,
                                  int64_t bytes, uint8_t *buf)
{
    QEMUIOVector qiov = QEMU_IOVEC_INIT_BUF(qiov, buf, bytes);
    int64_t pnum;
    int ret;

    if (!disk->blk) {
        return -ENOMEDIUM;
    }
    /* Check for a hole first.  A drained disk is not queried, but just read. */
    ret = blk_in_drain(disk->blk) ? 0 :
          blk_co_block_status_above(disk->blk, NULL, offset, bytes, &pnum,
                                    NULL, NULL);
    if (ret >= 0 && ret & BDRV_BLOCK_ZERO && pnum == bytes) {
        return 1;
    }
    ret = kemari_disk_submit(disk, &(BlkOp) {
                                       .kind = BLK_OP_READ,
                                       .offset = offset,
                                       .bytes = bytes,
                                       .qiov = &qiov,
                                   });
    return MIN(ret, 0);
}

int64_t coroutine_fn kemari_disk_hole_size(KemariDisk *disk, int64_t offset)
{
    int64_t end = MIN(disk->size, offset + HOLE_MAX_BYTES);
    int64_t at = offset, pnum;

    for (int i = 0; i < HOLE_MAX_EXTENTS && at < end; i++, at += pnum) {
        int ret = !disk->blk || blk_in_drain(disk->blk) ? 0 :
                  blk_co_block_status_above(disk->blk, NULL, at, end - at,
                                            &pnum, NULL, NULL);

        if (ret < 0 || !(ret & BDRV_BLOCK_ZERO)) {
            break;
        }
    }
    return at - offset;
}
