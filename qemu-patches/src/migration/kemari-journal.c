/*
 * Kemari: the primary's requests to its own disks become lines
 *
 * A request is listed when it has completed.  One that is still in flight is in
 * the state of its device, and whoever takes over submits it again.
 *
 * A write waits for a checkpoint in two cases only: the standby has not marked
 * its region yet, or too much is listed already.  It has changed nothing then,
 * so a reset of its device may cancel it.
 *
 * The target of a copy protects nothing, and the guest should not wait for it.
 * A write that does not fit is skipped, and its region is compared again.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "kemari-verify.h"
#include "block/block_int.h"
#include "exec/target_page.h"
#include "migration/misc.h"
#include "qemu/bitmap.h"
#include "qemu/interval-tree.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "qemu/range.h"
#include "qemu/timer.h"
#include "system/block-backend.h"

/*
 * Output and a takeover wait until the standby has carried out its lines.  So
 * we list about as much as it has managed in this time.
 */
#define WINDOW_US 20000
#define WINDOW_MIN (1 * MiB)
#define WINDOW_MAX (32 * MiB)

/* The standby flushes after so much, or its cache would hide a slow disk. */
#define UNFLUSHED_MAX (32 * MiB)

/* What a request costs a disk, beside its bytes */
#define LINE_WEIGHT (32 * KiB)

/* Listed and in flight, each with one write too many */
QEMU_BUILD_BUG_ON(2 * (WINDOW_MAX + KEMARI_MAX_WRITE) > KEMARI_MAX_DATA);

/* What becomes of a write when the journal is full */
typedef enum KemariOverflow {
    OVERFLOW_SKIP,
    OVERFLOW_THROTTLE,          /* it waits, or the copy would never end */
    OVERFLOW_STALLED,           /* it is skipped until the target answers */
    OVERFLOW_WAIT,              /* the copy is over */
} KemariOverflow;

/* Where a part of a write's data came from: within one page of the guest. */
typedef struct KemariSource {
    KemariPiece piece;
    bool same;                  /* the standby's page has that data, too */
} KemariSource;

/* A GAtomicRcBox */
struct KemariEntry {
    KemariLine line;
    uint64_t session;           /* in which it began; 0: it won't be listed */
    uint64_t after;             /* so many were listed when it began */
    uint8_t *data;              /* a copy: the guest may change its buffer */
    GArray *sources;
    bool cheap;                 /* zeroes that neither disk has to write */
    QLIST_ENTRY(KemariEntry) next;
};

static struct {
    /* Protected by kemari_disks.lock */
    uint64_t session;           /* of the stream; 0: there is none */
    bool joined;                /* the standby may take over */
    GPtrArray *listed;          /* for the next checkpoint */
    uint64_t n_listed;
    uint64_t listed_weight;
    uint64_t writing_weight;
    uint64_t window;
    KemariOverflow overflow;
    QEMUTimer *stall_timer;

    /* Changes only in a freeze */
    GArray *ram;

    /* The stream's thread: as it was in the last freeze */
    GPtrArray *cut;
    GPtrArray *cut_writing;
    GArray *cut_dma;            /* IntervalTreeNode: buffers of pending reads */
    uint64_t cut_first;
    uint64_t cut_weight;

    /* Protected by BQL */
    uint64_t sessions;
    QEMUTimer *cleaner;
} journal;

static void entry_clear(void *opaque)
{
    KemariEntry *e = opaque;

    qemu_vfree(e->data);
    g_clear_pointer(&e->sources, g_array_unref);
}

static void entry_unref(void *e)
{
    g_atomic_rc_box_release_full(e, entry_clear);
}

G_DEFINE_AUTOPTR_CLEANUP_FUNC(KemariEntry, entry_unref)

/* With the lock */
static KemariEntry *entry_new(KemariDisk *disk, KemariLineKind kind,
                              int64_t offset, int64_t bytes)
{
    KemariEntry *e = g_atomic_rc_box_new0(KemariEntry);

    e->line = (KemariLine) { .kind = kind, .offset = offset, .bytes = bytes };
    e->line.disk = journal.session ? disk->index : 0;
    e->session = journal.session;
    e->after = journal.n_listed;
    return e;
}

