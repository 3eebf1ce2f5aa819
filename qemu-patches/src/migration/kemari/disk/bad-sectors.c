/*
 * Kemari: bad sectors that the guest runs into
 *
 * Few layers of a storage stack keep a medium error apart from a lost path.  So
 * a sector is bad only if it keeps failing, and the rest of the disk works both
 * before and after that.  An outage that begins or ends meanwhile fails one of
 * those tests, and stops the guest.  So can random errors, and so does a lost
 * reservation.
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

/*
 * On a path that loses requests at random, one of those parts is likely to
 * fail.  So its sector is tried so many times more, or for so long.
 */
#define MAX_CONFIRMATIONS 8
#define CONFIRMATION_US G_USEC_PER_SEC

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
 * part *@failed.
 */
static int coroutine_fn repeat(BlockBackend *blk, const BlkOp *op,
                               BlkOp *failed)
{
    int64_t sector = MAX(blk_get_request_alignment(blk), BDRV_SECTOR_SIZE);
    int64_t step = ROUND_UP(DIV_ROUND_UP(op->bytes, N_PARTS), sector);
    int ret = 0;

    for (int64_t at = 0; at < op->bytes && ret >= 0; at += step) {
        BlkOp part = *op;

        part.offset += at;
        part.qiov_offset += op->qiov ? at : 0;
        part.bytes = MIN(step, op->bytes - at);
        *failed = part;
        ret = blk_co_repeat(blk, &part);
        if (may_be_bad_sector(ret) && part.bytes > sector) {
            ret = repeat(blk, &part, failed);
        }
    }
    return ret;
}

static bool coroutine_fn keeps_failing(BlockBackend *blk, const BlkOp *sector)
{
    int64_t end_us = g_get_monotonic_time() + CONFIRMATION_US;
    unsigned n = 0;

    do {
        if (!may_be_bad_sector(blk_co_repeat(blk, sector))) {
            return false;
        }
    } while (++n < MAX_CONFIRMATIONS && g_get_monotonic_time() < end_us);
    return true;
}

static int coroutine_fn examine(BlockBackend *blk, const BlkOp *op, int ret)
{
    bool write = op->kind == BLK_OP_WRITE;
    AioContext *home;
    BlkOp sector;
    bool stops;

    if (!may_be_bad_sector(ret) || !op->bytes ||
        blk_get_on_error(blk, !write) != BLOCKDEV_ON_ERROR_STOP ||
        !migrate_get_current()->kemari_pin_disks ||
        !kemari_disk_probe_works(blk, write)) {
        return ret;
    }
    ret = repeat(blk, op, &sector);
    if (!may_be_bad_sector(ret) || !keeps_failing(blk, &sector) ||
        !kemari_disk_probe_works(blk, write)) {
        return ret;
    }
    /* A repeated write may have been held, and followed its disk elsewhere. */
    home = qemu_get_current_aio_context();
    aio_co_reschedule_self(qemu_get_aio_context());
    stops = announce(blk, sector.offset, write);
    aio_co_reschedule_self(home);
    return stops ? ret : -BLK_ERRNO_LOST;
}

static void __attribute__((constructor)) kemari_bad_sectors_init(void)
{
    blk_error_filter = examine;
}
