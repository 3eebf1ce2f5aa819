/*
 * Kemari: discards on own disks
 *
 * What is discarded may read as anything, but both disks have to stay equal.
 * So a pair turns a discard into zeroes.  Many devices can zero only by writing
 * (thin volumes, SATA disks), and an fstrim would fill them.  If either side
 * has such a disk, the pair ignores discards.
 *
 * Only trying tells.  So the first discard of a stream is a small one, and the
 * standby reports its limits again after each checkpoint with a discard.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-disks.h"
#include "block/block_int.h"
#include "qemu/bswap.h"
#include "qemu/error-report.h"
#include "system/block-backend.h"

/* The first version of the stream in which a standby reports its limits */
#define DISCARD_VERSION 17

/* A block device behind the page cache does not show its sector size. */
#define MIN_ALIGN (4 * KiB)

/* With the lock.  0, or an alignment that we can't use, ends all discards. */
static void require_align(KemariDisk *disk, uint32_t align, const char *side)
{
    if (!disk->discard_align) {
        return;
    }
    if (is_power_of_2(align) && align <= KEMARI_REGION_SIZE) {
        disk->discard_align = MAX(disk->discard_align, align);
    } else {
        disk->discard_align = 0;
        warn_report("the pair ignores discards of disk '%s': %s can't zero "
                    "without writing", disk->name, side);
    }
}

void kemari_discard_attach(KemariDisk *disk)
{
    BlockDriverState *bs = blk_bs(disk->blk);
    uint32_t align = MAX(bs->bl.pwrite_zeroes_alignment,
                         bs->bl.request_alignment);

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    disk->discard_tried = false;
    disk->discard_align = bs->open_flags & BDRV_O_UNMAP ? MIN_ALIGN : 0;
    require_align(disk, bs->supported_zero_flags & BDRV_REQ_NO_FALLBACK ?
                        align : 0, "this side");
}

int coroutine_fn kemari_discard(KemariDisk *disk, BlockBackend *blk, BlkOp op)
{
    int ret;

    op.flags |= BDRV_REQ_NO_FALLBACK;
    ret = blk ? blk_co_carry_out(blk, &op) : kemari_disk_do(disk, &op);
    if (ret != -ENOTSUP) {
        return ret;
    }
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        require_align(disk, 0, "this side");
    }
    /* The primary has zeroed it, or may have zeroed a part. */
    op.flags &= ~BDRV_REQ_NO_FALLBACK;
    return blk ? blk_co_carry_out(blk, &op) : kemari_disk_do(disk, &op);
}

static bool has_discard(const KemariLines *lines, unsigned disk)
{
    for (unsigned i = 0; i < lines->lines->len; i++) {
        const KemariLine *line = &g_array_index(lines->lines, KemariLine, i);

        if (line->flags & KEMARI_LINE_DISCARD && line->disk == disk) {
            return true;
        }
    }
    return false;
}

bool kemari_discard_send_limits(QIOChannel *ioc, const KemariLines *lines,
                                Error **errp)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        uint32_t align;

        if (kemari.version < DISCARD_VERSION ||
            (lines && !has_discard(lines, i))) {
            continue;
        }
        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            align = cpu_to_be32(kemari_disks.disk[i]->discard_align);
        }
        if (!kemari_send(ioc, &align, sizeof(align), errp)) {
            return false;
        }
    }
    return true;
}

bool kemari_discard_recv_limits(QIOChannel *ioc, const KemariLines *lines,
                                Error **errp)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        uint32_t align = 0;

        if (lines && !has_discard(lines, i)) {
            continue;
        }
        if (kemari.version >= DISCARD_VERSION &&
            !kemari_recv(ioc, &align, sizeof(align), errp)) {
            return false;
        }
        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            require_align(disk, be32_to_cpu(align), "the standby");
            disk->discard_tried = lines != NULL;
        }
    }
    return true;
}
