/*
 * Kemari: the primary makes the standby's disks equal to its own
 *
 * It compares each region that may differ, and sends the blocks that do.  That
 * happens between checkpoints that don't count yet.  These have the guest's
 * writes already, as far as the target keeps up.  The regions of the others get
 * another pass.  Only if the passes don't shrink is the guest slowed down to
 * the speed of the target, as it will be in the pair.
 *
 * The guest may write to a region while we read it.  That does no harm: the
 * standby gets our blocks first, and the write with the next checkpoint.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-verify.h"
#include "migration.h"
#include "options.h"
#include "qapi/error.h"
#include "qemu/bitmap.h"
#include "qemu/cutils.h"
#include "qemu/error-report.h"
#include "qemu/main-loop.h"

/* Clean regions of each disk that are chosen by chance, and compared too */
#define SAMPLES 4

/* The standby flushes after so much, so that no flush takes very long. */
#define FLUSH_BYTES (256 * MiB)

/* So many passes may fail to halve what is left. */
#define MAX_FUTILE_PASSES 16

/* With more unreadable sectors the whole disk counts as failed. */
#define MAX_BAD_SECTORS 1024

typedef struct KemariBadSector {
    KemariDisk *disk;
    int64_t offset;
    bool failed;                /* also at the last try */
} KemariBadSector;

/* A GAtomicRcBox: the flush may outlive the stream. */
typedef struct KemariFlush {
    KemariDisk *disk;
    int ret;                    /* by qatomic; -EINPROGRESS at first */
} KemariFlush;

struct KemariCopy {
    QIOChannel *ioc;
    uint64_t *seq;
    KemariFlush *flush;
    bool planned;
    bool by_marks;
    bool suspect;               /* a sample differed, so all is compared */
    bool done;
    bool new_pass;              /* it begins after the next checkpoint */
    uint64_t pass_bytes;        /* of this pass; 0 in the first one */
    unsigned futile_passes;
    unsigned long **todo;       /* for each disk: its regions */
    unsigned disk;
    size_t region;

    /* After a read error, the region is read in smaller parts. */
    int64_t salvage_at, salvage_end;
    int64_t bad_block_end;      /* sector by sector up to here */
    GArray *bad;                /* KemariBadSector */

    KemariLines lines;          /* what differed in the last region */
    KemariLines next;           /* its data is what is read meanwhile */
    uint64_t unflushed;
    int64_t next_us;            /* not before, to keep within the bandwidth */
    bool sum_early;             /* the standby's last region had data */
    KemariSum ours[KEMARI_REGION_BLOCKS];
    KemariSum theirs[KEMARI_REGION_BLOCKS];
    uint64_t their_hole;        /* bytes, from the start of that region */
};

/* A read of our own disk */
typedef struct KemariRead {
    KemariDisk *disk;
    int64_t offset, bytes;
    uint8_t *buf;
    int ret;
    uint64_t hole;              /* bytes from @offset on, also beyond @bytes */
    QemuSemaphore done;
} KemariRead;

KemariCopy *kemari_copy_new(QIOChannel *ioc, uint64_t *seq)
{
    KemariCopy *copy = g_new0(KemariCopy, 1);

    copy->ioc = ioc;
    copy->seq = seq;
    copy->bad = g_array_new(false, false, sizeof(KemariBadSector));
    copy->todo = g_new(unsigned long *, kemari_disks.n);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        copy->todo[i] = bitmap_new(kemari_disks.disk[i]->n_regions + 1);
    }
    kemari_lines_init(&copy->lines);
    kemari_lines_init(&copy->next);
    return copy;
}

void kemari_copy_free(KemariCopy *copy)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        g_free(copy->todo[i]);
    }
    g_free(copy->todo);
    g_array_unref(copy->bad);
    g_clear_pointer(&copy->flush, g_atomic_rc_box_release);
    kemari_lines_destroy(&copy->lines);
    kemari_lines_destroy(&copy->next);
    g_free(copy);
}

bool kemari_copy_is_done(const KemariCopy *copy)
{
    return copy->done;
}

/* If so, no step may come before that checkpoint. */
bool kemari_copy_needs_checkpoint(const KemariCopy *copy)
{
    return copy->done || copy->new_pass;
}

/* Until the next step is due */
uint32_t kemari_copy_delay_ms(const KemariCopy *copy)
{
    return MIN(MAX(copy->next_us - g_get_monotonic_time(), 0) / 1000,
               UINT32_MAX);
}