static uint64_t entry_weight(const KemariEntry *e)
{
    if (!e->session) {
        return 0;
    }
    switch (e->line.kind) {
    case KEMARI_LINE_WRITE:
        return LINE_WEIGHT + e->line.bytes;
    case KEMARI_LINE_ZEROES:
        return LINE_WEIGHT + e->line.bytes / (e->cheap ? 64 : 1);
    case KEMARI_LINE_FLUSH:
        return LINE_WEIGHT;
    default:
        return 0;
    }
}

/* With the lock */
static void entry_list(KemariEntry *e)
{
    g_ptr_array_add(journal.listed, g_atomic_rc_box_acquire(e));
    journal.n_listed++;
    journal.listed_weight += entry_weight(e);
    if (journal.listed_weight >= journal.window / 4) {
        kemari_kick(KEMARI_REASON_WRITE);
    }
}

/* With the lock.  Neighbours share a line. */
static void list_region(KemariDisk *disk, KemariLineKind kind, size_t region)
{
    int64_t offset = region * KEMARI_REGION_SIZE;
    int64_t bytes = MIN(KEMARI_REGION_SIZE, disk->size - offset);
    unsigned n = journal.listed->len;
    KemariEntry *last = n ? journal.listed->pdata[n - 1] : NULL;

    if (last && last->line.kind == kind && last->line.disk == disk->index &&
        last->line.offset + last->line.bytes == offset) {
        last->line.bytes += bytes;
    } else {
        g_autoptr(KemariEntry) e = entry_new(disk, kind, offset, bytes);

        entry_list(e);
    }
}

/* With the lock */
static void list_flush(KemariDisk *disk)
{
    g_autoptr(KemariEntry) e = entry_new(disk, KEMARI_LINE_FLUSH, 0, 0);

    entry_list(e);
    disk->flushed = disk->written;
    disk->unflushed = 0;
}

static void ask_for_mark(KemariDisk *disk, size_t region)
{
    disk->regions[region] = KEMARI_REGION_ASKED;
    list_region(disk, KEMARI_LINE_MARK, region);
}

/* With the lock.  False if the write has to wait for the standby's mark. */
static bool mark(KemariDisk *disk, int64_t offset, int64_t bytes)
{
    bool open = true;

    if (offset + bytes > disk->size) { /* it has grown since the last stream */
        kemari_disks.known_copy = (QemuUUID) {};
        return true;
    }
    KEMARI_FOREACH_REGION(r, offset, bytes) {
        KemariRegion state = disk->regions[r];

        if (!journal.joined) {
            disk->regions[r] = KEMARI_REGION_MARKED;
        } else if (state == KEMARI_REGION_OPEN || state == KEMARI_REGION_IDLE) {
            disk->regions[r] = KEMARI_REGION_OPEN;
        } else {
            open = false;
            if (state != KEMARI_REGION_ASKED) {
                ask_for_mark(disk, r);
            }
        }
    }
    return open;
}

/* Of two such writes nobody could say which one the disk has. */
static bool overlaps(KemariDisk *disk, const BlkOp *op)
{
    KemariEntry *e;

    QLIST_FOREACH(e, &disk->writing, next) {
        if (ranges_overlap(e->line.offset, e->line.bytes, op->offset,
                           op->bytes)) {
            return true;
        }
    }
    return false;
}

static bool may_skip(void)
{
    return journal.overflow == OVERFLOW_SKIP ||
           journal.overflow == OVERFLOW_STALLED;
}

static bool is_full(void)
{
    /* A skipped write costs a whole region, so we list more before we skip. */
    uint64_t window = MIN(journal.window * (may_skip() ? 8 : 1), WINDOW_MAX);

    return journal.session &&
           (journal.listed_weight >= window ||
            journal.writing_weight >= MIN(4 * window, WINDOW_MAX));
}

