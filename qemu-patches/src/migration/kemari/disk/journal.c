/*
 * Kemari: the primary's journal of writes to replicated disks
 *
 * A write is appended to the journal when it completes.  A request in flight
 * is part of its device's state, and is resubmitted after a takeover.
 *
 * A write waits for a checkpoint only if the standby has not yet marked its
 * region dirty, if the bitmap file lacks its mark, or if the journal is full.
 * It has not touched the disk at that point, so a device reset may cancel it.
 *
 * A resync target gives no protection, so the guest should not wait for it.  A
 * write that does not fit is then left out, and its region is compared again.
 *
 * kemari_journal.overflow says what a write does if the journal is full:
 *
 *   SKIP      It is left out.  Each resync starts in this state.
 *   THROTTLE  It waits, because the resync would not converge otherwise.
 *   STALLED   It is left out, because the target stopped responding during
 *             THROTTLE.  The next acknowledgement restores THROTTLE.
 *   WAIT      It waits, because the resync is complete.
 *
 * Each connection to a standby has a session number, which its entries carry.
 * Session 0 means that there is no standby, or that the entry is left out.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "qemu/interval-tree.h"
#include "qemu/lockable.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/records.h"
#include "disk-discard.h"
#include "disk-verify.h"
#include "disks.h"
#include "extents.h"
#include "journal-pack.h"
#include "journal-queue.h"
#include "journal.h"
#include "mirror.h"
#include "resync-map.h"
#include "write-intent.h"

/*
 * The standby flushes after this many bytes, or its cache would hide a slow
 * disk.
 */
#define UNFLUSHED_MAX (32 * MiB)

/*
 * Queued writes and writes in flight may each exceed the window by one write.
 */
QEMU_BUILD_BUG_ON(2 * (KEMARI_WINDOW_MAX + KEMARI_MAX_WRITE) > KEMARI_MAX_DATA);

/* Returns true if a write that does not fit is left to the resync. */
static bool may_skip(void)
{
    return kemari_journal.overflow == OVERFLOW_SKIP ||
           kemari_journal.overflow == OVERFLOW_STALLED;
}

/*
 * Returns true if the queued writes fill the window, or two together with the
 * standby's backlog, or if those in flight fill four (up to the maximum).
 * Without a standby, there is no limit.
 */
static bool is_full(void)
{
    /* A skipped write costs a whole region, so allow a larger window first. */
    uint64_t window = MIN(kemari_backlog_window() * (may_skip() ? 8 : 1),
                          KEMARI_WINDOW_MAX);

    return kemari_journal.session &&
           (kemari_journal.queued_weight >= window ||
            (kemari_journal.joined &&
             kemari_journal.queued_weight + kemari_backlog_weight() >=
                 2 * window) ||
            kemari_journal.writing_weight >=
                MIN(4 * window, KEMARI_WINDOW_MAX));
}

/*
 * Returns true if a trial discard has shown that both disks can zero without
 * writing.  Called with kemari_disks.lock held.
 */
static bool zeroes_are_cheap(KemariDisk *disk)
{
    return disk->discard_align && disk->discard_tried;
}

/*
 * Returns a new entry for @op, or NULL if the write must wait for a
 * checkpoint.
 */
static KemariEntry *coroutine_fn admit_write(KemariDisk *disk, const BlkOp *op)
{
    KemariEntry *e;
    bool durable;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    /* The order of overlapping writes on the disk would be unknown. */
    while (kemari_journal_is_writing(disk, op->offset, op->bytes)) {
        qemu_co_queue_wait(&disk->overlapping, &kemari_disks.lock);
    }
    /*
     * In a pair, a write is held until its mark is durable.  In flight, it
     * would block a drain, and with it the main loop that handles a stuck file.
     */
    durable = kemari_extents_try_mark(disk, op->offset, op->bytes);
    if (!kemari_write_intent_mark(disk, op->offset, op->bytes) ||
        (kemari_journal.joined && !durable) || (is_full() && !may_skip())) {
        return NULL;
    }
    e = kemari_entry_new(disk,
                         op->qiov ? KEMARI_RECORD_WRITE : KEMARI_RECORD_ZEROES,
                         op->offset, op->bytes);
    if (is_full()) {
        /* Leave it out: complete_write() marks its regions for the resync. */
        e->session = 0;
    }
    e->cheap = zeroes_are_cheap(disk);
    if (op->kind == BLK_OP_DISCARD && kemari_journal.joined &&
        disk->discard_align) {
        e->record.flags |= KEMARI_RECORD_DISCARD;
    }
    QLIST_INSERT_HEAD(&disk->writing, e, next);
    kemari_journal.writing_weight += kemari_journal_weight(e);
    return e;
}

