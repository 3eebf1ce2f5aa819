/*
 * Kemari: replay of journal records on the standby's disks
 *
 * The stream thread queues the records of a checkpoint after it has applied the
 * pages.  It copies their data, because that may be in guest RAM, which the
 * next checkpoint changes.  The main loop starts the records in their order,
 * and as many at a time as a disk with a write cache could reorder.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/iov.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "qemu/range.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/checkpoint.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/stream.h"
#include "disk-discard.h"
#include "disk-io.h"
#include "disk-stall.h"
#include "disks.h"
#include "extents.h"
#include "flash.h"
#include "replay-compare.h"
#include "replay.h"

/* The maximum number of concurrent requests */
#define REPLAY_DEPTH 32

/* The primary gives a stalled standby up at one of its reports. */
#define STALL_REPORT_MS 20

/* This kind of record is never sent.  It stores the UEFI variables. */
#define RECORD_FLASH KEMARI_RECORD__MAX

typedef struct KemariTask {
    KemariReplay *replay;
    KemariRecord record;
    uint8_t *data;
    uint64_t number;            /* of the records before it */
    int64_t queued_us;          /* equal for the records of one message */
} KemariTask;

struct KemariReplay {
    /* Private to the stream thread */
    KemariRecords received;
    GArray *ram;                /* a struct iovec for each RAM block */
    int64_t *sizes;             /* bytes of each disk */
    KemariProgress progress;    /* at the end of the last wait */

    KemariCompare compare;
    QEMUBH *bh;                 /* starts the waiting tasks */
    EventNotifier reached;      /* At most @limit records are pending. */

    /* @lock protects the rest. */
    QemuMutex lock;
    QemuCond progressed;
    bool awaited;               /* The stream thread waits for @reached. */
    GQueue running, waiting;    /* KemariTask, the oldest first */
    uint64_t n_records;
    uint64_t bytes;             /* memory of all tasks */
    uint32_t limit;             /* for which the stream thread waits */
    int64_t head_us;            /* since when the oldest message is that */
    int64_t done_us;            /* when the last task has ended */
    int64_t stalled_us;         /* when the main loop last ended a stall */
    int64_t busy_us, busy_since_us;
    Error *err;                 /* the first failure */
    bool bad_crc;               /* @err is not the fault of a disk. */
};

static KemariTask *oldest(KemariReplay *r)
{
    return g_queue_peek_head(&r->running) ?: g_queue_peek_head(&r->waiting);
}

static uint64_t pending(KemariReplay *r)
{
    return oldest(r) ? r->n_records - oldest(r)->number : 0;
}

static uint64_t task_bytes(const KemariTask *t)
{
    return sizeof(*t) + (t->data ? t->record.bytes : 0);
}

/* Called with the lock held. */
static void task_free(void *opaque)
{
    KemariTask *t = opaque;

    t->replay->bytes -= task_bytes(t);
    qemu_vfree(t->data);
    g_free(t);
}

/* Called with the lock held, before the queues become empty or cease to be. */
static void count_busy_time(KemariReplay *r, int64_t now_us)
{
    r->busy_us += oldest(r) ? now_us - r->busy_since_us : 0;
    r->busy_since_us = now_us;
}

/* Marks regions dirty or clean in the disk's write-intent bitmap. */
static void update_bitmap(const KemariRecord *record)
{
    KemariDisk *disk = kemari_disks.disk[record->disk];

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    KEMARI_FOREACH_REGION(r, record->offset, record->bytes) {
        if (record->kind == KEMARI_RECORD_MARK) {
            disk->regions[r] = KEMARI_REGION_DIRTY;
        } else if (record->flags & KEMARI_RECORD_UNWRITTEN) {
            disk->regions[r] = KEMARI_REGION_CLEAN; /* It is no good sample. */
        } else {
            kemari_disk_clear_region(disk, r);
        }
    }
    if (record->kind == KEMARI_RECORD_CLEAR) {
        kemari_extents_count_clear();
    }
}

static void coroutine_fn execute(KemariTask *t, Error **errp)
{
    const KemariRecord *record = &t->record;
    KemariDisk *disk = kemari_disks.disk[record->disk];
    QEMUIOVector qiov = QEMU_IOVEC_INIT_BUF(qiov, t->data, record->bytes);
    BlkOp op = {
        .kind = BLK_OP_WRITE, .offset = record->offset, .bytes = record->bytes,
        .flags = record->flags & KEMARI_RECORD_FUA ? BDRV_REQ_FUA : 0,
    };
    const char *what = "written";
    int ret = 0;

    switch (record->kind) {
    case KEMARI_RECORD_WRITE:
        op.qiov = &qiov;
        ret = kemari_disk_submit(disk, &op);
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
        ret = kemari_replay_compare(&t->replay->compare, disk, record);
        break;
    case KEMARI_RECORD_REVOKE:
        kemari_extents_revoke();
        break;
    default:
        /* KEMARI_RECORD_MARK or KEMARI_RECORD_CLEAR */
        update_bitmap(record);
        break;
    }
    if (ret < 0) {
        error_setg_errno(errp, -ret, "its disk '%s' can't be %s", disk->name,
                         what);
    }
}

