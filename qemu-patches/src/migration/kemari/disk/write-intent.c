/*
 * Kemari: the write-intent bitmaps of replicated disks
 *
 * A bitmap records the regions in which two replicas may differ, so that a
 * resync can skip the others.  Linux MD's write-intent bitmap and DRBD's
 * activity log serve the same purpose.
 *
 * In a pair, the primary writes to a region only after the standby has marked
 * it dirty.  So either survivor knows all that the other side may have
 * written, even if that is an isolated primary that keeps running.  A region
 * is cleared when it has been idle for a whole pass and both sides have
 * flushed.
 *
 * These bitmaps are not persistent.  After a boot, the first resync relies on
 * x-kemari-assume-in-sync, or on the coarser bitmaps of extents.h.
 *
 * The standby's bitmap follows the MARK and CLEAR records that the journal
 * sends with the checkpoints.  Until the standby has joined, that is, can take
 * over, regions are marked only locally.  disks.h lists a region's states.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/lockable.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/records.h"
#include "disk-io.h"
#include "disks.h"
#include "extents.h"
#include "journal-queue.h"
#include "mark-ahead.h"
#include "write-intent.h"

static void queue_mark(void *disk, size_t region, bool set)
{
    kemari_journal_queue_region(disk,
                                set ? KEMARI_RECORD_MARK : KEMARI_RECORD_CLEAR,
                                set ? 0 : KEMARI_RECORD_UNWRITTEN, region);
}

void kemari_write_intent_begin(KemariDisk *disk)
{
    KemariMarkAhead *m = &disk->ahead;

    disk->clear_after = 0;
    m->regions = disk->regions;
    m->n_regions = disk->n_regions;
    m->queue = queue_mark;
    m->opaque = disk;
    kemari_mark_ahead_reset(m);
}

void kemari_write_intent_clear_unused(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        kemari_mark_ahead_clear_all(&kemari_disks.disk[i]->ahead);
    }
}

void kemari_write_intent_request(KemariDisk *disk, size_t region)
{
    kemari_mark_ahead_forget(&disk->ahead, region);
    disk->regions[region] = KEMARI_REGION_PENDING;
    kemari_journal_queue_region(disk, KEMARI_RECORD_MARK, 0, region);
}

bool kemari_write_intent_mark(KemariDisk *disk, int64_t offset, int64_t bytes)
{
    bool active = true;

    /* kemari_replica_attach() marks the part by which the disk has grown. */
    bytes = MIN(bytes, disk->size - offset);
    if (bytes <= 0) {
        return true;
    }
    KEMARI_FOREACH_REGION(r, offset, bytes) {
        KemariRegion state = disk->regions[r];

        if (kemari_journal.joined && state == KEMARI_REGION_CLEAN) {
            state = kemari_mark_ahead_first_write(&disk->ahead, r);
            disk->regions[r] = state;
        }

        /*
         * ACTIVE and IDLE regions are already dirty on the standby.  For any
         * other, the write waits for a MARK record, which a PENDING region has
         * already requested.
         */
        if (!kemari_journal.joined) {
            disk->regions[r] = KEMARI_REGION_DIRTY;
        } else if (state == KEMARI_REGION_ACTIVE ||
                   state == KEMARI_REGION_IDLE) {
            disk->regions[r] = KEMARI_REGION_ACTIVE;
        } else {
            active = false;
            if (state != KEMARI_REGION_PENDING) {
                kemari_write_intent_request(disk, r);
            }
        }
    }
    return active;
}

/* The standby applies a CLEAR at once, so its flush must be complete. */
static void clear_if_flushed(KemariDisk *disk, uint64_t n_replayed)
{
    if (!disk->clear_after || n_replayed < disk->clear_after) {
        return;
    }
    disk->clear_after = 0;
    for (size_t r = 0; !disk->failed && r < disk->n_regions; r++) {
        if (disk->regions[r] == KEMARI_REGION_CLEARING) {
            kemari_journal_queue_region(disk, KEMARI_RECORD_CLEAR, 0, r);
        }
    }
}

void kemari_write_intent_acknowledged(const KemariRecords *records,
                                      uint64_t n_replayed)
{
    for (unsigned i = 0; i < records->headers->len; i++) {
        const KemariRecord *record = &g_array_index(records->headers,
                                                    KemariRecord, i);
        KemariDisk *disk = kemari_disks.disk[record->disk];

        /*
         * The standby has updated its write-intent bitmap.  A region that
         * waited for a MARK (PENDING) may now be written (ACTIVE), and one that
         * waited for a CLEAR (CLEARING) is clean.  In any other state, a later
         * change has overtaken this record.
         */
        KEMARI_FOREACH_REGION(r, record->offset, record->bytes) {
            if (record->kind == KEMARI_RECORD_MARK &&
                disk->regions[r] == KEMARI_REGION_PENDING) {
                disk->regions[r] = KEMARI_REGION_ACTIVE;
            } else if (record->kind == KEMARI_RECORD_MARK) {
                kemari_mark_ahead_acknowledged(&disk->ahead, r);
            } else if (record->kind == KEMARI_RECORD_CLEAR &&
                       disk->regions[r] == KEMARI_REGION_CLEARING) {
                kemari_disk_clear_region(disk, r);
            }
        }
        if (record->kind == KEMARI_RECORD_CLEAR) {
            kemari_extents_count_clear();
        } else if (record->kind == KEMARI_RECORD_REVOKE) {
            kemari_extents_revoked();
        }
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        clear_if_flushed(kemari_disks.disk[i], n_replayed);
    }
}

/* This flush bypasses the journal, because no output has to wait for it. */
static void coroutine_fn flush_before_clear(void *opaque)
{
    KemariDisk *disk = opaque;
    int ret = kemari_disk_submit(disk, &(BlkOp) { .kind = BLK_OP_FLUSH });

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_disk_flushed(disk, ret);
    if (disk->clearing_session == kemari_journal.session) {
        disk->clear_after = kemari_journal_cover_writes(disk);
    }
    disk->clearing_session = 0;
}

/*
 * Ages each region by one step.  Returns true if some region is ready to be
 * cleared.
 */
static bool age_regions(KemariDisk *disk)
{
    KemariEntry *e;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (disk->clearing_session || disk->clear_after || disk->failed) {
        return false;
    }
    /* A region with a write in flight must not be cleared. */
    QLIST_FOREACH(e, &disk->writing, next) {
        kemari_write_intent_mark(disk, e->record.offset, e->record.bytes);
    }
    for (size_t r = 0; r < disk->n_regions; r++) {
        if (disk->regions[r] == KEMARI_REGION_ACTIVE) {
            disk->regions[r] = KEMARI_REGION_IDLE;
        } else if (disk->regions[r] == KEMARI_REGION_IDLE) {
            disk->regions[r] = KEMARI_REGION_CLEARING;
            /* It is cleared only if this stream is still running. */
            disk->clearing_session = kemari_journal.session;
        }
    }
    kemari_mark_ahead_age(&disk->ahead);
    return disk->clearing_session;
}

void kemari_write_intent_schedule(void)
{
    timer_mod(kemari_journal.clear_timer,
              qemu_clock_get_ms(QEMU_CLOCK_REALTIME) +
                  kemari_settings->clean_ms);
}

void kemari_write_intent_clear_idle(void *opaque)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        if (kemari_state->state == KEMARI_STATE_PROTECTED && disk->blk &&
            age_regions(disk)) {
            qemu_coroutine_enter(
                qemu_coroutine_create(flush_before_clear, disk));
        }
    }
    kemari_write_intent_schedule();
}
