/*
 * Kemari: discard requests on replicated disks
 *
 * Discarded data is undefined, but the replicas must stay identical.  So a
 * pair turns a discard into a write of zeroes.  Many devices (thin volumes,
 * SATA disks) can zero only by writing, and fstrim would fill them.  If either
 * side has such a disk, the pair ignores discards.
 *
 * Support can be detected only by trying.  So the first discard of a stream is
 * small, and the standby reports its limits after each checkpoint with a
 * discard.
 *
 * The primary's journal.c sends each such write to the standby as a record in
 * the next checkpoint, and replay.c repeats it there; see disks.h.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "qemu/bswap.h"
#include "qemu/error-report.h"
#include "qemu/lockable.h"
#include "qemu/units.h"
#include "system/block-backend.h"
#include "migration/kemari/base/backup-filter.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/records.h"
#include "disk-discard.h"
#include "disk-io.h"
#include "disks.h"

/* A block device behind the page cache does not show its sector size. */
#define MIN_ALIGN (4 * KiB)

/*
 * Raises the alignment of discards.  An @align that is 0 or unusable disables
 * them.  Called with kemari_disks.lock held.
 */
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
                    "without writing, so discarded blocks could differ between "
                    "the replicas", disk->name, side);
    }
}

void kemari_disk_discard_attach(KemariDisk *disk)
{
    BlockDriverState *bs = kemari_blk_bs(disk->blk);
    uint32_t align = MAX(bs->bl.pwrite_zeroes_alignment,
                         bs->bl.request_alignment);

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    disk->discard_tried = false;
    /*
     * Discards need discard=unmap, and a driver that can refuse slow zeroing.
     */
    disk->discard_align = bs->open_flags & BDRV_O_UNMAP ? MIN_ALIGN : 0;
    require_align(disk, bs->supported_zero_flags & BDRV_REQ_NO_FALLBACK ?
                        align : 0, "this side");
}

int coroutine_fn kemari_disk_discard(KemariDisk *disk, BlockBackend *blk,
                                     BlkOp op)
{
    int ret;

    op.flags |= BDRV_REQ_NO_FALLBACK;
    /* Both calls write to the local image. */
    ret = blk ? blk_co_carry_out(blk, &op) : kemari_disk_submit(disk, &op);
    if (ret != -ENOTSUP) {
        return ret;
    }
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        require_align(disk, 0, "this side");
    }
    /*
     * The primary may already have zeroed some of the range, so write the
     * zeroes.
     */
    op.flags &= ~BDRV_REQ_NO_FALLBACK;
    return blk ? blk_co_carry_out(blk, &op) : kemari_disk_submit(disk, &op);
}

static bool has_discard(const KemariRecords *records, unsigned disk)
{
    for (unsigned i = 0; i < records->headers->len; i++) {
        const KemariRecord *record = &g_array_index(records->headers,
                                                    KemariRecord, i);

        if (record->flags & KEMARI_RECORD_DISCARD && record->disk == disk) {
            return true;
        }
    }
    return false;
}

bool kemari_disk_discard_send_limits(QIOChannel *ioc,
                                     const KemariRecords *records, Error **errp)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        uint32_t align;

        if (records && !has_discard(records, i)) {
            continue;
        }
        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            align = cpu_to_be32(kemari_disks.disk[i]->discard_align);
        }
        if (!kemari_channel_send(ioc, &align, sizeof(align), errp)) {
            return false;
        }
    }
    return true;
}

bool kemari_disk_discard_recv_limits(QIOChannel *ioc,
                                     const KemariRecords *records, Error **errp)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        uint32_t align;

        if (records && !has_discard(records, i)) {
            continue;
        }
        if (!kemari_channel_recv(ioc, &align, sizeof(align), errp)) {
            return false;
        }
        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            require_align(disk, be32_to_cpu(align), "the standby");
            /* With @records, both sides have now tried a discard. */
            disk->discard_tried = records != NULL;
        }
    }
    return true;
}
