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
 * the resync blocks first, and the write with the next checkpoint.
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
#include "qemu/main-loop.h"
#include "channel.h"
#include "checkpoint.h"
#include "disks.h"
#include "heartbeat.h"
#include "journal.h"
#include "mismatch.h"
#include "records.h"
#include "resync-plan.h"
#include "resync.h"
#include "state.h"
#include "stream.h"

/*
 * The standby flushes after this many bytes, so that no flush takes very long.
 */
#define FLUSH_BYTES (256 * MiB)

/* With more unreadable sectors the whole disk counts as failed. */
#define MAX_BAD_SECTORS 1024

typedef struct KemariBadSector {
    KemariDisk *disk;
    int64_t offset;
    bool failed;                /* The last attempt has failed too. */
} KemariBadSector;

/* A read from the local replica, which runs in the main loop */
typedef struct KemariRead {
    KemariDisk *disk;
    int64_t offset, bytes;
    uint8_t *buf;
    int ret; /* 0, -errno, or 1 for a hole, which leaves @buf unfilled */
    uint64_t hole; /* bytes of hole at @offset; may exceed @bytes */
    QemuSemaphore done;
} KemariRead;

KemariResync *kemari_resync_new(QIOChannel *ioc, uint64_t *seq)
{
    KemariResync *resync = g_new0(KemariResync, 1);

    resync->ioc = ioc;
    resync->seq = seq;
    resync->bad = g_array_new(false, false, sizeof(KemariBadSector));
    resync->todo = g_new(unsigned long *, kemari_disks.n);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        resync->todo[i] = bitmap_new(kemari_disks.disk[i]->n_regions + 1);
    }
    kemari_records_init(&resync->records);
    kemari_records_init(&resync->next);
    return resync;
}

void kemari_resync_free(KemariResync *resync)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        g_free(resync->todo[i]);
    }
    g_free(resync->todo);
    g_array_unref(resync->bad);
    g_clear_pointer(&resync->flush, g_atomic_rc_box_release);
    kemari_records_destroy(&resync->records);
    kemari_records_destroy(&resync->next);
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

static void coroutine_fn read_entry(void *opaque)
{
    KemariRead *read = opaque;

    read->ret = kemari_disk_read(read->disk, read->offset, read->bytes,
                                 read->buf);
    read->hole = read->ret > 0 ?
                     kemari_disk_hole_size(read->disk, read->offset) :
                     0;
    qemu_sem_post(&read->done);
}

static void begin_read(KemariRead *read)
{
    qemu_sem_init(&read->done, 0);
    aio_co_schedule(qemu_get_aio_context(),
                    qemu_coroutine_create(read_entry, read));
}

static void end_read(KemariRead *read)
{
    qemu_sem_wait(&read->done);
    qemu_sem_destroy(&read->done);
}

/* Appends a record, or extends the last one if the two are adjacent. */
static void add_record(KemariResync *resync, KemariRecordKind kind,
                       uint8_t flags, int64_t offset, int64_t bytes)
{
    GArray *records = resync->records.headers;
    KemariRecord *last = records->len ? &g_array_index(records, KemariRecord,
                                                       records->len - 1) :
                                        NULL;
    KemariRecord record = {
        .kind = kind, .flags = flags, .disk = resync->disk, .offset = offset,
        .bytes = bytes,
    };

    if (last && last->kind == kind && last->disk == record.disk &&
        last->offset + last->bytes == offset) {
        last->bytes += bytes;
    } else {
        g_array_append_val(records, record);
    }
}

static void add_flush(KemariResync *resync)
{
    add_record(resync, KEMARI_RECORD_FLUSH, KEMARI_RECORD_BARRIER, 0, 0);
    resync->unflushed = 0;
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
    sent = kemari_stream_send_checkpoint(resync->ioc, &c, errp) &&
           kemari_records_send(resync->ioc, &resync->records, NULL, errp);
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
          (kemari.version < KEMARI_REPLICA_VERSION ||
           kemari_channel_recv(resync->ioc, &hole, sizeof(hole), errp));
    kemari_heartbeat_unlock_channel();
    resync->their_hole = be64_to_cpu(hole);
    return got;
}