static void coroutine_fn read_entry(void *opaque)
{
    KemariRead *read = opaque;

    read->ret = kemari_disk_read(read->disk, read->offset, read->bytes,
                                 read->buf);
    read->hole = read->ret > 0 ? kemari_disk_hole(read->disk, read->offset) : 0;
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

/*
 * Somebody may have put another image in the place of the standby's.  An older
 * one differs where the guest wrote last.  A foreign one differs nearly
 * everywhere.
 */
static void plan_samples(KemariDisk *disk, unsigned long *todo)
{
    set_bit(0, todo);
    for (int i = 0; i < KEMARI_LAST_CLEANED; i++) {
        set_bit(disk->last_cleaned[i], todo);
    }
    for (int i = 0; i < SAMPLES && disk->n_regions; i++) {
        set_bit(g_random_int() % disk->n_regions, todo);
    }
}

static void plan(KemariCopy *copy)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    copy->planned = true;
    copy->disk = 0;
    copy->region = 0;
    copy->by_marks = !qemu_uuid_is_null(&kemari_disks.known_copy) &&
                     qemu_uuid_is_equal(&kemari_disks.known_copy,
                                        &kemari_disks.peer_copy);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        uint64_t bytes = 0;

        plan_samples(disk, copy->todo[i]);
        for (size_t r = 0; r < disk->n_regions; r++) {
            if (!copy->by_marks || copy->suspect ||
                disk->regions[r] != KEMARI_REGION_CLEAN) {
                set_bit(r, copy->todo[i]);
            }
            if (test_bit(r, copy->todo[i])) {
                bytes += MIN(KEMARI_REGION_SIZE,
                             disk->size - r * KEMARI_REGION_SIZE);
            }
        }
        stat64_set(&disk->total, bytes);
        stat64_set(&disk->done, 0);
    }
}

static void coroutine_fn flush_entry(void *opaque)
{
    KemariFlush *flush = opaque;
    int ret = kemari_disk_do(flush->disk, &(BlkOp) { .kind = BLK_OP_FLUSH });

    qatomic_set(&flush->ret, ret);
    g_atomic_rc_box_release(flush);
}

/*
 * A clean region has to be flushed on both sides: ours are after this.  That
 * may take long, and checkpoints have to go on meanwhile.
 */
static bool begin(KemariCopy *copy, Error **errp)
{
    int ret = copy->flush ? qatomic_read(&copy->flush->ret) : 0;

    copy->next_us = g_get_monotonic_time() + 2000;
    if (ret == -EINPROGRESS) {
        return true;
    }
    if (ret < 0) {
        error_setg_errno(errp, -ret, "the primary's disk '%s' can't be flushed",
                         copy->flush->disk->name);
        return false;
    }
    g_clear_pointer(&copy->flush, g_atomic_rc_box_release);
    if (copy->disk == kemari_disks.n) {
        plan(copy);
        return true;
    }
    copy->flush = g_atomic_rc_box_new(KemariFlush);
    copy->flush->disk = kemari_disks.disk[copy->disk++];
    copy->flush->ret = -EINPROGRESS;
    aio_co_schedule(qemu_get_aio_context(), qemu_coroutine_create(
        flush_entry, g_atomic_rc_box_acquire(copy->flush)));
    return true;
}

static void add_line(KemariCopy *copy, KemariLineKind kind, uint8_t flags,
                     int64_t offset, int64_t bytes)
{
    GArray *lines = copy->lines.lines;
    KemariLine *last = lines->len ? &g_array_index(lines, KemariLine,
                                                   lines->len - 1) : NULL;
    KemariLine line = {
        .kind = kind, .flags = flags, .disk = copy->disk, .offset = offset,
        .bytes = bytes,
    };

    if (last && last->kind == kind && last->disk == line.disk &&
        last->offset + last->bytes == offset) {
        last->bytes += bytes;
    } else {
        g_array_append_val(lines, line);
    }
}

static void add_flush(KemariCopy *copy)
{
    add_line(copy, KEMARI_LINE_FLUSH, KEMARI_LINE_BARRIER, 0, 0);
    copy->unflushed = 0;
}

