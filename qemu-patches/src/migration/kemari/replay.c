/*
 * Kemari: replay of journal records on the standby's disks
 *
 * The main loop replays the records after the checkpoint's pages have been
 * applied.  A write's data is a list of segments, each inline or in guest RAM,
 * so the stream thread waits meanwhile.
 *
 * Resync records have their data inline, so the thread can receive the next
 * message while the disk is busy.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "block/aio_task.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/error-report.h"
#include "qemu/iov.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "qemu/range.h"
#include "qemu/timer.h"
#include "channel.h"
#include "checkpoint.h"
#include "disk-discard.h"
#include "disks.h"
#include "extents.h"
#include "flash.h"
#include "heartbeat.h"
#include "records.h"
#include "replay.h"
#include "resync-read.h"
#include "state.h"
#include "stream.h"

/* The maximum number of concurrent requests */
#define REPLAY_DEPTH 32

/* With this many unreadable blocks in one region, the disk counts as failed. */
#define BAD_BLOCKS_LIMIT 16

struct KemariReplay {
    KemariRecords received;
    KemariRecords records;      /* owned by the main loop while @running */
    bool running;
    GArray *ram;                /* a struct iovec for each RAM block */
    int64_t *sizes;             /* bytes of each disk */
    unsigned *busy;             /* atomic; requests in flight on each disk */
    bool flash_busy;            /* atomic */
    QemuSemaphore done;
    Error *err;
    bool bad_crc;               /* @err is not the fault of a disk. */

    /* The main loop owns these fields while it executes a COMPARE record. */
    GQueue ahead;               /* KemariRead: the regions after the last one */
    int64_t compared_end;       /* the end of the last one */
    KemariDigest digests[KEMARI_REGION_BLOCKS];
    uint64_t hole;              /* bytes of hole from the start of the region */
};

typedef struct KemariTask {
    AioTask task;
    KemariReplay *replay;
    const KemariRecord *record;
    const KemariSegment *segments;
} KemariTask;

KemariReplay *kemari_replay_new(void)
{
    KemariReplay *r = g_new0(KemariReplay, 1);

    kemari_records_init(&r->received);
    kemari_records_init(&r->records);
    r->ram = kemari_records_list_ram();
    r->sizes = g_new(int64_t, kemari_disks.n);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        r->sizes[i] = kemari_disks.disk[i]->size;
    }
    r->busy = g_new0(unsigned, kemari_disks.n);
    qemu_sem_init(&r->done, 0);
    return r;
}

void kemari_replay_free(KemariReplay *r)
{
    if (r->running) {
        qemu_sem_wait(&r->done);
    }
    error_free(r->err);
    kemari_records_destroy(&r->received);
    kemari_records_destroy(&r->records);
    g_array_unref(r->ram);
    g_free(r->sizes);
    g_free(r->busy);
    g_queue_clear_full(&r->ahead, kemari_read_unref);
    qemu_sem_destroy(&r->done);
    g_free(r);
}

bool kemari_replay_recv(KemariReplay *r, QIOChannel *ioc,
                        const KemariCheckpoint *c, Error **errp)
{
    if (!(c->flags & KEMARI_CKPT_UNSYNCED)) {
        /* The resync has ended. */
        g_queue_clear_full(&r->ahead, kemari_read_unref);
    }
    return kemari_records_recv(ioc, &r->received,
                               kemari_stream_records_delta(c), r->ram, r->sizes,
                               kemari_disks.n, errp);
}

static uint8_t *segment_data(const KemariReplay *r,
                             const KemariSegment *segment)
{
    uint8_t *base = segment->block == KEMARI_SEGMENT_INLINE ? r->records.data :
        g_array_index(r->ram, struct iovec, segment->block).iov_base;

    return base + segment->offset;
}

/*
 * A CRC mismatch means that the standby's RAM differs from the primary's.
 * That ends the replication, but the error must not blame the disk.
 */