/* With the lock */
static bool zeroes_are_cheap(KemariDisk *disk)
{
    return disk->discard_align && disk->discard_tried;
}

/* NULL if it has to wait for a checkpoint. */
static KemariEntry *coroutine_fn admit(KemariDisk *disk, const BlkOp *op)
{
    KemariEntry *e;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    while (overlaps(disk, op)) {
        qemu_co_queue_wait(&disk->overlapping, &kemari_disks.lock);
    }
    if (!mark(disk, op->offset, op->bytes) || (is_full() && !may_skip())) {
        return NULL;
    }
    e = entry_new(disk, op->qiov ? KEMARI_LINE_WRITE : KEMARI_LINE_ZEROES,
                  op->offset, op->bytes);
    if (is_full()) {
        e->session = 0;
    }
    e->cheap = zeroes_are_cheap(disk);
    if (op->kind == BLK_OP_DISCARD && journal.joined && disk->discard_align) {
        e->line.flags |= KEMARI_LINE_DISCARD;
    }
    QLIST_INSERT_HEAD(&disk->writing, e, next);
    journal.writing_weight += entry_weight(e);
    return e;
}

static void add_sources(KemariEntry *e, uintptr_t host, size_t bytes)
{
    size_t page_size = qemu_target_page_size();

    while (bytes) {
        KemariSource source = {
            .piece.block = KEMARI_PIECE_INLINE,
            .piece.bytes = MIN(bytes, page_size - host % page_size),
        };

        for (unsigned i = 0; i < journal.ram->len && !source.same; i++) {
            struct iovec *block = &g_array_index(journal.ram, struct iovec, i);

            if (host - (uintptr_t)block->iov_base < block->iov_len) {
                source.piece.block = i;
                source.piece.offset = host - (uintptr_t)block->iov_base;
                source.same = true;
            }
        }
        g_array_append_val(e->sources, source);
        host += source.piece.bytes;
        bytes -= source.piece.bytes;
    }
}

/* It does not yield, so no checkpoint comes between admit() and its end. */
static void keep_data(KemariEntry *e, BlockBackend *blk, const BlkOp *op)
{
    QEMUIOVector part;

    qemu_iovec_init_slice(&part, op->qiov, op->qiov_offset, op->bytes);
    e->data = blk_blockalign(blk, op->bytes);
    qemu_iovec_to_buf(&part, 0, e->data, op->bytes);
    e->sources = g_array_new(false, false, sizeof(KemariSource));
    for (int i = 0; i < part.niov; i++) {
        add_sources(e, (uintptr_t)part.iov[i].iov_base, part.iov[i].iov_len);
    }
    qemu_iovec_destroy(&part);
}

static void coroutine_fn complete(KemariDisk *disk, KemariEntry *e,
                                  BdrvRequestFlags flags, int ret)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    QLIST_REMOVE(e, next);
    journal.writing_weight -= entry_weight(e);
    qemu_co_queue_restart_all(&disk->overlapping);
    kemari_verify_written(disk, e->line.offset, e->line.bytes, ret);
    if (ret < 0) {
        disk->failed = true; /* a part of it may be written */
    } else if (e->session && e->session == journal.session) {
        if (flags & BDRV_REQ_FUA && journal.joined) {
            e->line.flags |= KEMARI_LINE_FUA;
        }
        if (flags & BDRV_REQ_MAY_UNMAP) {
            e->line.flags |= KEMARI_LINE_UNMAP;
        }
        entry_list(e);
        disk->written++;
        disk->unflushed += e->data ? e->line.bytes : 0;
        if (disk->unflushed >= UNFLUSHED_MAX) {
            list_flush(disk);
        }
    } else if (journal.session) {
        KEMARI_FOREACH_REGION(r, e->line.offset, e->line.bytes) {
            if (r < disk->n_regions) {
                set_bit(r, disk->skipped);
            }
        }
    }
}

