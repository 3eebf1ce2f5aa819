/*
 * Kemari: the standby carries out the lines of a checkpoint on its own disks
 *
 * The main loop does that, after the checkpoint's pages were applied.  The
 * stream's thread waits for it, so the memory stays as it is meanwhile.
 *
 * The lines of a copy have their data with them.  For those the thread does not
 * wait at once: it receives the next ones while the disk works.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "kemari-disks.h"
#include "block/aio_task.h"
#include "qapi/error.h"
#include "qemu/error-report.h"
#include "qemu/iov.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "qemu/timer.h"

/* Requests at a time */
#define REPLAY_DEPTH 32

/* With so many unreadable blocks in one region the disk counts as failed. */
#define BAD_BLOCKS_LIMIT 16

struct KemariReplay {
    KemariLines received;
    KemariLines lines;          /* the main loop's, while it is running */
    bool running;
    GArray *ram;
    int64_t *sizes;
    unsigned *busy;             /* requests, for each disk; by qatomic */
    bool flash_busy;            /* by qatomic */
    QemuSemaphore done;
    Error *err;

    /* What a line KEMARI_LINE_COMPARE has read */
    uint8_t *region;
    size_t region_size;
    bool unreadable[KEMARI_REGION_BLOCKS];
    uint64_t hole;              /* bytes, from the start of that region */
};

typedef struct KemariTask {
    AioTask task;
    KemariReplay *replay;
    const KemariLine *line;
    const KemariPiece *pieces;
} KemariTask;

KemariReplay *kemari_replay_new(void)
{
    KemariReplay *r = g_new0(KemariReplay, 1);

    kemari_lines_init(&r->received);
    kemari_lines_init(&r->lines);
    r->ram = kemari_list_ram();
    r->sizes = g_new(int64_t, kemari_disks.n);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        r->sizes[i] = kemari_disks.disk[i]->size;
    }
    r->busy = g_new0(unsigned, kemari_disks.n);
    r->region = qemu_memalign(KEMARI_BLOCK_SIZE, KEMARI_REGION_SIZE);
    qemu_sem_init(&r->done, 0);
    return r;
}

void kemari_replay_free(KemariReplay *r)
{
    if (r->running) {
        qemu_sem_wait(&r->done);
    }
    error_free(r->err);
    kemari_lines_destroy(&r->received);
    kemari_lines_destroy(&r->lines);
    g_array_unref(r->ram);
    g_free(r->sizes);
    g_free(r->busy);
    qemu_vfree(r->region);
    qemu_sem_destroy(&r->done);
    g_free(r);
}

bool kemari_replay_recv(KemariReplay *r, QIOChannel *ioc,
                        const KemariCheckpoint *c, Error **errp)
{
    return kemari_recv_lines(ioc, &r->received, kemari_diff_for_lines(c),
                             r->ram, r->sizes, kemari_disks.n, errp);
}

static uint8_t *data_of(const KemariReplay *r, const KemariPiece *piece)
{
    uint8_t *base = piece->block == KEMARI_PIECE_INLINE ? r->lines.data :
        g_array_index(r->ram, struct iovec, piece->block).iov_base;

    return base + piece->offset;
}

/*
 * A wrong CRC means that our memory is not the primary's.  The pair ends then,
 * but the reason must not blame the disk.
 */
static int coroutine_fn replay_write(KemariTask *t, KemariDisk *disk, BlkOp *op)
{
    const KemariLine *line = t->line;
    QEMU_AUTO_VFREE uint8_t *joined = NULL;
    QEMUIOVector qiov;
    uint8_t *data;

    if (line->n_pieces == 1) {
        data = data_of(t->replay, t->pieces);
    } else {
        data = joined = qemu_memalign(qemu_real_host_page_size(), line->bytes);
        for (size_t i = 0, at = 0; i < line->n_pieces; i++) {
            memcpy(data + at, data_of(t->replay, &t->pieces[i]),
                   t->pieces[i].bytes);
            at += t->pieces[i].bytes;
        }
    }
    if (line->flags & KEMARI_LINE_CRC &&
        line->crc != crc32(0, data, line->bytes)) {
        if (!t->replay->err) {
            error_setg(&t->replay->err, "its memory lacks the data of a write "
                       "to '%s': wrong CRC", disk->name);
        }
        return -EBADMSG;
    }
    qemu_iovec_init_buf(&qiov, data, line->bytes);
    op->qiov = &qiov;
    return kemari_disk_do(disk, op);
}