static int coroutine_fn replay_write(KemariTask *t, KemariDisk *disk, BlkOp *op)
{
    const KemariRecord *record = t->record;
    QEMU_AUTO_VFREE uint8_t *bounce = NULL;
    QEMUIOVector qiov;
    uint8_t *data;

    if (record->n_segments == 1) {
        data = segment_data(t->replay, t->segments);
    } else {
        data = bounce = qemu_memalign(qemu_real_host_page_size(),
                                      record->bytes);
        for (size_t i = 0, at = 0; i < record->n_segments; i++) {
            memcpy(data + at, segment_data(t->replay, &t->segments[i]),
                   t->segments[i].bytes);
            at += t->segments[i].bytes;
        }
    }
    if (record->flags & KEMARI_RECORD_CRC &&
        record->crc != crc32(0, data, record->bytes)) {
        if (!t->replay->err) {
            t->replay->bad_crc = true;
            error_setg(&t->replay->err,
                       "CRC mismatch in a write to '%s': the standby's memory "
                       "differs from the primary's",
                       disk->name);
        }
        return -EBADMSG;
    }
    qemu_iovec_init_buf(&qiov, data, record->bytes);
    op->qiov = &qiov;
    return kemari_disk_submit(disk, op);
}

/* Marks regions dirty or clean in the disk's write-intent bitmap. */
static void update_bitmap(KemariDisk *disk, const KemariRecord *record)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    KEMARI_FOREACH_REGION(r, record->offset, record->bytes) {
        if (record->kind == KEMARI_RECORD_MARK) {
            disk->regions[r] = KEMARI_REGION_DIRTY;
        } else {
            kemari_disk_clear_region(disk, r);
        }
    }
    if (record->kind == KEMARI_RECORD_CLEAR) {
        kemari_extents_count_clear();
    }
}

/* Reads a region block by block, and notes the blocks that fail. */
static int coroutine_fn salvage(KemariReplay *r, KemariDisk *disk,
                                const KemariRecord *record)
{
    unsigned bad = 0;

    for (int64_t at = 0; at < record->bytes; at += KEMARI_BLOCK_SIZE) {
        KemariDigest *digest = &r->digests[at / KEMARI_BLOCK_SIZE];
        g_autoptr(KemariRead) read = kemari_read_start(
            disk, record->offset + at,
            MIN(KEMARI_BLOCK_SIZE, record->bytes - at), true);

        kemari_read_co_wait(read);
        if (!read->ret) {
            *digest = *kemari_read_digests(read);
        } else if (++bad == BAD_BLOCKS_LIMIT) {
            return read->ret;
        } else {
            warn_report("disk '%s' can't be read in the block at offset %"
                        PRId64 ": %s", disk->name, read->offset,
                        strerror(-read->ret));
            memset(digest, 0xff, sizeof(*digest)); /* This matches no block. */
        }
    }
    return 0;
}

/* Starts to read the regions that follow @read. */
static void read_ahead(KemariReplay *r, KemariRead *read)
{
    while (r->ahead.length < KEMARI_READ_AHEAD) {
        KemariRead *last = g_queue_peek_tail(&r->ahead) ?: read;
        int64_t offset = last->offset + last->bytes;

        if (offset == read->disk->size) {
            break;
        }
        g_queue_push_tail(&r->ahead,
                          kemari_read_start(read->disk, offset,
                                            KEMARI_REGION_SIZE, true));
    }
}

/* Drops the read-ahead if the records may change its data. */
static void check_read_ahead(KemariReplay *r)
{
    for (unsigned i = 0; r->ahead.length && i < r->records.headers->len; i++) {
        const KemariRecord *record = &g_array_index(r->records.headers,
                                                    KemariRecord, i);
        KemariRead *first = g_queue_peek_head(&r->ahead);

        if (record->bytes && record->disk == first->disk->index &&
            ranges_overlap(record->offset, record->bytes, first->offset,
                           KEMARI_READ_AHEAD * KEMARI_REGION_SIZE)) {
            g_queue_clear_full(&r->ahead, kemari_read_unref);
        }
    }
}