static int coroutine_fn write_part(KemariDisk *disk, BlockBackend *blk,
                                   BlkOp op)
{
    g_autoptr(KemariEntry) e = NULL;
    QEMUIOVector qiov;
    int ret;

    while (!(e = admit(disk, &op))) {
        ret = blk_co_hold(blk);
        if (ret < 0) {
            return ret;
        }
    }
    if (e->session && op.qiov) {
        keep_data(e, blk, &op);
        qemu_iovec_init_buf(&qiov, e->data, op.bytes);
        op.qiov = &qiov;
        op.qiov_offset = 0;
        op.flags &= ~BDRV_REQ_REGISTERED_BUF;
    } else if (e->session && op.kind == BLK_OP_DISCARD) {
        /* what is discarded may read as anything, on each disk */
        op.kind = BLK_OP_WRITE;
        op.flags = BDRV_REQ_ZERO_WRITE | BDRV_REQ_MAY_UNMAP;
    }
    ret = e->line.flags & KEMARI_LINE_DISCARD ? kemari_discard(disk, blk, op) :
                                                blk_co_carry_out(blk, &op);
    complete(disk, e, op.flags, ret);
    return ret;
}

/* Before the join the standby's disk is worth nothing, and needs no flush. */
static int coroutine_fn flush(KemariDisk *disk, BlockBackend *blk,
                              const BlkOp *op)
{
    g_autoptr(KemariEntry) e = NULL;
    uint64_t written;
    int ret;

    qemu_mutex_lock(&kemari_disks.lock);
    e = entry_new(disk, KEMARI_LINE_FLUSH, 0, 0);
    written = disk->written;
    qemu_mutex_unlock(&kemari_disks.lock);

    ret = blk_co_carry_out(blk, op);

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (ret < 0) {
        disk->failed = true;
    } else if (journal.joined && written > disk->flushed) {
        disk->flushed = written;
        disk->unflushed = 0;
        entry_list(e);
    }
    return ret;
}

/*
 * A stream drops what it can't zero cheaply, and all discards before the join:
 * trying the standby's disk would make the guest wait for it.
 */
static int coroutine_fn discard(KemariDisk *disk, BlockBackend *blk, BlkOp op)
{
    int64_t end = op.offset + op.bytes;
    int ret = 0;

    for (; op.offset < end && ret >= 0; op.offset += op.bytes) {
        int64_t align = 1;
        bool trial = false;

        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            if (journal.session) {
                align = journal.joined ? disk->discard_align : 0;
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

static int64_t longest_zeroes(KemariDisk *disk)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return !journal.session || zeroes_are_cheap(disk) ? KEMARI_MAX_ZEROES :
                                                        KEMARI_MAX_WRITE;
}

int coroutine_fn kemari_journal_request(void *opaque, BlockBackend *blk,
                                        const BlkOp *op)
{
    BlkOp part = *op;
    int ret = 0;

    if (op->kind == BLK_OP_FLUSH) {
        return flush(opaque, blk, op);
    }
    if (op->kind == BLK_OP_DISCARD) {
        return blk_bs(blk)->open_flags & BDRV_O_UNMAP ?
               discard(opaque, blk, *op) : 0;
    }
    for (int64_t left = op->bytes; left && ret >= 0; left -= part.bytes) {
        int64_t most = op->qiov ? KEMARI_MAX_WRITE : longest_zeroes(opaque);

        part.bytes = MIN(left, most);
        ret = write_part(opaque, blk, part);
        part.offset += part.bytes;
        part.qiov_offset += op->qiov ? part.bytes : 0;
    }
    return ret;
}

/* Our disk is flushed, and a flush of the standby's is listed. */
static void cooled(void *opaque, int ret)
{
    KemariDisk *disk = opaque;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (ret >= 0 && !disk->failed && disk->cleaning == journal.session) {
        for (size_t r = 0; r < disk->n_regions; r++) {
            if (disk->regions[r] == KEMARI_REGION_COOLING) {
                list_region(disk, KEMARI_LINE_CLEAR, r);
            }
        }
    }
    disk->cleaning = 0;
}

/* True if it has closed a region that was not written to for a while. */
static bool cool(KemariDisk *disk)
{
    KemariEntry *e;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (disk->cleaning || disk->failed) {
        return false;
    }
    QLIST_FOREACH(e, &disk->writing, next) {
        mark(disk, e->line.offset, e->line.bytes);
    }
    for (size_t r = 0; r < disk->n_regions; r++) {
        if (disk->regions[r] == KEMARI_REGION_OPEN) {
            disk->regions[r] = KEMARI_REGION_IDLE;
        } else if (disk->regions[r] == KEMARI_REGION_IDLE) {
            disk->regions[r] = KEMARI_REGION_COOLING;
            disk->cleaning = journal.session;
        }
    }
    return disk->cleaning;
}

static void clean_later(void)
{
    timer_mod(journal.cleaner,
              qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + kemari.clean_ms);
}

static void clean(void *opaque)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        if (kemari.state == KEMARI_STATE_PROTECTED && disk->blk && cool(disk)) {
            blk_aio_flush(disk->blk, cooled, disk);
        }
    }
    clean_later();
}