static void coroutine_fn run_task(void *opaque)
{
    KemariTask *t = opaque, *next;
    KemariReplay *r = t->replay;
    bool bad_crc = t->data && t->record.flags & KEMARI_RECORD_CRC &&
                   t->record.crc != crc32(0, t->data, t->record.bytes);
    Error *err = NULL;

    if (bad_crc) {
        error_setg(&err, "CRC mismatch in a write to '%s': the standby's "
                   KEMARI_MEMORY_DIFFERS,
                   kemari_disks.disk[t->record.disk]->name);
    } else if (t->record.kind == RECORD_FLASH) {
        kemari_flash_store(&err);
    } else {
        execute(t, &err);
    }

    QEMU_LOCK_GUARD(&r->lock);
    r->done_us = g_get_monotonic_time();
    count_busy_time(r, r->done_us);
    g_queue_remove(&r->running, t);
    if (err) {
        /* A later write may depend on this one, so none is started. */
        g_queue_clear_full(&r->waiting, task_free);
        r->bad_crc |= bad_crc && !r->err;
        error_propagate(&r->err, err);
    }
    next = oldest(r);
    if (next && next->queued_us > t->queued_us) {
        r->head_us = r->done_us;
    }
    task_free(t);
    if (r->waiting.length) {
        qemu_bh_schedule(r->bh);
    }
    if (pending(r) <= r->limit) {
        qemu_cond_signal(&r->progressed);
        if (r->awaited) {
            r->awaited = false;
            event_notifier_set(&r->reached);
        }
    }
}

static bool is_write(const KemariRecord *record)
{
    return record->kind == KEMARI_RECORD_WRITE ||
           record->kind == KEMARI_RECORD_ZEROES;
}

/*
 * Returns true if @later must wait for @earlier.  A flush covers only completed
 * writes.  And a guest that has seen a flush or a FUA write complete relies on
 * it to be durable before any later write.
 */
static bool depends_on(const KemariRecord *later, const KemariRecord *earlier)
{
    bool barrier = later->flags & KEMARI_RECORD_BARRIER;

    if (!is_write(later)) {
        return true;
    }
    if (!is_write(earlier)) {
        return barrier;
    }
    return (barrier && earlier->flags & KEMARI_RECORD_FUA) ||
           (later->disk == earlier->disk &&
            ranges_overlap(later->offset, later->bytes, earlier->offset,
                           earlier->bytes));
}

/* Returns the next task if it can start, and counts it as running. */
static KemariTask *take_task(KemariReplay *r)
{
    int64_t now_us = g_get_monotonic_time();
    KemariTask *t;

    QEMU_LOCK_GUARD(&r->lock);
    t = g_queue_peek_head(&r->waiting);
    if (!t || r->running.length == REPLAY_DEPTH) {
        return NULL;
    }
    for (GList *at = r->running.head; at; at = at->next) {
        if (depends_on(&t->record, &((KemariTask *)at->data)->record)) {
            return NULL;
        }
    }
    if (!r->running.length && now_us - MAX(t->queued_us, r->done_us) >
                                  kemari_heartbeat_period_ms() * 1000LL) {
        r->stalled_us = now_us;
    }
    g_queue_push_tail_link(&r->running, g_queue_pop_head_link(&r->waiting));
    return t;
}

static void start_tasks(void *opaque)
{
    KemariTask *t;

    while ((t = take_task(opaque))) {
        qemu_coroutine_enter(qemu_coroutine_create(run_task, t));
    }
}

KemariReplay *kemari_replay_new(Error **errp)
{
    KemariReplay *r = g_new0(KemariReplay, 1);
    int ret = event_notifier_init(&r->reached, false);

    if (ret < 0) {
        error_setg_errno(errp, -ret, "cannot prepare the replay of writes");
        g_free(r);
        return NULL;
    }
    if (!kemari_records_init(&r->received, errp)) {
        kemari_records_destroy(&r->received);
        event_notifier_cleanup(&r->reached);
        g_free(r);
        return NULL;
    }
    r->ram = kemari_records_list_ram();
    r->sizes = g_new(int64_t, kemari_disks.n);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        r->sizes[i] = kemari_disks.disk[i]->size;
    }
    r->bh = qemu_bh_new(start_tasks, r);
    qemu_mutex_init(&r->lock);
    qemu_cond_init(&r->progressed);
    return r;
}