static void replay_marks(KemariDisk *disk, const KemariLine *line)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    KEMARI_FOREACH_REGION(r, line->offset, line->bytes) {
        if (line->kind == KEMARI_LINE_MARK) {
            disk->regions[r] = KEMARI_REGION_MARKED;
        } else {
            kemari_disk_clean(disk, r);
        }
    }
}

/* Reads a region block by block, and notes the blocks that fail. */
static int coroutine_fn salvage(KemariReplay *r, KemariDisk *disk,
                                const KemariLine *line)
{
    unsigned bad = 0;

    for (int64_t at = 0; at < line->bytes; at += KEMARI_BLOCK_SIZE) {
        int64_t offset = line->offset + at;
        int64_t bytes = MIN(KEMARI_BLOCK_SIZE, line->bytes - at);
        int ret = kemari_disk_read(disk, offset, bytes, r->region + at);

        if (ret > 0) {
            memset(r->region + at, 0, bytes);
        } else if (ret < 0) {
            if (++bad == BAD_BLOCKS_LIMIT) {
                return ret;
            }
            warn_report("disk '%s' can't be read in the block at offset %"
                        PRId64 ": %s", disk->name, offset, strerror(-ret));
            r->unreadable[at / KEMARI_BLOCK_SIZE] = true;
        }
    }
    return 0;
}

static int coroutine_fn replay_line(AioTask *task)
{
    KemariTask *t = container_of(task, KemariTask, task);
    KemariReplay *r = t->replay;
    const KemariLine *line = t->line;
    KemariDisk *disk = kemari_disks.disk[line->disk];
    BlkOp op = {
        .kind = BLK_OP_WRITE, .offset = line->offset, .bytes = line->bytes,
        .flags = line->flags & KEMARI_LINE_FUA ? BDRV_REQ_FUA : 0,
    };
    const char *what = "written";
    int ret = 0;

    qatomic_inc(&r->busy[line->disk]);
    switch (line->kind) {
    case KEMARI_LINE_WRITE:
        ret = replay_write(t, disk, &op);
        break;
    case KEMARI_LINE_ZEROES:
        op.flags |= BDRV_REQ_ZERO_WRITE;
        op.flags |= line->flags & KEMARI_LINE_UNMAP ? BDRV_REQ_MAY_UNMAP : 0;
        ret = line->flags & KEMARI_LINE_DISCARD ?
              kemari_discard(disk, NULL, op) : kemari_disk_do(disk, &op);
        break;
    case KEMARI_LINE_FLUSH:
        what = "flushed";
        op.kind = BLK_OP_FLUSH;
        ret = kemari_disk_do(disk, &op);
        break;
    case KEMARI_LINE_COMPARE:
        what = "read";
        memset(r->unreadable, 0, sizeof(r->unreadable));
        ret = kemari_disk_read(disk, line->offset, line->bytes, r->region);
        if (ret < 0) {
            ret = salvage(r, disk, line);
        }
        r->region_size = ret ? 0 : line->bytes;
        r->hole = ret > 0 ? kemari_disk_hole(disk, line->offset) : 0;
        break;
    default:
        replay_marks(disk, line);
        break;
    }
    qatomic_dec(&r->busy[line->disk]);
    if (ret < 0 && !r->err) {
        error_setg_errno(&r->err, -ret, "its disk '%s' can't be %s", disk->name,
                         what);
    }
    return MIN(ret, 0);
}

static void coroutine_fn replay_lines(void *opaque)
{
    KemariReplay *r = opaque;
    AioTaskPool *pool = aio_task_pool_new(REPLAY_DEPTH);
    const KemariPiece *pieces = (KemariPiece *)r->lines.pieces->data;

    for (unsigned i = 0; i < r->lines.lines->len; i++) {
        const KemariLine *line = &g_array_index(r->lines.lines, KemariLine, i);
        KemariTask *t;

        if (line->flags & KEMARI_LINE_BARRIER) {
            aio_task_pool_wait_all(pool);
        }
        if (r->err) {
            break;
        }
        t = g_new(KemariTask, 1);
        *t = (KemariTask) {
            .task.func = replay_line, .replay = r, .line = line,
            .pieces = pieces,
        };
        pieces += line->n_pieces;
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
                    qemu_coroutine_create(replay_lines, r));
}