/* Computes the reply to a COMPARE record.  No write is in flight. */
static int coroutine_fn compare(KemariReplay *r, KemariDisk *disk,
                                const KemariRecord *record)
{
    g_autoptr(KemariRead) read = g_queue_pop_head(&r->ahead);

    if (read) {
        kemari_read_co_wait(read);
    }
    /* A hole may extend beyond the range that check_read_ahead() watches. */
    if (!read || read->disk != disk || read->offset != record->offset ||
        read->bytes != record->bytes || read->hole) {
        g_queue_clear_full(&r->ahead, kemari_read_unref);
        g_clear_pointer(&read, kemari_read_unref);
        read = kemari_read_start(disk, record->offset, record->bytes, true);
        kemari_read_co_wait(read);
    }
    r->hole = read->hole;
    if (read->ret < 0) {
        return salvage(r, disk, record);
    }
    memcpy(r->digests, kemari_read_digests(read), sizeof(r->digests));
    /* After two adjacent regions, the primary probably asks for the next. */
    if (!read->hole && read->offset && read->offset == r->compared_end) {
        read_ahead(r, read);
    }
    r->compared_end = read->offset + read->bytes;
    return 0;
}

/* Executes one record.  The first failure of a replay is stored in r->err. */
static int coroutine_fn replay_record(AioTask *task)
{
    KemariTask *t = container_of(task, KemariTask, task);
    KemariReplay *r = t->replay;
    const KemariRecord *record = t->record;
    KemariDisk *disk = kemari_disks.disk[record->disk];
    BlkOp op = {
        .kind = BLK_OP_WRITE, .offset = record->offset, .bytes = record->bytes,
        .flags = record->flags & KEMARI_RECORD_FUA ? BDRV_REQ_FUA : 0,
    };
    const char *what = "written";
    int ret = 0;

    qatomic_inc(&r->busy[record->disk]);
    switch (record->kind) {
    case KEMARI_RECORD_WRITE:
        ret = replay_write(t, disk, &op);
        break;
    case KEMARI_RECORD_ZEROES:
        op.flags |= BDRV_REQ_ZERO_WRITE;
        op.flags |= record->flags & KEMARI_RECORD_UNMAP ? BDRV_REQ_MAY_UNMAP :
                                                          0;
        /* A guest's discard is also replicated as a write of zeroes. */
        ret = record->flags & KEMARI_RECORD_DISCARD ?
                  kemari_disk_discard(disk, NULL, op) :
                  kemari_disk_submit(disk, &op);
        break;
    case KEMARI_RECORD_FLUSH:
        what = "flushed";
        op.kind = BLK_OP_FLUSH;
        ret = kemari_disk_submit(disk, &op);
        break;
    case KEMARI_RECORD_COMPARE:
        what = "read";
        ret = compare(r, disk, record);
        break;
    case KEMARI_RECORD_REVOKE:
        kemari_extents_revoke();
        break;
    default:
        /* KEMARI_RECORD_MARK or KEMARI_RECORD_CLEAR */
        update_bitmap(disk, record);
        break;
    }
    qatomic_dec(&r->busy[record->disk]);
    if (ret < 0 && !r->err) {
        error_setg_errno(&r->err, -ret, "its disk '%s' can't be %s", disk->name,
                         what);
    }
    return MIN(ret, 0);
}

/*
 * Executes the records concurrently, except across a barrier, and starts no
 * more after an error.  Wakes the stream thread at the end.
 */
static void coroutine_fn replay_records(void *opaque)
{
    KemariReplay *r = opaque;
    AioTaskPool *pool = aio_task_pool_new(REPLAY_DEPTH);
    const KemariSegment *segments = (KemariSegment *)r->records.segments->data;

    for (unsigned i = 0; i < r->records.headers->len; i++) {
        const KemariRecord *record = &g_array_index(r->records.headers,
                                                    KemariRecord, i);
        KemariTask *t;

        if (record->flags & KEMARI_RECORD_BARRIER) {
            aio_task_pool_wait_all(pool);
        }
        if (r->err) {
            break;
        }
        t = g_new(KemariTask, 1);
        *t = (KemariTask) {
            .task.func = replay_record, .replay = r, .record = record,
            .segments = segments,
        };
        segments += record->n_segments;
        aio_task_pool_start_task(pool, &t->task);
    }
    aio_task_pool_wait_all(pool);
    aio_task_pool_free(pool);
    qemu_sem_post(&r->done);
}