static void hash_region(KemariResync *resync, const KemariRead *read)
{
    memset(resync->ours, 0, sizeof(resync->ours));
    for (int64_t at = 0; at < read->bytes && !read->ret;
         at += KEMARI_BLOCK_SIZE) {
        kemari_block_digest(read->buf + at,
                            MIN(KEMARI_BLOCK_SIZE, read->bytes - at),
                            &resync->ours[at / KEMARI_BLOCK_SIZE]);
    }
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
        qemu_mutex_unlock(&kemari_disks.lock);
        if (kept) {
            continue;
        }
        if (data) {
            add_record(resync, KEMARI_RECORD_WRITE, 0, offset + at, bytes);
            kemari_records_add_data(&resync->records, data + at, bytes);
            stat64_add(&disk->copied, bytes);
        } else {
            add_record(resync, KEMARI_RECORD_ZEROES, KEMARI_RECORD_UNMAP,
                       offset + at, bytes);
        }
        resync->unflushed += bytes;
    }
}

/*
 * Returns true if the block must be sent.  A difference in a clean region is
 * recorded as a mismatch instead; a new one sets *@found.
 */
static bool should_send(KemariResync *resync, KemariDisk *disk, int64_t offset,
                        bool equal, bool *found)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (equal) {
        kemari_mismatch_equal(disk, offset, KEMARI_BLOCK_SIZE);
        return false;
    }
    if (!resync->use_bitmap ||
        disk->regions[resync->region] != KEMARI_REGION_CLEAN) {
        return true;
    }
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
 * digests are needed.  Returns true if there is a new mismatch.
 */
static bool add_differences(KemariResync *resync, const KemariRead *read,
                            bool empty)
{
    bool found = false;

    for (int64_t at = 0; at < read->bytes; at += KEMARI_BLOCK_SIZE) {
        int64_t bytes = MIN(KEMARI_BLOCK_SIZE, read->bytes - at);
        bool zeroes = read->ret || buffer_is_zero(read->buf + at, bytes);
        unsigned i = at / KEMARI_BLOCK_SIZE;
        bool equal = empty ? zeroes :
                             !memcmp(&resync->ours[i], &resync->theirs[i],
                                     sizeof(KemariDigest));

        if (should_send(resync, read->disk, read->offset + at, equal, &found)) {
            add_block(resync, read->disk, read->offset + at, bytes,
                      zeroes ? NULL : read->buf + at);
        }
    }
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

/* Reads this region on both sides while the previous one is being sent. */
static bool send_and_read(KemariResync *resync, KemariRead *read, Error **errp)
{
    KemariRecords filled = resync->next;
    bool sent;

    read->buf = filled.data;
    begin_read(read);
    add_record(resync, KEMARI_RECORD_COMPARE, 0, read->offset, read->bytes);
    sent = send_records(resync, errp);
    /* Swap the lists: the one with this region's data collects its records. */
    resync->next = resync->records;
    resync->records = filled;
    end_read(read);
    return sent;
}

/*
 * The error may be transient, so a sector is given up only after a second
 * pass.
 */
static bool note_bad_sector(KemariResync *resync, const KemariRead *read,
                            Error **errp)
{
    KemariBadSector sector = { read->disk, read->offset, true };

    for (unsigned i = 0; i < resync->bad->len; i++) {
        KemariBadSector *bad = &g_array_index(resync->bad, KemariBadSector, i);

        if (bad->disk == sector.disk && bad->offset == sector.offset) {
            bad->failed = true;
            return true;
        }
    }
    if (resync->bad->len == MAX_BAD_SECTORS) {
        error_setg_errno(errp, -read->ret, "the primary's disk '%s' can't be "
                         "read in more than %d sectors", read->disk->name,
                         MAX_BAD_SECTORS);
        return false;
    }
    g_array_append_val(resync->bad, sector);
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    /* Have the next pass read this region again. */
    set_bit(resync->region, read->disk->skipped);
    return true;
}

/* Resets the failures in the current region, which is about to be read. */
static void retry_bad_sectors(KemariResync *resync, KemariDisk *disk)
{
    for (unsigned i = 0; i < resync->bad->len; i++) {
        KemariBadSector *bad = &g_array_index(resync->bad, KemariBadSector, i);

        if (bad->disk == disk &&
            bad->offset / KEMARI_REGION_SIZE == resync->region) {
            bad->failed = false;
        }
    }
}

static void report_bad_sectors(KemariResync *resync)
{
    for (unsigned i = 0; i < resync->bad->len; i++) {
        KemariBadSector *bad = &g_array_index(resync->bad, KemariBadSector, i);
        KemariDisk *disk = bad->disk;

        if (!bad->failed) {
            continue;
        }
        warn_report("disk '%s' can't be read at offset %" PRId64
                    ": the resync skips %" PRIu32 " bytes",
                    disk->name, bad->offset, disk->sector_size);
        stat64_add(&disk->unreadable, disk->sector_size);
        /*
         * The region stays dirty, so each later resync retries and reports it.
         */
        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            disk->regions[bad->offset / KEMARI_REGION_SIZE] =
                KEMARI_REGION_DIRTY;
            disk->failed = true;
        }
    }
}