static bool send_lines(KemariCopy *copy, Error **errp)
{
    KemariCheckpoint c = {
        .seq = ++*copy->seq,
        .flags = KEMARI_CKPT_EARLY | KEMARI_CKPT_LINES | KEMARI_CKPT_COPY,
    };
    uint64_t bandwidth = migrate_max_bandwidth();
    bool sent;

    if (bandwidth) {
        copy->next_us = MAX(copy->next_us, g_get_monotonic_time()) +
                        copy->lines.data_len * 1000000ULL / bandwidth;
    }
    kemari_channel_take();
    sent = kemari_send_checkpoint(copy->ioc, &c, errp) &&
           kemari_send_lines(copy->ioc, &copy->lines, NULL, errp);
    kemari_channel_give();
    kemari_lines_reset(&copy->lines);
    return sent;
}

static bool recv_sums(KemariCopy *copy, Error **errp)
{
    uint64_t hole = 0;
    bool got;

    kemari_channel_take();
    got = kemari_recv_ack(copy->ioc, *copy->seq, errp) &&
          kemari_recv(copy->ioc, copy->theirs, sizeof(copy->theirs), errp) &&
          (kemari.version < KEMARI_REPLICA_VERSION ||
           kemari_recv(copy->ioc, &hole, sizeof(hole), errp));
    kemari_channel_give();
    copy->their_hole = be64_to_cpu(hole);
    return got;
}

static void sum_region(KemariCopy *copy, const KemariRead *read)
{
    memset(copy->ours, 0, sizeof(copy->ours));
    for (int64_t at = 0; at < read->bytes && !read->ret;
         at += KEMARI_BLOCK_SIZE) {
        kemari_block_sum(read->buf + at,
                         MIN(KEMARI_BLOCK_SIZE, read->bytes - at),
                         &copy->ours[at / KEMARI_BLOCK_SIZE]);
    }
}

/* Sends a block, or a part of one, except for its mismatch.  NULL is zeroes. */
static void add_block(KemariCopy *copy, KemariDisk *disk, int64_t offset,
                      int64_t size, const uint8_t *data)
{
    for (int64_t at = 0, bytes; at < size; at += bytes) {
        bool kept;

        bytes = size - at;
        qemu_mutex_lock(&kemari_disks.lock);
        kept = kemari_mismatch_keeps(disk, offset + at, &bytes);
        qemu_mutex_unlock(&kemari_disks.lock);
        if (kept) {
            continue;
        }
        if (data) {
            add_line(copy, KEMARI_LINE_WRITE, 0, offset + at, bytes);
            kemari_lines_add_data(&copy->lines, data + at, bytes);
            stat64_add(&disk->copied, bytes);
        } else {
            add_line(copy, KEMARI_LINE_ZEROES, KEMARI_LINE_UNMAP, offset + at,
                     bytes);
        }
        copy->unflushed += bytes;
    }
}

/* True if the block is to be sent.  Sets *@found for a new mismatch. */
static bool judge(KemariCopy *copy, KemariDisk *disk, int64_t offset,
                  bool equal, bool *found)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (equal) {
        kemari_mismatch_equal(disk, offset, KEMARI_BLOCK_SIZE);
        return false;
    }
    if (!copy->by_marks || disk->regions[copy->region] != KEMARI_REGION_CLEAN) {
        return true;
    }
    *found |= !kemari_mismatch_is_listed(disk, offset);
    if (!kemari_mismatch_add(disk, offset)) {
        kemari_mismatch_set_unlisted(kemari_mismatch_unlisted() +
                                     KEMARI_BLOCK_SIZE);
    }
    return false;
}

/*
 * If the standby's region is @empty, ours needs no sums.  Returns true if it
 * has found a new mismatch.
 */
static bool add_differences(KemariCopy *copy, const KemariRead *read,
                            bool empty)
{
    bool found = false;

    for (int64_t at = 0; at < read->bytes; at += KEMARI_BLOCK_SIZE) {
        int64_t bytes = MIN(KEMARI_BLOCK_SIZE, read->bytes - at);
        bool zeroes = read->ret || buffer_is_zero(read->buf + at, bytes);
        unsigned i = at / KEMARI_BLOCK_SIZE;
        bool equal = empty ? zeroes : !memcmp(&copy->ours[i], &copy->theirs[i],
                                              sizeof(KemariSum));

        if (judge(copy, read->disk, read->offset + at, equal, &found)) {
            add_block(copy, read->disk, read->offset + at, bytes,
                      zeroes ? NULL : read->buf + at);
        }
    }
    return found;
}

static bool may_go_on(Error **errp)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return kemari_mismatch_may_copy(errp);
}

