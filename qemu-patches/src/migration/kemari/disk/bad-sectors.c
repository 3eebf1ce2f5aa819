/*
 * Kemari: bad sectors that the guest runs into
 *
 * Few layers of a storage stack keep a medium error apart from a lost path.  So
 * a sector is bad only if it fails again, and the rest of the disk works both
 * before and after that.  An outage that begins or ends meanwhile fails one of
 * those tests, and stops the guest.  So does a lost reservation.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/aio.h"
#include "block/bad-sectors.h"
#include "migration/migration.h"
#include "qapi/qapi-events-kemari.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"
#include "bad-sectors.h"
#include "disk-probe.h"
#include "disks.h"
#include "journal-queue.h"
#include "shared-images.h"
#include "write-intent.h"

/*
 * A disk needs seconds for each failure.  So a request is repeated in many
 * parts, of which only one fails, rather than in halves.
 */
#define N_PARTS 64

/* The guest gets the error for further sectors, without an event. */
#define MAX_KNOWN 1024

typedef struct KemariKnownSector {
    const BlockBackend *blk;    /* only compared, so it may be gone */
    int64_t offset;
    bool stops;
} KemariKnownSector;

/* Protected by BQL */
static struct {
    uint64_t pair;              /* see current_pair() */
    unsigned n;
    KemariKnownSector sector[MAX_KNOWN];
} known;

/* Returns the journal's session if the standby has a current replica, or 0. */
static uint64_t current_pair(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return kemari_journal.joined ? kemari_journal.session : 0;
}

/* Each new standby is another chance for each sector. */
static void forget_other_pair(void)
{
    uint64_t pair = current_pair();

    if (known.pair != pair) {
        known.pair = pair;
        known.n = 0;
    }
}

static KemariKnownSector *find_known(const BlockBackend *blk, int64_t offset)
{
    for (unsigned i = 0; i < known.n; i++) {
        if (known.sector[i].blk == blk && known.sector[i].offset == offset) {
            return &known.sector[i];
        }
    }
    return NULL;
}

/* Announces a bad sector, and returns true if it stops the guest. */
static bool announce(BlockBackend *blk, int64_t offset, bool write)
{
    KemariKnownSector *sector;

    forget_other_pair();
    sector = find_known(blk, offset);
    if (sector ? !sector->stops : known.n == MAX_KNOWN) {
        return false;
    }
    if (!sector) {
        sector = &known.sector[known.n++];
        *sector = (KemariKnownSector) { blk, offset, .stops = known.pair };
    }
    qapi_event_send_kemari_bad_sector(kemari_blk_name(blk), offset, write,
                                      sector->stops);
    return sector->stops;
}

void kemari_bad_sectors_give_up(void)
{
    for (unsigned i = 0; i < known.n; i++) {
        known.sector[i].stops = false;
    }
}

void kemari_bad_sectors_mark(void)
{
    forget_other_pair();
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned d = 0; d < kemari_disks.n; d++) {
        KemariDisk *disk = kemari_disks.disk[d];

        for (unsigned i = 0; i < known.n; i++) {
            if (known.sector[i].blk == disk->blk) {
                kemari_write_intent_mark(disk, known.sector[i].offset, 1);
                disk->failed = true; /* The change log would not cover it. */
            }
        }
    }
}

/* Besides EIO, Linux has codes for a medium error and for a wrong checksum. */
static bool may_be_bad_sector(int ret)
{
    return ret == -EIO || ret == -ENODATA || ret == -EILSEQ || ret == -EBADMSG;
}

/*
 * Repeats @op in parts, down to one sector.  Returns 0, or the error of the
 * part at *@offset.
 */
static int coroutine_fn repeat(BlockBackend *blk, const BlkOp *op,
                               int64_t *offset)
{
    int64_t sector = MAX(blk_get_request_alignment(blk), BDRV_SECTOR_SIZE);
    int64_t step = ROUND_UP(DIV_ROUND_UP(op->bytes, N_PARTS), sector);
    int ret = 0;

    for (int64_t at = 0; at < op->bytes && ret >= 0; at += step) {
        BlkOp part = *op;

        part.offset += at;
        part.qiov_offset += op->qiov ? at : 0;
        part.bytes = MIN(step, op->bytes - at);
        *offset = part.offset;
        ret = blk_co_repeat(blk, &part);
        if (may_be_bad_sector(ret) && part.bytes > sector) {
            ret = repeat(blk, &part, offset);
        }
    }
    return ret;
}

static int coroutine_fn examine(BlockBackend *blk, const BlkOp *op, int ret)
{
    AioContext *home = qemu_get_current_aio_context();
    bool write = op->kind == BLK_OP_WRITE;
    int64_t offset;
    bool stops;

    if (!may_be_bad_sector(ret) || !op->bytes ||
        blk_get_on_error(blk, !write) != BLOCKDEV_ON_ERROR_STOP ||
        !migrate_get_current()->kemari_pin_disks ||
        !kemari_disk_probe_works(blk, write)) {
        return ret;
    }
    ret = repeat(blk, op, &offset);
    if (!may_be_bad_sector(ret) || !kemari_disk_probe_works(blk, write)) {
        return ret;
    }
    aio_co_reschedule_self(qemu_get_aio_context());
    stops = announce(blk, offset, write);
    aio_co_reschedule_self(home);
    return stops ? ret : -BLK_ERRNO_LOST;
}

static void __attribute__((constructor)) kemari_bad_sectors_init(void)
{
    blk_error_filter = examine;
}