/*
 * Tells the resync, the verification and the change logs that a guest's write
 * has ended with @ret.  Called with kemari_disks.lock held.
 */
static void note_write(KemariDisk *disk, int64_t offset, int64_t bytes, int ret)
{
    KemariSpan span = { disk, offset, bytes };

    if (ret < 0 && disk->n_failed_writes++ < KEMARI_MAX_FAILED_WRITES) {
        disk->failed_writes[disk->n_failed_writes - 1] = span;
    }
    /* A sector that the guest has rewritten is no longer bad. */
    for (unsigned i = disk->bad->len; ret >= 0 && i--;) {
        int64_t at = g_array_index(disk->bad, KemariBadSector, i).offset;

        if (at >= offset && at + disk->sector_size <= offset + bytes) {
            g_array_remove_index_fast(disk->bad, i);
        }
    }
    kemari_change_log_add(&kemari_spare_log, span);
    kemari_change_log_add(&kemari_handover_log, span);
    kemari_resync_map_invalidate(disk, offset, bytes);
    kemari_disk_verify_written(disk, offset, bytes, ret);
}

/* Queues a completed write, or leaves its regions to the next resync pass. */
static void coroutine_fn complete_write(KemariDisk *disk, KemariEntry *e,
                                        BdrvRequestFlags flags, int ret)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    QLIST_REMOVE(e, next);
    kemari_journal.writing_weight -= kemari_journal_weight(e);
    qemu_co_queue_restart_all(&disk->overlapping);
    note_write(disk, e->record.offset, e->record.bytes, ret);
    if (ret < 0) {
        disk->failed = true; /* The write may have partly succeeded. */
    } else if (e->session && e->session == kemari_journal.session) {
        /* The write was admitted to the journal of the current stream. */
        if (flags & BDRV_REQ_FUA && kemari_journal.joined) {
            e->record.flags |= KEMARI_RECORD_FUA;
        }
        if (flags & BDRV_REQ_MAY_UNMAP) {
            e->record.flags |= KEMARI_RECORD_UNMAP;
        }
        kemari_journal_queue(e);
        /* The reply to the first discard must have the standby's result. */
        if (e->record.flags & KEMARI_RECORD_FUA ||
            (e->record.flags & KEMARI_RECORD_DISCARD && !disk->discard_tried)) {
            kemari_journal.n_needed = kemari_journal.n_queued;
        }
        disk->written++;
        disk->unflushed += e->data ? e->record.bytes : 0;
        if (disk->unflushed >= UNFLUSHED_MAX) {
            kemari_journal_queue_flush(disk);
        }
    } else if (kemari_journal.session) {
        /* The write did not fit, or started before the current stream. */
        KEMARI_FOREACH_REGION(r, e->record.offset, e->record.bytes) {
            if (r < disk->n_regions) {
                set_bit(r, disk->skipped);
            }
        }
    }
}

/* Executes and journals a request that fits into one record. */
static int coroutine_fn write_part(KemariDisk *disk, BlockBackend *blk,
                                   BlkOp op)
{
    g_autoptr(KemariEntry) e = NULL;
    QEMUIOVector qiov;
    int ret;

    while (!(e = admit_write(disk, &op))) {
        ret = blk_co_hold(blk);
        if (ret < 0) {
            return ret;
        }
    }
    if (e->session && op.qiov) {
        /* Write from a copy, so that both replicas get the same data. */
        kemari_journal_copy_data(e, blk, &op);
        qemu_iovec_init_buf(&qiov, e->data, op.bytes);
        op.qiov = &qiov;
        op.qiov_offset = 0;
        op.flags &= ~BDRV_REQ_REGISTERED_BUF;
    } else if (e->session && op.kind == BLK_OP_DISCARD) {
        /*
         * Discarded data is undefined, and could differ between the replicas.
         */
        op.kind = BLK_OP_WRITE;
        op.flags = BDRV_REQ_ZERO_WRITE | BDRV_REQ_MAY_UNMAP;
    }
    kemari_extents_mark(disk, op.offset, op.bytes);
    ret = e->record.flags & KEMARI_RECORD_DISCARD ?
              kemari_disk_discard(disk, blk, op) :
              blk_co_carry_out(blk, &op);
    complete_write(disk, e, op.flags, ret);
    return ret;
}