static bool is_clean(KemariDisk *disk, size_t region)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return disk->regions[region] == KEMARI_REGION_CLEAN;
}

/* While we read this region, the last one travels.  The standby reads too. */
static bool send_and_read(KemariCopy *copy, KemariRead *read, Error **errp)
{
    KemariLines filled = copy->next;
    bool sent;

    read->buf = filled.data;
    begin_read(read);
    add_line(copy, KEMARI_LINE_COMPARE, 0, read->offset, read->bytes);
    sent = send_lines(copy, errp);
    copy->next = copy->lines;
    copy->lines = filled;
    end_read(read);
    return sent;
}

/* The error may pass, so a sector is given up only after a second pass. */
static bool note_bad_sector(KemariCopy *copy, const KemariRead *read,
                            Error **errp)
{
    KemariBadSector sector = { read->disk, read->offset, true };

    for (unsigned i = 0; i < copy->bad->len; i++) {
        KemariBadSector *bad = &g_array_index(copy->bad, KemariBadSector, i);

        if (bad->disk == sector.disk && bad->offset == sector.offset) {
            bad->failed = true;
            return true;
        }
    }
    if (copy->bad->len == MAX_BAD_SECTORS) {
        error_setg_errno(errp, -read->ret, "the primary's disk '%s' can't be "
                         "read in more than %d sectors", read->disk->name,
                         MAX_BAD_SECTORS);
        return false;
    }
    g_array_append_val(copy->bad, sector);
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    set_bit(copy->region, read->disk->skipped);
    return true;
}

static void retry_bad_sectors(KemariCopy *copy, KemariDisk *disk)
{
    for (unsigned i = 0; i < copy->bad->len; i++) {
        KemariBadSector *bad = &g_array_index(copy->bad, KemariBadSector, i);

        if (bad->disk == disk &&
            bad->offset / KEMARI_REGION_SIZE == copy->region) {
            bad->failed = false;
        }
    }
}

static void report_bad_sectors(KemariCopy *copy)
{
    for (unsigned i = 0; i < copy->bad->len; i++) {
        KemariBadSector *bad = &g_array_index(copy->bad, KemariBadSector, i);
        KemariDisk *disk = bad->disk;

        if (!bad->failed) {
            continue;
        }
        warn_report("disk '%s' can't be read at offset %" PRId64 ": the "
                    "standby keeps its own %" PRIu32 " bytes there",
                    disk->name, bad->offset, disk->sector_size);
        stat64_add(&disk->unreadable, disk->sector_size);
        /* The mark stays, so each later copy tries and reports it again. */
        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            disk->regions[bad->offset / KEMARI_REGION_SIZE] =
                KEMARI_REGION_MARKED;
            disk->failed = true;
        }
    }
}

/*
 * Sends the next block or sector of a region with a read error, unless the
 * target is known to have it.  A read that fails may take seconds, so each step
 * has only one.
 */
static bool salvage(KemariCopy *copy, KemariDisk *disk, Error **errp)
{
    bool by_sector = copy->salvage_at < copy->bad_block_end;
    KemariRead read = {
        .disk = disk, .offset = copy->salvage_at, .buf = copy->next.data,
        .bytes = MIN(by_sector ? disk->sector_size : KEMARI_BLOCK_SIZE,
                     copy->salvage_end - copy->salvage_at),
    };

    begin_read(&read);
    end_read(&read);
    if (read.ret < 0 && !by_sector) {
        copy->bad_block_end = read.offset + read.bytes;
        return true;
    }
    if (read.ret < 0) {
        if (!note_bad_sector(copy, &read, errp)) {
            return false;
        }
    } else if (copy->by_marks && is_clean(disk, copy->region)) {
        /* The region is only a sample. */
    } else {
        add_block(copy, disk, read.offset, read.bytes,
                  read.ret ? NULL : read.buf);
    }
    stat64_add(&disk->done, read.bytes);
    copy->salvage_at += read.bytes;
    if (copy->salvage_at == copy->salvage_end) {
        copy->region++;
    }
    return true;
}

/* Regions that are a hole on both sides need no round trip each. */
static void skip_hole(KemariCopy *copy, const KemariRead *read)
{
    uint64_t end = read->offset + MIN(read->hole, copy->their_hole);

    for (; copy->region < end / KEMARI_REGION_SIZE; copy->region++) {
        if (test_bit(copy->region, copy->todo[copy->disk])) {
            stat64_add(&read->disk->done, KEMARI_REGION_SIZE);
        }
    }
}