bool kemari_replay_finish(KemariReplay *r, Error **errp)
{
    bool ok;

    WITH_QEMU_LOCK_GUARD(&r->lock) {
        while (oldest(r)) {
            qemu_cond_wait(&r->progressed, &r->lock);
        }
    }
    /* The bottom half may still be running. */
    bql_lock();
    qemu_bh_delete(r->bh);
    bql_unlock();
    ok = !r->err;
    if (!ok && !r->bad_crc) {
        kemari_set_cause(KEMARI_CAUSE_STANDBY_DISK);
    }
    error_propagate(errp, r->err);
    kemari_records_destroy(&r->received);
    kemari_replay_compare_end(&r->compare);
    g_array_unref(r->ram);
    g_free(r->sizes);
    event_notifier_cleanup(&r->reached);
    qemu_cond_destroy(&r->progressed);
    qemu_mutex_destroy(&r->lock);
    g_free(r);
    return ok;
}

bool kemari_replay_recv(KemariReplay *r, QIOChannel *ioc,
                        const KemariCheckpoint *c, Error **errp)
{
    if (!(c->flags & KEMARI_CKPT_UNSYNCED)) {
        kemari_replay_compare_end(&r->compare);
    }
    return kemari_records_recv(ioc, &r->received,
                               !(c->flags & KEMARI_CKPT_RESYNC), r->ram,
                               r->sizes, kemari_disks.n, errp);
}

const KemariRecords *kemari_replay_records(const KemariReplay *r)
{
    return &r->received;
}

/* Queues @record, and takes over its @data. */
static void queue_task(KemariReplay *r, KemariRecord record, uint8_t *data,
                       int64_t now_us)
{
    KemariTask *t = g_new(KemariTask, 1);

    QEMU_LOCK_GUARD(&r->lock);
    *t = (KemariTask) { r, record, data, r->n_records++, now_us };
    r->bytes += task_bytes(t);
    if (r->err) {
        task_free(t);
        return;
    }
    count_busy_time(r, g_get_monotonic_time());
    g_queue_push_tail(&r->waiting, t);
    qemu_bh_schedule(r->bh);
}

/* Returns a copy of the data of a write, or NULL for any other @record. */
static uint8_t *copy_data(const KemariReplay *r, const KemariRecord *record,
                          const KemariSegment *segment)
{
    uint8_t *data;

    if (record->kind != KEMARI_RECORD_WRITE) {
        return NULL;
    }
    data = qemu_memalign(qemu_real_host_page_size(), record->bytes);
    for (size_t at = 0; at < record->bytes; at += segment++->bytes) {
        const uint8_t *base = segment->block == KEMARI_SEGMENT_INLINE ?
            r->received.data :
            g_array_index(r->ram, struct iovec, segment->block).iov_base;

        memcpy(data + at, base + segment->offset, segment->bytes);
    }
    return data;
}

void kemari_replay_begin(KemariReplay *r, bool backlog)
{
    const KemariSegment *segments = (KemariSegment *)r->received.segments->data;
    int64_t now_us = g_get_monotonic_time();
    uint8_t barrier = KEMARI_RECORD_BARRIER; /* Each message implies one. */

    for (unsigned i = 0; i < r->received.headers->len; i++) {
        KemariRecord record = g_array_index(r->received.headers, KemariRecord,
                                            i);

        record.flags |= barrier;
        barrier = 0;
        if (backlog && (record.kind == KEMARI_RECORD_MARK ||
                        record.kind == KEMARI_RECORD_CLEAR)) {
            update_bitmap(&record);
            barrier = record.flags & KEMARI_RECORD_BARRIER;
            WITH_QEMU_LOCK_GUARD(&r->lock) {
                r->n_records++;
            }
        } else if (record.kind != KEMARI_RECORD_COMPARE) {
            kemari_replay_compare_invalidate(&r->compare, &record);
            queue_task(r, record, copy_data(r, &record, segments), now_us);
        }
        segments += record.n_segments;
    }
}

void kemari_replay_begin_flash(KemariReplay *r)
{
    queue_task(r, (KemariRecord) { .kind = RECORD_FLASH }, NULL,
               g_get_monotonic_time());
}

bool kemari_replay_begin_compare(KemariReplay *r)
{
    GArray *all = r->received.headers;
    KemariRecord *last = all->len ?
                         &g_array_index(all, KemariRecord, all->len - 1) : NULL;

    memset(r->compare.digests, 0, sizeof(r->compare.digests));
    if (!last || last->kind != KEMARI_RECORD_COMPARE) {
        return false;
    }
    queue_task(r, *last, NULL, g_get_monotonic_time());
    return true;
}