/*
 * A flush covers only completed writes, so it can be queued at once.  If it is
 * likely to be slow, a checkpoint lets both disks flush at the same time.
 * Before the join, the standby's replica is inconsistent and needs no flush.
 */
static int coroutine_fn handle_flush(KemariDisk *disk, BlockBackend *blk,
                                     const BlkOp *op)
{
    int64_t began_us = g_get_monotonic_time();
    uint64_t needed = 0;
    int ret;

    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        if (kemari_journal.joined) {
            if (disk->written > disk->flushed &&
                disk->flush_us >= SLOW_FLUSH_US) {
                kemari_trigger_request(KEMARI_REASON_WRITE);
            }
            needed = kemari_journal_cover_writes(disk);
        }
        disk->n_flushing++;
    }
    ret = blk_co_carry_out(blk, op);
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    disk->n_flushing--;
    qemu_co_queue_restart_all(&disk->overlapping);
    /* From now on, the guest may tell a client that its data is durable. */
    kemari_journal.n_needed = MAX(kemari_journal.n_needed, needed);
    disk->flush_us = g_get_monotonic_time() - began_us;
    kemari_disk_flushed(disk, ret);
    return ret;
}

/*
 * While there is a stream, a discard is ignored unless both sides can zero
 * cheaply.  Before the join it is always ignored, because probing the
 * standby's disk would make the guest wait.
 *
 * The range is trimmed to the alignment of both disks, and done in parts.  The
 * first part in a stream is a @trial of one unit.  The rest then waits for a
 * checkpoint, whose reply tells whether the standby could zero cheaply.
 */
static int coroutine_fn handle_discard(KemariDisk *disk, BlockBackend *blk,
                                       BlkOp op)
{
    int64_t end = op.offset + op.bytes;
    int ret = 0;

    for (; op.offset < end && ret >= 0; op.offset += op.bytes) {
        int64_t align = 1;
        bool trial = false;

        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            if (kemari_journal.session) {
                align = kemari_journal.joined ? disk->discard_align : 0;
                trial = !disk->discard_tried;
            }
        }
        if (!align) {
            break;
        }
        op.offset = QEMU_ALIGN_UP(op.offset, align);
        op.bytes = MIN(QEMU_ALIGN_DOWN(end, align) - op.offset,
                       trial ? align : KEMARI_MAX_ZEROES);
        if (op.bytes <= 0) {
            break;
        }
        ret = write_part(disk, blk, op);
        if (trial && ret >= 0) {
            ret = blk_co_hold(blk);
        }
    }
    return ret;
}

static int64_t max_zeroes(KemariDisk *disk)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return !kemari_journal.session || zeroes_are_cheap(disk) ?
               KEMARI_MAX_ZEROES :
               KEMARI_MAX_WRITE;
}

int coroutine_fn kemari_journal_request(void *opaque, BlockBackend *blk,
                                        const BlkOp *op)
{
    BlkOp part = *op;
    int ret = 0;

    if (op->kind == BLK_OP_READ) {
        return kemari_mirror_read(opaque, blk, op);
    }
    if (op->kind == BLK_OP_FLUSH) {
        return handle_flush(opaque, blk, op);
    }
    if (op->kind == BLK_OP_DISCARD) {
        /* The filter of a backup job lacks this flag, and drops discards. */
        return blk_bs(blk)->open_flags & BDRV_O_UNMAP ?
               handle_discard(opaque, blk, *op) : 0;
    }
    for (int64_t left = op->bytes; left && ret >= 0; left -= part.bytes) {
        int64_t max_bytes = op->qiov ? KEMARI_MAX_WRITE : max_zeroes(opaque);

        part.bytes = MIN(left, max_bytes);
        ret = write_part(opaque, blk, part);
        part.offset += part.bytes;
        part.qiov_offset += op->qiov ? part.bytes : 0;
    }
    return ret;
}

/* Treats the resync target as stalled if it acknowledges nothing within @ms. */
static void arm_stall_timer(uint32_t ms)
{
    timer_mod(kemari_journal.stall_timer,
              qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + ms);
}