static void watch_target(uint32_t ms)
{
    timer_mod(journal.stall_timer, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + ms);
}

/* The target of a copy may not hold writes for longer than a standby may. */
static void target_stalled(void *opaque)
{
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        if (journal.overflow == OVERFLOW_WAIT) {
            return;
        }
        journal.overflow = OVERFLOW_STALLED;
        /* A write in an iothread may be just about to wait. */
        watch_target(kemari_alive_period_ms());
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        if (kemari_disks.disk[i]->blk) {
            blk_output_commit_release(kemari_disks.disk[i]->blk, UINT64_MAX);
        }
    }
}

/* In the first freeze of a stream.  Writes may be held from now on. */
void kemari_journal_begin(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (!journal.cleaner) {
        journal.cleaner = timer_new_ms(QEMU_CLOCK_REALTIME, clean, NULL);
        journal.stall_timer = timer_new_ms(QEMU_CLOCK_REALTIME, target_stalled,
                                           NULL);
        journal.listed = g_ptr_array_new_with_free_func(entry_unref);
        journal.cut = g_ptr_array_new_with_free_func(entry_unref);
        journal.cut_writing = g_ptr_array_new_with_free_func(entry_unref);
        journal.cut_dma = g_array_new(false, false, sizeof(IntervalTreeNode));
    }
    g_clear_pointer(&journal.ram, g_array_unref);
    journal.ram = kemari_list_ram();
    journal.session = ++journal.sessions;
    journal.window = WINDOW_MIN;
    journal.overflow = OVERFLOW_SKIP;
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        kemari_disks.disk[i]->failed = false; /* its marks are compared now */
    }
}

/* With BQL, before the writes that are held go on. */
void kemari_journal_end(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (journal.session) {
        journal.session = 0;
        journal.joined = false;
        journal.listed_weight = 0;
        g_ptr_array_set_size(journal.listed, 0);
        timer_del(journal.cleaner);
        timer_del(journal.stall_timer);
    }
}

/* From now on the guest writes no faster than the target of the copy does. */
void kemari_journal_throttle(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (journal.session && journal.overflow == OVERFLOW_SKIP) {
        journal.overflow = OVERFLOW_THROTTLE;
        watch_target(kemari.timeout_ms);
    }
}

/*
 * After a pass of the copy.  True if the target lacks only what is listed, or
 * will be, and that fits into the join.  No write is skipped after that.
 */
bool kemari_journal_end_copy(void)
{
    KemariEntry *e;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (may_skip() && journal.listed_weight > journal.window) {
        return false;
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        if (find_first_bit(disk->skipped, disk->n_regions) < disk->n_regions) {
            return false;
        }
        QLIST_FOREACH(e, &disk->writing, next) {
            if (e->session != journal.session) {
                return false;
            }
        }
    }
    journal.overflow = OVERFLOW_WAIT;
    return true;
}