static void start(KemariReplay *r)
{
    r->running = true;
    aio_co_schedule(qemu_get_aio_context(),
                    qemu_coroutine_create(replay_records, r));
}

void kemari_replay_begin(KemariReplay *r)
{
    KemariRecords spare = r->records;

    g_assert(!r->running);
    r->records = r->received;
    r->received = spare;
    check_read_ahead(r);
    start(r);
}

const KemariRecords *kemari_replay_records(const KemariReplay *r)
{
    return &r->records;
}

static void coroutine_fn replay_flash(void *opaque)
{
    KemariReplay *r = opaque;

    qatomic_set(&r->flash_busy, true);
    kemari_flash_store(&r->err);
    qatomic_set(&r->flash_busy, false);
    qemu_sem_post(&r->done);
}

void kemari_replay_begin_flash(KemariReplay *r)
{
    g_assert(!r->running);
    r->running = true;
    aio_co_schedule(qemu_get_aio_context(),
                    qemu_coroutine_create(replay_flash, r));
}

bool kemari_replay_begin_compare(KemariReplay *r)
{
    GArray *all = r->received.headers;
    KemariRecord *last = all->len ?
                             &g_array_index(all, KemariRecord, all->len - 1) :
                             NULL;

    g_assert(!r->running);
    memset(r->digests, 0, sizeof(r->digests));
    if (!last || last->kind != KEMARI_RECORD_COMPARE) {
        return false;
    }
    kemari_records_reset(&r->records);
    g_array_append_val(r->records.headers, *last);
    g_array_set_size(all, all->len - 1);
    start(r);
    return true;
}

/* Sets @errp if a disk is busy.  Otherwise the main loop is what is slow. */
static void set_timeout_error(KemariReplay *r, uint32_t timeout_ms,
                              Error **errp)
{
    if (qatomic_read(&r->flash_busy)) {
        error_setg(errp, "its disk with the UEFI variables is too slow: it "
                   "needs more than %" PRIu32 " ms", timeout_ms);
        return;
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        if (qatomic_read(&r->busy[i])) {
            error_setg(errp, "its disk '%s' is too slow: it needs more than %"
                       PRIu32 " ms for one checkpoint",
                       kemari_disks.disk[i]->name, timeout_ms);
            return;
        }
    }
}

bool kemari_replay_wait(KemariReplay *r, QIOChannel *ioc, uint32_t timeout_ms,
                        Error **errp)
{
    int64_t begin_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);
    Error *slow = NULL;

    if (!r->running) {
        return true;
    }
    r->running = false;
    while (qemu_sem_timedwait(&r->done, kemari_heartbeat_period_ms()) < 0) {
        int64_t ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME) - begin_ms;

        if (ms >= timeout_ms) {
            set_timeout_error(r, timeout_ms, &slow);
        }
        /*
         * Tell the primary at once that the disks are too slow.  Still finish
         * the replay, because a takeover needs all committed writes.
         */
        if (slow) {
            qatomic_set(&kemari.cause, KEMARI_CAUSE_STANDBY_DISK);
            kemari_stream_send_refusal(ioc, error_get_pretty(slow));
            qemu_sem_wait(&r->done);
            break;
        }
        kemari_stream_send_heartbeat(ioc, KEMARI_ROLE_STANDBY, ms, NULL);
    }
    if (r->err) {
        error_free(slow);
        if (!r->bad_crc) {
            qatomic_set(&kemari.cause, KEMARI_CAUSE_STANDBY_DISK);
        }
        kemari_stream_send_refusal(ioc, error_get_pretty(r->err));
        error_propagate(errp, g_steal_pointer(&r->err));
        return false;
    }
    error_propagate(errp, slow);
    return true;
}

bool kemari_replay_send_digests(KemariReplay *r, QIOChannel *ioc, Error **errp)
{
    uint64_t hole = cpu_to_be64(r->hole);

    return kemari_channel_send(ioc, r->digests, sizeof(r->digests), errp) &&
           kemari_channel_send(ioc, &hole, sizeof(hole), errp);
}
