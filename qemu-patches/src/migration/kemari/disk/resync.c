/*
 * Kemari: resynchronization of the standby's disks
 *
 * The primary compares the digests of each region that may differ, and sends
 * the blocks that do, like DRBD's checksum-based resync.  This runs between
 * checkpoints, which do not yet allow a takeover.  Those checkpoints carry the
 * guest's writes as far as the target keeps up; see resync-plan.c for the
 * rest.
 *
 * A guest write to a region that is being read is harmless.  The standby gets
 * the resync blocks first, and the write with the next checkpoint.  But a
 * checkpoint may overtake a region that was read ahead, so such a region is
 * read again if the guest has written to it.
 *
 * A region is clean if the write-intent bitmap says that both sides are equal
 * there.  A block that differs nevertheless is a mismatch, and is left for the
 * operator to decide (mismatch.c).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/migration.h"
#include "migration/options.h"
#include "qapi/error.h"
#include "qemu/bitmap.h"
#include "qemu/bswap.h"
#include "qemu/cutils.h"
#include "qemu/error-report.h"
#include "qemu/lockable.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/checkpoint.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/stream.h"
#include "disks.h"
#include "extents.h"
#include "journal-queue.h"
#include "journal.h"
#include "mismatch.h"
#include "resync-map.h"
#include "resync-plan.h"
#include "resync-read.h"
#include "resync.h"

/*
 * An interruption loses what the standby has not flushed.  So it flushes
 * whenever the data has grown by 1/FLUSH_PART, within these limits.
 */
#define FLUSH_PART 32
#define FLUSH_MIN_BYTES (32 * MiB)
#define FLUSH_MAX_BYTES (256 * MiB)

/* With more unreadable sectors the whole disk counts as failed. */
#define MAX_BAD_SECTORS 1024

KemariResync *kemari_resync_new(QIOChannel *ioc, uint64_t *seq, Error **errp)
{
    KemariResync *resync = g_new0(KemariResync, 1);

    if (!kemari_records_init(&resync->records, errp)) {
        kemari_records_destroy(&resync->records);
        g_free(resync);
        return NULL;
    }
    resync->ioc = ioc;
    resync->seq = seq;
    resync->logged = g_array_new(false, false, sizeof(KemariSpan));
    resync->todo = g_new(unsigned long *, kemari_disks.n);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        resync->todo[i] = bitmap_new(kemari_disks.disk[i]->n_regions + 1);
    }
    resync->compared = g_array_new(false, false, sizeof(KemariCompared));
    return resync;
}

void kemari_resync_free(KemariResync *resync)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        g_free(resync->todo[i]);
    }
    g_free(resync->todo);
    g_array_unref(resync->logged);
    g_clear_pointer(&resync->flush, g_atomic_rc_box_release);
    kemari_records_destroy(&resync->records);
    g_queue_clear_full(&resync->ahead, kemari_read_unref);
    g_array_unref(resync->compared);
    g_free(resync);
}

bool kemari_resync_is_done(const KemariResync *resync)
{
    return resync->done;
}

bool kemari_resync_needs_checkpoint(const KemariResync *resync)
{
    return resync->done || resync->new_pass;
}

uint32_t kemari_resync_delay_ms(const KemariResync *resync)
{
    return MIN(MAX(resync->next_us - g_get_monotonic_time(), 0) / 1000,
               UINT32_MAX);
}

static KemariRead *read_region(KemariResync *resync, KemariDisk *disk,
                               size_t region)
{
    kemari_resync_map_watch(disk, region);
    return kemari_read_start(disk, region * KEMARI_REGION_SIZE,
                             KEMARI_REGION_SIZE, resync->hash_early);
}

/* Returns the read of the current region, and starts those of the next ones. */
static KemariRead *take_read(KemariResync *resync, KemariDisk *disk)
{
    KemariRead *read = g_queue_pop_head(&resync->ahead);

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (!kemari_resync_map_is_unchanged(disk, resync->region)) {
        g_clear_pointer(&read, kemari_read_unref);
    }
    read = read ?: read_region(resync, disk, resync->region);
    g_assert(read->disk == disk &&
             read->offset == resync->region * KEMARI_REGION_SIZE);
    while (resync->ahead.length < KEMARI_READ_AHEAD) {
        KemariRead *last = g_queue_peek_tail(&resync->ahead) ?: read;
        size_t next = find_next_bit(resync->todo[resync->disk], disk->n_regions,
                                    last->offset / KEMARI_REGION_SIZE + 1);

        if (next >= disk->n_regions) {
            break;
        }
        g_queue_push_tail(&resync->ahead, read_region(resync, disk, next));
    }
    return read;
}