/* Of the lines that were received.  The ones before must be through. */
void kemari_replay_begin(KemariReplay *r)
{
    KemariLines spare = r->lines;

    g_assert(!r->running);
    r->lines = r->received;
    r->received = spare;
    start(r);
}

/* The ones that began last */
const KemariLines *kemari_replay_lines(const KemariReplay *r)
{
    return &r->lines;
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

/*
 * Takes a line KEMARI_LINE_COMPARE out, and begins only that one.  The others
 * are about another region, so they may come later.  False if there is none.
 */
bool kemari_replay_begin_compare(KemariReplay *r)
{
    GArray *all = r->received.lines;
    KemariLine *last = all->len ? &g_array_index(all, KemariLine,
                                                 all->len - 1) : NULL;

    g_assert(!r->running);
    r->region_size = 0;
    if (!last || last->kind != KEMARI_LINE_COMPARE) {
        return false;
    }
    kemari_lines_reset(&r->lines);
    g_array_append_val(r->lines.lines, *last);
    g_array_set_size(all, all->len - 1);
    start(r);
    return true;
}

static void say_slow(KemariReplay *r, uint32_t limit_ms, Error **errp)
{
    if (qatomic_read(&r->flash_busy)) {
        error_setg(errp, "its disk with the UEFI variables is too slow: it "
                   "needs more than %" PRIu32 " ms", limit_ms);
        return;
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        if (qatomic_read(&r->busy[i])) {
            error_setg(errp, "its disk '%s' is too slow: it needs more than %"
                       PRIu32 " ms for one checkpoint",
                       kemari_disks.disk[i]->name, limit_ms);
            return;
        }
    }
}

/*
 * For what has begun, if anything has.
 *
 * False if the disks don't have the lines: this side can't take over.  If they
 * were only too slow, it returns true and sets @errp.  In both cases the
 * primary was told that the pair is over.
 */
bool kemari_replay_wait(KemariReplay *r, QIOChannel *ioc, uint32_t limit_ms,
                        Error **errp)
{
    int64_t begin_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);
    Error *slow = NULL;

    if (!r->running) {
        return true;
    }
    r->running = false;
    while (qemu_sem_timedwait(&r->done, kemari_alive_period_ms()) < 0) {
        int64_t ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME) - begin_ms;

        if (ms >= limit_ms) {
            say_slow(r, limit_ms, &slow);
        }
        if (slow) {
            qatomic_set(&kemari.cause, KEMARI_CAUSE_STANDBY_DISK);
            kemari_send_refusal(ioc, error_get_pretty(slow));
            qemu_sem_wait(&r->done);
            break;
        }
        kemari_send_busy(ioc, KEMARI_ROLE_STANDBY, ms, NULL);
    }
    if (r->err) {
        error_free(slow);
        qatomic_set(&kemari.cause, KEMARI_CAUSE_STANDBY_DISK);
        kemari_send_refusal(ioc, error_get_pretty(r->err));
        error_propagate(errp, g_steal_pointer(&r->err));
        return false;
    }
    error_propagate(errp, slow);
    return true;
}

/* They follow the acknowledgement of each KEMARI_CKPT_COPY. */
bool kemari_replay_send_sums(KemariReplay *r, QIOChannel *ioc, Error **errp)
{
    KemariSum sums[KEMARI_REGION_BLOCKS] = {};
    uint64_t hole = cpu_to_be64(r->hole);

    for (size_t at = 0; at < r->region_size; at += KEMARI_BLOCK_SIZE) {
        KemariSum *sum = &sums[at / KEMARI_BLOCK_SIZE];

        if (r->unreadable[at / KEMARI_BLOCK_SIZE]) {
            memset(sum, 0xff, sizeof(*sum)); /* No block has this sum. */
        } else {
            kemari_block_sum(r->region + at,
                             MIN(KEMARI_BLOCK_SIZE, r->region_size - at), sum);
        }
    }
    return kemari_send(ioc, sums, sizeof(sums), errp) &&
           (kemari.version < KEMARI_REPLICA_VERSION ||
            kemari_send(ioc, &hole, sizeof(hole), errp));
}