/*
 * Queues the next block or sector of a region with a read error, unless the
 * target is known to have it.  A failing read may take seconds, so each step
 * does only one.
 */
static bool salvage(KemariResync *resync, KemariDisk *disk, Error **errp)
{
    bool by_sector = resync->salvage_at < resync->bad_block_end;
    KemariRead read = {
        .disk = disk, .offset = resync->salvage_at, .buf = resync->next.data,
        .bytes = MIN(by_sector ? disk->sector_size : KEMARI_BLOCK_SIZE,
                     resync->salvage_end - resync->salvage_at),
    };

    begin_read(&read);
    end_read(&read);
    /* Retry a failed block sector by sector in the next steps. */
    if (read.ret < 0 && !by_sector) {
        resync->bad_block_end = read.offset + read.bytes;
        return true;
    }
    if (read.ret < 0) {
        if (!note_bad_sector(resync, &read, errp)) {
            return false;
        }
    } else if (resync->use_bitmap && is_clean(disk, resync->region)) {
        /* A clean region is only compared as a check, and never copied. */
    } else {
        add_block(resync, disk, read.offset, read.bytes,
                  read.ret ? NULL : read.buf);
    }
    stat64_add(&disk->done, read.bytes);
    resync->salvage_at += read.bytes;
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
            stat64_add(&read->disk->done, KEMARI_REGION_SIZE);
        }
    }
}

/* Compares the current region, queues its differences, and advances. */
static bool compare_region(KemariResync *resync, KemariDisk *disk, Error **errp)
{
    int64_t offset = resync->region * KEMARI_REGION_SIZE;
    KemariRead read = {
        .disk = disk, .offset = offset,
        .bytes = MIN(KEMARI_REGION_SIZE, disk->size - offset),
    };
    bool empty;

    if (resync->salvage_at < resync->salvage_end) {
        return salvage(resync, disk, errp);
    }
    retry_bad_sectors(resync, disk);
    if (!send_and_read(resync, &read, errp)) {
        return false;
    }
    /*
     * Leave the region to salvage().  The standby's reply must still be read.
     */
    if (read.ret < 0) {
        resync->salvage_at = resync->bad_block_end = offset;
        resync->salvage_end = offset + read.bytes;
        return recv_digests(resync, errp);
    }
    /*
     * Local digests are needless if the standby's region is all zeroes.  If its
     * previous region had data, expect data again, and hash while the standby
     * does.  Otherwise wait for its reply first.
     */
    if (resync->hash_early) {
        hash_region(resync, &read);
    }
    if (!recv_digests(resync, errp)) {
        return false;
    }
    empty = buffer_is_zero(resync->theirs, sizeof(resync->theirs));
    if (!empty && !resync->hash_early) {
        hash_region(resync, &read);
    }
    resync->hash_early = !empty;
    /*
     * A new mismatch shows that the bitmap does not cover all differences.  The
     * first one restarts the pass, with all regions.
     */
    if (add_differences(resync, &read, empty)) {
        if (!check_mismatches(errp)) {
            return false;
        }
        if (!resync->suspect) {
            warn_report("the replicas of disk '%s' differ where the guest has "
                        "not written: comparing all blocks",
                        disk->name);
            resync->suspect = true;
            kemari_resync_plan(resync);
            return true;
        }
    }
    stat64_add(&disk->done, read.bytes);
    if (resync->unflushed >= FLUSH_BYTES) {
        add_flush(resync);
    }
    resync->region++;
    skip_hole(resync, &read);
    return true;
}

bool kemari_resync_step(KemariResync *resync, Error **errp)
{
    if (!resync->planned) {
        return kemari_resync_prepare(resync, errp);
    }
    for (; resync->disk < kemari_disks.n; resync->disk++, resync->region = 0) {
        KemariDisk *disk = kemari_disks.disk[resync->disk];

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
    for (resync->disk = 0; resync->disk < kemari_disks.n; resync->disk++) {
        add_flush(resync);
    }
    if (!kemari_resync_drain(resync, errp)) {
        return false;
    }
    resync->done = kemari_journal_end_resync();
    if (!resync->done) {
        return kemari_resync_next_pass(resync, errp);
    }
    report_bad_sectors(resync);
    return true;
}

bool kemari_resync_drain(KemariResync *resync, Error **errp)
{
    resync->new_pass = false;
    return !resync->records.headers->len ||
           (send_records(resync, errp) && recv_digests(resync, errp));
}