/*
 * Returns the stall (disk-stall.h) if the oldest message has been that for
 * @timeout_ms, or if it is twice as old, and otherwise 0.  A stall of the main
 * loop does not count.  Called with the lock held.
 */
static uint32_t find_stall(KemariReplay *r, uint32_t timeout_ms)
{
    const KemariTask *t = g_queue_peek_head(&r->running);
    int64_t timeout_us = timeout_ms * 1000LL;
    int64_t due_us = g_get_monotonic_time() - timeout_us;

    if (!t || due_us < r->stalled_us ||
        due_us < CLAMP(r->head_us, t->queued_us, t->queued_us + timeout_us)) {
        return 0;
    }
    return t->record.kind == RECORD_FLASH ? KEMARI_STALL_FLASH :
                                            t->record.disk + 1;
}

/*
 * Waits for @ms at most, and returns false if nothing has happened.  The next
 * checkpoint can arrive meanwhile.  Drops the lock.
 */
static bool await_progress(KemariReplay *r, QIOChannel *ioc, uint32_t ms)
{
    int64_t end_us = g_get_monotonic_time() + ms * 1000LL;
    bool reached;

    r->awaited = true;
    qemu_mutex_unlock(&r->lock);
    reached = kemari_channel_read_ahead(ioc, &r->reached, end_us);
    qemu_mutex_lock(&r->lock);
    r->awaited = false;
    return reached;
}

/*
 * Leaves the decision about a @stall to the primary.  Returns false if that
 * has ended the stream, or may be blocked in a send.  Drops the lock.
 */
static bool report_stall(KemariReplay *r, QIOChannel *ioc, uint32_t stall)
{
    bool sent;

    qemu_mutex_unlock(&r->lock);
    sent = kemari_channel_can_read_ahead() &&
           kemari_stream_send_stall(ioc, stall, NULL);
    qemu_mutex_lock(&r->lock);
    return sent;
}

/* Waits until at most @r->limit records are pending.  Drops the lock. */
static void await_limit(KemariReplay *r, QIOChannel *ioc, uint32_t timeout_ms,
                        bool patient, Error **errp)
{
    int64_t busy_since_us = g_get_monotonic_time();
    bool silent = false;

    while (!r->err) {
        uint32_t stall = find_stall(r, timeout_ms);
        uint32_t ms = kemari_heartbeat_period_ms();

        if (stall && !(patient && report_stall(r, ioc, stall))) {
            kemari_disk_stall_fail(stall, timeout_ms, errp);
            return;
        }
        if (stall) {
            /* The primary must not take this time for a blocked main loop. */
            busy_since_us = g_get_monotonic_time();
            ms = MIN(ms, STALL_REPORT_MS);
        } else if (silent) {
            qemu_mutex_unlock(&r->lock);
            kemari_stream_send_heartbeat(
                ioc, KEMARI_ROLE_STANDBY,
                (g_get_monotonic_time() - busy_since_us) / 1000, NULL);
            qemu_mutex_lock(&r->lock);
        }
        if (r->err || pending(r) <= r->limit) {
            break;
        }
        silent = !await_progress(r, ioc, ms);
    }
    if (r->err) {
        error_propagate(errp, error_copy(r->err));
        if (!r->bad_crc) {
            kemari_set_cause(KEMARI_CAUSE_STANDBY_DISK);
        }
    }
}

bool kemari_replay_wait(KemariReplay *r, QIOChannel *ioc, uint32_t limit,
                        uint32_t timeout_ms, bool patient, Error **errp)
{
    ERRP_GUARD();
    int64_t begin_us = g_get_monotonic_time();

    qemu_mutex_lock(&r->lock);
    /* The primary's window normally keeps the backlog smaller than this. */
    r->limit = r->bytes > KEMARI_MAX_DATA ? 0 : limit;
    await_limit(r, ioc, timeout_ms, patient, errp);
    /* Later on, a failed record would look like a finished one. */
    count_busy_time(r, g_get_monotonic_time());
    r->progress = (KemariProgress) {
        .pending = pending(r),
        .busy_us = r->busy_us,
        .waited_us = g_get_monotonic_time() - begin_us,
    };
    r->busy_us = 0;
    qemu_mutex_unlock(&r->lock);
    if (*errp) {
        kemari_stream_send_refusal(ioc, error_get_pretty(*errp));
    }
    return !*errp;
}

KemariProgress kemari_replay_progress(KemariReplay *r)
{
    return r->progress;
}

bool kemari_replay_send_digests(KemariReplay *r, QIOChannel *ioc, Error **errp)
{
    uint64_t hole = cpu_to_be64(r->compare.hole);

    return kemari_channel_send(ioc, r->compare.digests,
                               sizeof(r->compare.digests), errp) &&
           kemari_channel_send(ioc, &hole, sizeof(hole), errp);
}