/* Appends a record, or extends the last one if the two are adjacent. */
static void add_record(KemariResync *resync, KemariDisk *disk,
                       KemariRecordKind kind, int64_t offset, int64_t bytes)
{
    GArray *records = resync->records.headers;
    KemariRecord *last = records->len ? &g_array_index(records, KemariRecord,
                                                       records->len - 1) :
                                        NULL;
    KemariRecord record = {
        .kind = kind, .disk = disk->index, .offset = offset, .bytes = bytes,
        .flags = kind == KEMARI_RECORD_ZEROES ? KEMARI_RECORD_UNMAP : 0,
    };

    if (last && last->kind == kind && last->disk == record.disk &&
        last->offset + last->bytes == offset) {
        last->bytes += bytes;
    } else {
        g_array_append_val(records, record);
    }
}

/* Queues a flush of all of the target's disks. */
static void add_flush(KemariResync *resync)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariRecord record = {
            .kind = KEMARI_RECORD_FLUSH, .flags = KEMARI_RECORD_BARRIER,
            .disk = i,
        };

        g_array_append_val(resync->records.headers, record);
    }
    resync->n_flushing = resync->compared->len;
    resync->flush_seq = *resync->seq + 1;
    resync->flushed += resync->unflushed;
    resync->unflushed = 0;
}

/* Notes that the target has executed all messages up to number @seq. */
static void note_executed(KemariResync *resync, uint64_t seq)
{
    if (!resync->n_flushing || seq < resync->flush_seq) {
        return;
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < resync->n_flushing; i++) {
        KemariCompared *c = &g_array_index(resync->compared, KemariCompared, i);

        kemari_resync_map_flushed(c->disk, c->region, c->copied);
    }
    g_array_remove_range(resync->compared, 0, resync->n_flushing);
    resync->n_flushing = 0;
}

/*
 * Sends the queued records in an otherwise empty checkpoint, and delays the
 * next step by the time that their data takes at max-bandwidth.
 */
static bool send_records(KemariResync *resync, Error **errp)
{
    KemariCheckpoint c = {
        .seq = ++*resync->seq,
        .flags = KEMARI_CKPT_UNSYNCED | KEMARI_CKPT_RECORDS |
                 KEMARI_CKPT_RESYNC,
    };
    uint64_t bandwidth = migrate_max_bandwidth();
    bool sent;

    if (bandwidth) {
        resync->next_us = MAX(resync->next_us, g_get_monotonic_time()) +
                          resync->records.data_len * 1000000ULL / bandwidth;
    }
    kemari_heartbeat_lock_channel();
    kemari_channel_cork();
    sent = kemari_stream_send_checkpoint(resync->ioc, &c, NULL, errp) &&
           kemari_records_send(resync->ioc, &resync->records, false, errp);
    sent = kemari_channel_uncork(resync->ioc, sent, errp);
    kemari_heartbeat_unlock_channel();
    kemari_records_reset(&resync->records);
    return sent;
}

static bool recv_digests(KemariResync *resync, Error **errp)
{
    uint64_t hole = 0;
    bool got;

    kemari_heartbeat_lock_channel();
    got = kemari_stream_recv_ack(resync->ioc, *resync->seq, errp) &&
          kemari_channel_recv(resync->ioc, resync->theirs,
                              sizeof(resync->theirs), errp) &&
          kemari_channel_recv(resync->ioc, &hole, sizeof(hole), errp);
    kemari_heartbeat_unlock_channel();
    resync->their_hole = be64_to_cpu(hole);
    return got;
}

/*
 * Queues a range within one block, except for sectors with a known mismatch.
 * @data is NULL for zeroes.
 */
static void add_block(KemariResync *resync, KemariDisk *disk, int64_t offset,
                      int64_t size, const uint8_t *data)
{
    for (int64_t at = 0, bytes; at < size; at += bytes) {
        bool kept;

        bytes = size - at;
        qemu_mutex_lock(&kemari_disks.lock);
        kept = kemari_mismatch_protects(disk, offset + at, &bytes);
        if (kept) {
            kemari_resync_map_invalidate(disk, offset + at, bytes);
        }
        qemu_mutex_unlock(&kemari_disks.lock);
        if (kept) {
            continue;
        }
        if (data) {
            add_record(resync, disk, KEMARI_RECORD_WRITE, offset + at, bytes);
            kemari_records_add_data(&resync->records, data + at, bytes);
            stat64_add(&disk->copied, bytes);
        } else {
            add_record(resync, disk, KEMARI_RECORD_ZEROES, offset + at, bytes);
        }
    }
}