bool kemari_journal_is_writing(KemariDisk *disk, int64_t offset, int64_t bytes)
{
    return overlaps(disk, &(BlkOp) { .offset = offset, .bytes = bytes });
}

/* Only the standby writes @data.  Our disk has it already. */
void kemari_journal_repair(KemariDisk *disk, int64_t offset, int64_t bytes,
                           const uint8_t *data)
{
    g_autoptr(KemariEntry) e = NULL;
    KemariSource source = { .piece = { KEMARI_PIECE_INLINE, bytes } };

    if (!journal.session) {
        return;
    }
    e = entry_new(disk, KEMARI_LINE_WRITE, offset, bytes);
    e->data = memcpy(qemu_memalign(BDRV_SECTOR_SIZE, bytes), data, bytes);
    e->sources = g_array_new(false, false, sizeof(KemariSource));
    g_array_append_val(e->sources, source);
    entry_list(e);
    disk->written++;
}

/* The standby is to flush all writes that have completed so far. */
void kemari_journal_flush(void)
{
    for (unsigned i = 0; journal.session && i < kemari_disks.n; i++) {
        list_flush(kemari_disks.disk[i]);
    }
}

/* In a freeze, before the first checkpoint that counts. */
void kemari_journal_join(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    journal.joined = true;
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        list_flush(disk);
        for (size_t r = 0; r < disk->n_regions; r++) {
            if (disk->regions[r] != KEMARI_REGION_CLEAN) {
                ask_for_mark(disk, r);
            }
        }
    }
    clean_later();
}

/*
 * In each freeze: what is listed belongs to this checkpoint.  With @defer it
 * stays for a later one, like the writes that are in flight.
 */
void kemari_journal_cut(bool defer)
{
    GPtrArray *empty = journal.cut;
    KemariEntry *e;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    journal.cut_weight = 0;
    if (!defer) {
        journal.cut = journal.listed;
        journal.cut_first = journal.n_listed - journal.cut->len;
        journal.cut_weight = journal.listed_weight;
        journal.listed = empty;
        journal.listed_weight = 0;
    }
    for (unsigned i = 0; i < journal.listed->len; i++) {
        e = journal.listed->pdata[i];
        if (e->data) {
            g_ptr_array_add(journal.cut_writing, g_atomic_rc_box_acquire(e));
        }
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        QLIST_FOREACH(e, &kemari_disks.disk[i]->writing, next) {
            if (e->data && e->session == journal.session) {
                g_ptr_array_add(journal.cut_writing,
                                g_atomic_rc_box_acquire(e));
            }
        }
    }
}

void migration_checkpoint_note_dma(const struct iovec *iov, unsigned niov)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (!journal.session || !journal.listed->len) {
        return;
    }
    for (unsigned i = 0; i < niov; i++) {
        IntervalTreeNode buffer = { .start = (uintptr_t)iov[i].iov_base };

        if (iov[i].iov_len) {
            buffer.last = buffer.start + iov[i].iov_len - 1;
            g_array_append_val(journal.cut_dma, buffer);
        }
    }
}

/*
 * The guest may write from a buffer that a read is still filling.  No
 * checkpoint has had that data, because its pages are not dirty yet.
 */
static void exclude_dma(KemariEntry *e, IntervalTreeRoot *dma)
{
    const struct iovec *ram = (struct iovec *)journal.ram->data;

    for (unsigned i = 0; i < e->sources->len; i++) {
        KemariSource *source = &g_array_index(e->sources, KemariSource, i);
        KemariPiece piece = source->piece;

        if (source->same) {
            uintptr_t at = (uintptr_t)ram[piece.block].iov_base + piece.offset;

            source->same = !interval_tree_iter_first(dma, at,
                                                     at + piece.bytes - 1);
        }
    }
}

/*
 * If no checkpoint had a page since the write began, the standby's page has the
 * write's data.  Otherwise the last checkpoint that had the page decides.
 */