/* A resync target may not delay writes for longer than a standby may. */
static void target_stalled(void *opaque)
{
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        if (kemari_journal.overflow == OVERFLOW_WAIT) {
            return; /* The resync has completed meanwhile. */
        }
        kemari_journal.overflow = OVERFLOW_STALLED;
        /* Repeat, because a write in an iothread may be about to wait. */
        arm_stall_timer(kemari_heartbeat_period_ms());
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        if (kemari_disks.disk[i]->blk) {
            /* Release all held writes; they may now bypass the journal. */
            blk_output_commit_release(kemari_disks.disk[i]->blk, UINT64_MAX);
        }
    }
}

void kemari_journal_begin(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (!kemari_journal.clear_timer) {
        kemari_journal.clear_timer =
            timer_new_ms(QEMU_CLOCK_REALTIME, kemari_write_intent_clear_idle,
                         NULL);
        kemari_journal.stall_timer = timer_new_ms(QEMU_CLOCK_REALTIME,
                                                  target_stalled, NULL);
        kemari_journal.queued =
            g_ptr_array_new_with_free_func(kemari_entry_unref);
        kemari_journal.cut =
            g_ptr_array_new_with_free_func(kemari_entry_unref);
        kemari_journal.cut_writing =
            g_ptr_array_new_with_free_func(kemari_entry_unref);
        kemari_journal.cut_dma = g_array_new(false, false,
                                             sizeof(IntervalTreeNode));
    }
    g_clear_pointer(&kemari_journal.ram, g_array_unref);
    kemari_journal.ram = kemari_records_list_ram();
    kemari_journal.session = ++kemari_journal.sessions;
    kemari_backlog_reset();
    kemari_journal.overflow = OVERFLOW_SKIP;
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        /* The resync covers the failed writes. */
        kemari_disks.disk[i]->failed = false;
        kemari_write_intent_begin(kemari_disks.disk[i]);
    }
}

void kemari_journal_end(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (kemari_journal.session) {
        kemari_journal.session = 0;
        kemari_journal.joined = false;
        kemari_journal.queued_weight = 0;
        g_ptr_array_set_size(kemari_journal.queued, 0);
        timer_del(kemari_journal.clear_timer);
        timer_del(kemari_journal.stall_timer);
    }
}

void kemari_journal_throttle(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (kemari_journal.session && kemari_journal.overflow == OVERFLOW_SKIP) {
        kemari_journal.overflow = OVERFLOW_THROTTLE;
        arm_stall_timer(kemari_settings->timeout_ms);
    }
}

bool kemari_journal_end_resync(void)
{
    KemariEntry *e;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (may_skip() && kemari_journal.queued_weight > kemari_backlog_window()) {
        return false;
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        if (find_first_bit(disk->skipped, disk->n_regions) < disk->n_regions) {
            return false;
        }
        /* A write in flight without a record will need another pass. */
        QLIST_FOREACH(e, &disk->writing, next) {
            if (e->session != kemari_journal.session) {
                return false;
            }
        }
    }
    kemari_journal.overflow = OVERFLOW_WAIT;
    return true;
}

void kemari_journal_join(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_journal.joined = true;
    kemari_journal_flush();
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        for (size_t r = 0; r < disk->n_regions; r++) {
            if (disk->regions[r] != KEMARI_REGION_CLEAN) {
                kemari_write_intent_request(disk, r);
            }
        }
    }
    kemari_write_intent_schedule();
}

void kemari_journal_acknowledged(const KemariRecords *records,
                                 const KemariCut *cut, KemariProgress progress,
                                 int64_t ack_us)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    /* Replies queue behind the writes, so a slow link limits the window too. */
    if (records->headers->len) {
        progress.busy_us = MAX(progress.busy_us, ack_us - progress.waited_us);
    }
    kemari_write_intent_acknowledged(
        records, kemari_journal_note_progress(cut, progress));
    /* The resync target has responded, so it is not stalled. */
    if (kemari_journal.overflow == OVERFLOW_THROTTLE ||
        kemari_journal.overflow == OVERFLOW_STALLED) {
        kemari_journal.overflow = OVERFLOW_THROTTLE;
        arm_stall_timer(kemari_settings->timeout_ms);
    }
}