/*
 * Returns true if the block must be sent.  A difference in a clean region is
 * recorded as a mismatch instead.  A new mismatch sets *@found, and so does a
 * difference in a region that an earlier attempt has brought in sync, or that
 * the change log or the bitmap files do not mark.
 */
static bool should_send(KemariResync *resync, KemariDisk *disk, int64_t offset,
                        bool equal, bool *found)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (equal) {
        kemari_mismatch_equal(disk, offset, KEMARI_BLOCK_SIZE);
        return false;
    }
    if (kemari_resync_map_is_in_sync(disk, resync->region)) {
        *found |= !kemari_journal_is_writing(disk, offset, KEMARI_BLOCK_SIZE);
        kemari_resync_map_invalidate(disk, offset, KEMARI_BLOCK_SIZE);
    }
    *found |= resync->log &&
              !kemari_change_log_touches(resync->log, (KemariSpan) {
                  disk, offset, KEMARI_BLOCK_SIZE }) &&
              !kemari_journal_is_writing(disk, offset, KEMARI_BLOCK_SIZE);
    *found |= resync->use_extents &&
              !kemari_extents_is_marked(disk, resync->region) &&
              !kemari_mismatch_is_listed(disk, offset) &&
              !kemari_mismatch_has_lost(disk, offset);
    if (!resync->use_bitmap ||
        disk->regions[resync->region] != KEMARI_REGION_CLEAN) {
        return true;
    }
    kemari_resync_map_invalidate(disk, offset, KEMARI_BLOCK_SIZE);
    *found |= !kemari_mismatch_is_listed(disk, offset);
    if (!kemari_mismatch_add(disk, offset)) {
        /* The table is full, so only count the block. */
        kemari_mismatch_set_unlisted(kemari_mismatch_unlisted() +
                                     KEMARI_BLOCK_SIZE);
    }
    return false;
}

/*
 * Queues the blocks that differ.  If the standby's region is @empty, no local
 * digests are needed.  Returns true if a difference is unexpected.
 */
static bool add_differences(KemariResync *resync, KemariRead *read, bool empty)
{
    KemariCompared compared = { read->disk, resync->region };
    bool found = false;

    for (int64_t at = 0; at < read->bytes; at += KEMARI_BLOCK_SIZE) {
        int64_t bytes = MIN(KEMARI_BLOCK_SIZE, read->bytes - at);
        const uint8_t *data = kemari_read_block(read, at);
        bool equal = kemari_read_equals(read, at,
                                        empty ? NULL : resync->theirs);

        if (should_send(resync, read->disk, read->offset + at, equal, &found)) {
            add_block(resync, read->disk, read->offset + at, bytes, data);
            compared.copied = true;
        }
        resync->unflushed += data || !equal ? bytes : 0;
    }
    g_array_append_val(resync->compared, compared);
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_resync_map_compared(read->disk, resync->region);
    return found;
}

static bool check_mismatches(Error **errp)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return kemari_mismatch_check_resync(errp);
}

static bool is_clean(KemariDisk *disk, size_t region)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return disk->regions[region] == KEMARI_REGION_CLEAN;
}

/* Returns the entry for @offset, or NULL.  Called with the lock held. */
static KemariBadSector *find_bad_sector(KemariDisk *disk, int64_t offset)
{
    for (unsigned i = 0; i < disk->bad->len; i++) {
        if (g_array_index(disk->bad, KemariBadSector, i).offset == offset) {
            return &g_array_index(disk->bad, KemariBadSector, i);
        }
    }
    return NULL;
}

/*
 * Lists a sector before it is read, so that a write in the meantime removes it.
 * Returns true if it was not yet listed.
 */
static bool watch_sector(KemariResync *resync, KemariDisk *disk, int64_t offset)
{
    KemariBadSector sector = { offset };
    int64_t bytes = BDRV_SECTOR_SIZE;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (find_bad_sector(disk, offset)) {
        return false;
    }
    sector.peer_has_it =
        !kemari_mismatch_has_lost(disk, offset) &&
        (kemari_mismatch_protects(disk, offset, &bytes) ||
         (resync->use_bitmap &&
          disk->regions[resync->region] == KEMARI_REGION_CLEAN) ||
         (resync->use_extents &&
          !kemari_extents_is_marked(disk, resync->region)));
    g_array_append_val(disk->bad, sector);
    return true;
}

/*
 * Notes the result of reading a watched sector.  An error may be transient, so
 * a sector that @is_new is given up only after another pass.
 */