static bool compare(KemariCopy *copy, KemariDisk *disk, Error **errp)
{
    int64_t offset = copy->region * KEMARI_REGION_SIZE;
    KemariRead read = {
        .disk = disk, .offset = offset,
        .bytes = MIN(KEMARI_REGION_SIZE, disk->size - offset),
    };
    bool empty;

    if (copy->salvage_at < copy->salvage_end) {
        return salvage(copy, disk, errp);
    }
    retry_bad_sectors(copy, disk);
    if (!send_and_read(copy, &read, errp)) {
        return false;
    }
    if (read.ret < 0) {
        copy->salvage_at = copy->bad_block_end = offset;
        copy->salvage_end = offset + read.bytes;
        return recv_sums(copy, errp);
    }
    if (copy->sum_early) {
        sum_region(copy, &read);
    }
    if (!recv_sums(copy, errp)) {
        return false;
    }
    empty = buffer_is_zero(copy->theirs, sizeof(copy->theirs));
    if (!empty && !copy->sum_early) {
        sum_region(copy, &read);
    }
    copy->sum_early = !empty;
    if (add_differences(copy, &read, empty)) {
        if (!may_go_on(errp)) {
            return false;
        }
        if (!copy->suspect) {
            warn_report("the replicas of disk '%s' differ where the guest has "
                        "not written: all is compared", disk->name);
            copy->suspect = true;
            plan(copy);
            return true;
        }
    }
    stat64_add(&disk->done, read.bytes);
    if (copy->unflushed >= FLUSH_BYTES) {
        add_flush(copy);
    }
    copy->region++;
    skip_hole(copy, &read);
    return true;
}

/* Plans the skipped regions, and returns their bytes. */
static uint64_t plan_skipped(KemariCopy *copy)
{
    uint64_t all = 0;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        size_t n = disk->n_regions;

        bitmap_copy(copy->todo[i], disk->skipped, n);
        bitmap_zero(disk->skipped, n);
        for (size_t r = find_first_bit(copy->todo[i], n); r < n;
             r = find_next_bit(copy->todo[i], n, r + 1)) {
            uint64_t bytes = MIN(KEMARI_REGION_SIZE,
                                 disk->size - r * KEMARI_REGION_SIZE);

            stat64_add(&disk->total, bytes);
            all += bytes;
        }
    }
    return all;
}

static bool next_pass(KemariCopy *copy, Error **errp)
{
    uint64_t bytes = plan_skipped(copy);
    bool futile = copy->pass_bytes && bytes > copy->pass_bytes / 2;

    if (futile && ++copy->futile_passes > MAX_FUTILE_PASSES) {
        error_setg(errp, "the standby's disks are too slow for the guest's "
                   "writes: the copy does not catch up");
        return false;
    }
    if (futile || !bytes) {
        kemari_journal_throttle();
    }
    /* A listed write that is older than a skipped one must get there first. */
    copy->new_pass = true;
    copy->pass_bytes = bytes ?: copy->pass_bytes;
    copy->next_us = MAX(copy->next_us, g_get_monotonic_time() + 2000);
    copy->disk = 0;
    copy->region = 0;
    return true;
}

/* Compares one region at most. */
bool kemari_copy_step(KemariCopy *copy, Error **errp)
{
    if (!copy->planned) {
        return begin(copy, errp);
    }
    for (; copy->disk < kemari_disks.n; copy->disk++, copy->region = 0) {
        KemariDisk *disk = kemari_disks.disk[copy->disk];

        copy->region = find_next_bit(copy->todo[copy->disk], disk->n_regions,
                                     copy->region);
        if (copy->region < disk->n_regions) {
            return compare(copy, disk, errp);
        }
    }
    /* The join flushes too, but output waits for that. */
    for (copy->disk = 0; copy->disk < kemari_disks.n; copy->disk++) {
        add_flush(copy);
    }
    if (!kemari_copy_pause(copy, errp)) {
        return false;
    }
    copy->done = kemari_journal_end_copy();
    if (!copy->done) {
        return next_pass(copy, errp);
    }
    report_bad_sectors(copy);
    return true;
}

/* Before each checkpoint: its writes must come after what we have read. */
bool kemari_copy_pause(KemariCopy *copy, Error **errp)
{
    copy->new_pass = false;
    return !copy->lines.lines->len ||
           (send_lines(copy, errp) && recv_sums(copy, errp));
}