static void compare_sources(KemariEntry *e, const KemariCheckpoint *c)
{
    size_t page_size = qemu_target_page_size();
    const uint8_t *data = e->data;

    for (unsigned i = 0; i < e->sources->len; i++) {
        KemariSource *source = &g_array_index(e->sources, KemariSource, i);
        KemariPiece piece = source->piece;
        const uint8_t *page = piece.block == KEMARI_PIECE_INLINE ? NULL :
            kemari_find_page(c, piece.block, piece.offset / page_size);

        if (page) {
            source->same = !memcmp(page + piece.offset % page_size, data,
                                   piece.bytes);
        }
        data += piece.bytes;
    }
}

static void pack_data(KemariEntry *e, KemariLines *lines)
{
    const uint8_t *data = e->data;

    for (unsigned i = 0; i < e->sources->len; i++) {
        KemariSource *source = &g_array_index(e->sources, KemariSource, i);

        if (source->same) {
            kemari_lines_add_piece(lines, source->piece);
        } else {
            kemari_lines_add_data(lines, data, source->piece.bytes);
        }
        data += source->piece.bytes;
    }
}

/*
 * After each cut, without BQL.  Requests that ran side by side here may do so
 * on the standby.  All others keep their order.
 */
void kemari_journal_pack(const KemariCheckpoint *c, KemariLines *lines)
{
    uint64_t barrier = journal.cut_first;
    IntervalTreeRoot dma = {};

    for (unsigned i = 0; i < journal.cut_dma->len; i++) {
        interval_tree_insert(&g_array_index(journal.cut_dma, IntervalTreeNode,
                                            i), &dma);
    }
    kemari_lines_reset(lines);
    for (unsigned i = 0; i < journal.cut->len; i++) {
        KemariEntry *e = journal.cut->pdata[i];
        KemariLine line = e->line;

        if (e->after > barrier) {
            line.flags |= KEMARI_LINE_BARRIER;
            barrier = journal.cut_first + i;
        }
        if (e->data) {
            line.flags |= KEMARI_LINE_CRC;
            line.crc = crc32(0, e->data, line.bytes);
        }
        g_array_append_val(lines->lines, line);
        if (e->data) {
            exclude_dma(e, &dma);
            compare_sources(e, c);
            pack_data(e, lines);
        }
    }
    for (unsigned i = 0; i < journal.cut_writing->len; i++) {
        compare_sources(journal.cut_writing->pdata[i], c);
    }
    g_ptr_array_set_size(journal.cut, 0);
    g_ptr_array_set_size(journal.cut_writing, 0);
    g_array_set_size(journal.cut_dma, 0);
}

/* The standby has carried @lines out, @us after they were sent. */
void kemari_journal_acknowledged(const KemariLines *lines, int64_t us)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < lines->lines->len; i++) {
        const KemariLine *line = &g_array_index(lines->lines, KemariLine, i);
        KemariDisk *disk = kemari_disks.disk[line->disk];

        KEMARI_FOREACH_REGION(r, line->offset, line->bytes) {
            if (line->kind == KEMARI_LINE_MARK &&
                disk->regions[r] == KEMARI_REGION_ASKED) {
                disk->regions[r] = KEMARI_REGION_OPEN;
            } else if (line->kind == KEMARI_LINE_CLEAR &&
                       disk->regions[r] == KEMARI_REGION_COOLING) {
                kemari_disk_clean(disk, r);
            }
        }
    }
    if (journal.overflow == OVERFLOW_THROTTLE ||
        journal.overflow == OVERFLOW_STALLED) {
        journal.overflow = OVERFLOW_THROTTLE;
        watch_target(kemari.timeout_ms);
    }
    if (journal.cut_weight >= journal.window / 4 || us > WINDOW_US) {
        uint64_t fits = journal.cut_weight * WINDOW_US / MAX(us, 1);

        journal.window = CLAMP((3 * journal.window + fits) / 4, WINDOW_MIN,
                               WINDOW_MAX);
    }
}