static bool note_sector(KemariResync *resync, const KemariRead *read,
                        bool is_new, Error **errp)
{
    KemariDisk *disk = read->disk;
    KemariBadSector *bad;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    bad = find_bad_sector(disk, read->offset);
    if (!bad) {
        return true;
    }
    if (read->ret >= 0) {
        g_array_remove_index_fast(disk->bad,
                                  bad - (KemariBadSector *)disk->bad->data);
        return true;
    }
    if (disk->bad->len > MAX_BAD_SECTORS) {
        error_setg_errno(errp, -read->ret, "the primary's disk '%s' can't be "
                         "read in more than %d sectors", disk->name,
                         MAX_BAD_SECTORS);
        return false;
    }
    bad->failed = true;
    if (is_new) {
        set_bit(resync->region, disk->skipped);
    }
    return true;
}

/* Resets the failures in the current region, which is about to be read. */
static void retry_bad_sectors(KemariResync *resync, KemariDisk *disk)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < disk->bad->len; i++) {
        KemariBadSector *bad = &g_array_index(disk->bad, KemariBadSector, i);

        if (bad->offset / KEMARI_REGION_SIZE == resync->region) {
            bad->failed = false;
        }
    }
}

/* Moves the sectors that have failed twice to the table of mismatches. */
static bool report_bad_sectors(Error **errp)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (!kemari_mismatch_update_lost(errp)) {
        return false;
    }
    for (unsigned d = 0; d < kemari_disks.n; d++) {
        KemariDisk *disk = kemari_disks.disk[d];

        for (unsigned i = 0; i < disk->bad->len; i++) {
            KemariBadSector *bad = &g_array_index(disk->bad, KemariBadSector,
                                                  i);

            if (bad->failed) {
                warn_report("disk '%s' can't be read at offset %" PRId64
                            ": %s these %" PRIu32 " bytes", disk->name,
                            bad->offset, bad->peer_has_it ?
                            "only the standby has" : "neither side has",
                            disk->sector_size);
            }
        }
        g_array_set_size(disk->bad, 0);
    }
    return true;
}

/*
 * Queues the next block or sector of a region with a read error, unless the
 * target is known to have it.  A failing read may take seconds, so each step
 * does only one.
 */
static bool salvage(KemariResync *resync, KemariDisk *disk, Error **errp)
{
    bool by_sector = resync->salvage_at < resync->bad_block_end;
    bool is_new = by_sector && watch_sector(resync, disk, resync->salvage_at);
    g_autoptr(KemariRead) read = kemari_read_start(
        disk, resync->salvage_at,
        by_sector ? disk->sector_size : KEMARI_BLOCK_SIZE, false);

    kemari_read_wait(read);
    /* Retry a failed block sector by sector in the next steps. */
    if (read->ret < 0 && !by_sector) {
        resync->bad_block_end = read->offset + read->bytes;
        return true;
    }
    if (by_sector && !note_sector(resync, read, is_new, errp)) {
        return false;
    }
    /* A clean region is only compared as a check, and never copied. */
    if (read->ret >= 0 &&
        !(resync->use_bitmap && is_clean(disk, resync->region))) {
        add_block(resync, disk, read->offset, read->bytes,
                  kemari_read_block(read, 0));
    }
    stat64_add(&disk->done, read->bytes);
    resync->salvage_at += read->bytes;
    if (resync->salvage_at == resync->salvage_end) {
        resync->region++;
    }
    return true;
}

/*
 * Skips the regions that are a hole on both sides, to save their round trips.
 */
static void skip_hole(KemariResync *resync, const KemariRead *read)
{
    uint64_t end = read->offset + MIN(read->hole, resync->their_hole);

    for (; resync->region < end / KEMARI_REGION_SIZE; resync->region++) {
        if (test_bit(resync->region, resync->todo[resync->disk])) {
            if (resync->ahead.length) {
                kemari_read_unref(g_queue_pop_head(&resync->ahead));
            }
            stat64_add(&read->disk->done, KEMARI_REGION_SIZE);
        }
    }
}

/* Restarts the pass with all regions, because the target is not as expected. */
static bool compare_all(KemariResync *resync, KemariDisk *disk, Error **errp)
{
    warn_report("the replicas of disk '%s' differ where the guest has not "
                "written: comparing all blocks", disk->name);
    g_queue_clear_full(&resync->ahead, kemari_read_unref);
    g_array_set_size(resync->compared, 0);
    resync->n_flushing = 0;
    resync->suspect = true;
    kemari_resync_plan(resync);
    /* The target must have the queued blocks before it reads them again. */
    return kemari_resync_drain(resync, errp);
}

/* Compares the current region, queues its differences, and advances. */
static bool compare_region(KemariResync *resync, KemariDisk *disk, Error **errp)
{
    g_autoptr(KemariRead) read = NULL;
    bool empty;

    if (resync->salvage_at < resync->salvage_end) {
        return salvage(resync, disk, errp);
    }
    retry_bad_sectors(resync, disk);
    read = take_read(resync, disk);
    add_record(resync, disk, KEMARI_RECORD_COMPARE, read->offset, read->bytes);
    if (!send_records(resync, errp)) {
        return false;
    }
    kemari_read_wait(read);
    if (!recv_digests(resync, errp)) {
        return false;
    }
    /* The target answers a COMPARE before it executes the other records. */
    note_executed(resync, *resync->seq - 1);
    if (read->ret < 0) {
        /* Leave the region to salvage().  It cannot serve as a sample. */
        QEMU_LOCK_GUARD(&kemari_disks.lock);
        kemari_resync_map_invalidate(disk, read->offset, read->bytes);
        resync->salvage_at = resync->bad_block_end = read->offset;
        resync->salvage_end = read->offset + read->bytes;
        return true;
    }
    empty = buffer_is_zero(resync->theirs, sizeof(resync->theirs));
    resync->hash_early = !empty;
    if (add_differences(resync, read, empty)) {
        if (!resync->suspect) {
            /* The doubt must outlast this attempt. */
            QEMU_LOCK_GUARD(&kemari_disks.lock);
            kemari_disks.bitmap_suspect |= resync->use_bitmap;
            kemari_resync_map_forget();
            kemari_extents_distrust();
            kemari_change_log_stop(&kemari_handover_log, NULL);
        }
        if (!check_mismatches(errp)) {
            return false;
        }
        if (!resync->suspect) {
            return compare_all(resync, disk, errp);
        }
    }
    stat64_add(&disk->done, read->bytes);
    if (resync->unflushed >= CLAMP(resync->flushed / FLUSH_PART,
                                   FLUSH_MIN_BYTES, FLUSH_MAX_BYTES)) {
        add_flush(resync);
    }
    resync->region++;
    skip_hole(resync, read);
    return true;
}

/* Copies the next ranges of the change log, without a comparison. */
static bool copy_logged(KemariResync *resync, Error **errp)
{
    unsigned n = MIN(resync->logged->len - resync->n_copied, KEMARI_READ_BATCH);
    KemariRead *reads[KEMARI_READ_BATCH];

    for (unsigned i = 0; i < n; i++) {
        KemariSpan span = g_array_index(resync->logged, KemariSpan,
                                        resync->n_copied++);

        reads[i] = kemari_read_start(span.owner, span.offset, span.bytes,
                                     false);
    }
    for (unsigned i = 0; i < n; i++) {
        g_autoptr(KemariRead) read = reads[i];

        kemari_read_wait(read);
        if (read->ret < 0) {
            /* The first pass salvages what it can. */
            set_bit(read->offset / KEMARI_REGION_SIZE,
                    resync->todo[read->disk->index]);
        } else {
            add_block(resync, read->disk, read->offset, read->bytes,
                      kemari_read_block(read, 0));
        }
        stat64_add(&read->disk->done, read->bytes);
        resync->unflushed += read->bytes;
    }
    if (resync->unflushed >= FLUSH_MIN_BYTES) {
        add_flush(resync);
    }
    return kemari_resync_drain(resync, errp);
}

bool kemari_resync_step(KemariResync *resync, Error **errp)
{
    if (!resync->planned) {
        return kemari_resync_prepare(resync, errp);
    }
    if (resync->n_copied < resync->logged->len) {
        return copy_logged(resync, errp);
    }
    for (; resync->disk < kemari_disks.n; resync->disk++, resync->region = 0) {
        KemariDisk *disk = kemari_disks.disk[resync->disk];

        kemari_resync_replace_sample(resync);
        resync->region = find_next_bit(resync->todo[resync->disk],
                                       disk->n_regions, resync->region);
        if (resync->region < disk->n_regions) {
            return compare_region(resync, disk, errp);
        }
    }
    /*
     * The pass is complete.  Flush the standby's disks now, because output
     * waits for the flush at the join.
     */
    add_flush(resync);
    if (!kemari_resync_drain(resync, errp)) {
        return false;
    }
    note_executed(resync, *resync->seq);
    resync->done = kemari_journal_end_resync();
    if (!resync->done) {
        return kemari_resync_next_pass(resync, errp);
    }
    return report_bad_sectors(errp);
}

bool kemari_resync_drain(KemariResync *resync, Error **errp)
{
    resync->new_pass = false;
    return !resync->records.headers->len ||
           (send_records(resync, errp) && recv_digests(resync, errp));
}
