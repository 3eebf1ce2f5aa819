/*
 * Kemari: mirrored reads on the primary
 *
 * A request is divided into parts.  Each waits for room, reads into a private
 * buffer, and waits for its verdict.  Only then is the data copied to the
 * guest, so that no checkpoint meets it before the dictionary has it.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/aio_task.h"
#include "block/block_int.h"
#include "crypto/random.h"
#include "exec/cpu-common.h"
#include "qemu/lockable.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/dictionary.h"
#include "migration/kemari/stream/read-orders.h"
#include "mirror-policy.h"
#include "mirror.h"

/* A smaller read would save too little for a request to the standby's disk. */
#define MIN_BYTES (32 * KiB)

/* So many parts of one request are in progress. */
#define PARALLEL_PARTS 4

/*
 * Data must stay in the dictionary until its pages are sent, and other pages
 * need room there too.  Half of this limit asks for a checkpoint.
 */
#define UNSENT_MAX (KEMARI_DICTIONARY_BYTES / 3 * 2)

/* No request waits longer, however slow the link is. */
#define WAIT_MAX_US (2 * G_USEC_PER_SEC)

/* Nothing is mirrored while a read is that old: a disk probably hangs. */
#define STALL_US G_USEC_PER_SEC

/* A drain may block the link thread, so a waiting part looks for one. */
#define DRAIN_POLL_US 10000

typedef struct KemariPart {
    AioTask task;
    KemariDisk *disk;
    BlockBackend *blk;
    BlkOp op;
    int64_t end_us;             /* It waits until then at most. */
    bool is_last;

    /* Protected by mirror.lock */
    KemariMirrored *read;       /* NULL while it waits for room */
    Coroutine *sleeper;
    AioContext *ctx;
    QTAILQ_ENTRY(KemariPart) next;
} KemariPart;

static struct {
    /* @lock protects all fields, and the policy. */
    QemuMutex lock;
    EventNotifier *work;        /* NULL while nothing is mirrored */
    uint8_t key[KEMARI_GMAC_KEY_BYTES];

    /* The KemariMirrored without a verdict, the oldest first */
    GQueue reads;
    unsigned n_ordered;         /* The standby knows the first ones. */
    uint64_t window;            /* their bytes */

    QTAILQ_HEAD(, KemariPart) for_room, for_verdict;
    uint64_t busy;              /* bytes of the requests in progress */

    /* So many mirrored bytes have ever reached each stage. */
    uint64_t admitted, delivered, captured, sent;
} mirror;

static void __attribute__((constructor)) kemari_mirror_init(void)
{
    qemu_mutex_init(&mirror.lock);
    QTAILQ_INIT(&mirror.for_room);
    QTAILQ_INIT(&mirror.for_verdict);
    kemari_mirror_policy_reset();
}

/* @part may be NULL.  Called with the lock held, in any thread. */
static void wake(KemariPart *part)
{
    if (part && part->sleeper) {
        aio_co_schedule(part->ctx, g_steal_pointer(&part->sleeper));
    }
}

static void wake_by_timer(void *part)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    wake(part);
}

/* Sleeps for a while, or returns false if @part must go on.  Drops the lock. */
static bool coroutine_fn doze(KemariPart *part)
{
    int64_t us = part->end_us - g_get_monotonic_time();
    QEMUTimer timer;

    if (us <= 0 || !mirror.work ||
        qatomic_read(&blk_bs(part->blk)->quiesce_counter)) {
        return false;
    }
    part->ctx = qemu_get_current_aio_context();
    part->sleeper = qemu_coroutine_self();
    aio_timer_init(part->ctx, &timer, QEMU_CLOCK_REALTIME, SCALE_US,
                   wake_by_timer, part);
    timer_mod(&timer,
              qemu_clock_get_us(QEMU_CLOCK_REALTIME) + MIN(us, DRAIN_POLL_US));
    qemu_mutex_unlock(&mirror.lock);
    qemu_coroutine_yield();
    timer_del(&timer);
    qemu_mutex_lock(&mirror.lock);
    return true;
}

static bool can_mirror(void)
{
    const KemariMirrored *oldest = g_queue_peek_head(&mirror.reads);

    return mirror.work &&
           (!oldest || g_get_monotonic_time() < oldest->began_us + STALL_US);
}

static bool has_room(const KemariPart *part)
{
    return part == QTAILQ_FIRST(&mirror.for_room) &&
           mirror.reads.length < KEMARI_READ_SLOTS &&
           mirror.window + part->op.bytes <= KEMARI_READ_WINDOW &&
           mirror.admitted + part->op.bytes <= mirror.sent + UNSENT_MAX;
}

/* Waits for room.  Returns the new read, or NULL if @part is not mirrored. */
static KemariMirrored *coroutine_fn admit(KemariPart *part)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    QTAILQ_INSERT_TAIL(&mirror.for_room, part, next);
    while (can_mirror() && !has_room(part) && doze(part)) {
        /* Look again. */
    }
    if (can_mirror() && has_room(part)) {
        part->read = kemari_mirrored_new(part->disk->index, part->op.offset,
                                         part->op.bytes, mirror.key);
        g_queue_push_tail(&mirror.reads, g_atomic_rc_box_acquire(part->read));
        mirror.window += part->op.bytes;
        mirror.admitted += part->op.bytes;
        event_notifier_set(mirror.work);
    }
    QTAILQ_REMOVE(&mirror.for_room, part, next);
    wake(QTAILQ_FIRST(&mirror.for_room));
    return part->read;
}

/* Reports the end of the local read, and waits for the verdict. */
static void coroutine_fn await_verdict(KemariPart *part, bool ok)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    part->read->ok = ok;
    part->read->done = true;
    if (mirror.work) {
        event_notifier_set(mirror.work);
    }
    QTAILQ_INSERT_TAIL(&mirror.for_verdict, part, next);
    while (ok && can_mirror() && g_queue_find(&mirror.reads, part->read) &&
           doze(part)) {
        /* Look again. */
    }
    QTAILQ_REMOVE(&mirror.for_verdict, part, next);
}

/*
 * A device marks its buffer dirty at the end of the request.  The data of a
 * large one might have left the dictionary by then.
 */
static void mark_dirty(const BlkOp *op)
{
    QEMUIOVector slice;

    qemu_iovec_init_slice(&slice, op->qiov, op->qiov_offset, op->bytes);
    for (int i = 0; i < slice.niov; i++) {
        ram_addr_t offset;
        RAMBlock *rb = qemu_ram_block_from_host(slice.iov[i].iov_base, false,
                                                &offset);

        if (rb && offset + slice.iov[i].iov_len <=
                      qemu_ram_get_used_length(rb)) {
            qemu_ram_set_dirty(rb, offset, slice.iov[i].iov_len);
        }
    }
    qemu_iovec_destroy(&slice);
}

static void count_delivery(uint64_t bytes)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    mirror.delivered += bytes;
    if (mirror.work && mirror.delivered >= mirror.captured + UNSENT_MAX / 2) {
        kemari_trigger_request(KEMARI_REASON_MEMORY);
    }
}

static int coroutine_fn read_part(AioTask *task)
{
    KemariPart *part = container_of(task, KemariPart, task);
    g_autoptr(KemariMirrored) read = admit(part);
    BlkOp op = part->op;
    QEMUIOVector qiov;
    int ret;

    if (!read) {
        return blk_co_carry_out(part->blk, &op);
    }
    qemu_iovec_init_buf(&qiov, read->data, op.bytes);
    op.qiov = &qiov;
    op.qiov_offset = 0;
    op.flags &= ~BDRV_REQ_REGISTERED_BUF;
    ret = blk_co_carry_out(part->blk, &op);
    await_verdict(part, ret >= 0);
    if (ret >= 0) {
        qemu_iovec_from_buf(part->op.qiov, part->op.qiov_offset, read->data,
                            op.bytes);
        if (!part->is_last) {
            mark_dirty(&part->op);
        }
    }
    count_delivery(op.bytes);
    return ret;
}

/* Returns until when a request may wait, or 0 if it is not mirrored. */
static int64_t begin_request(uint64_t bytes)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    if (!can_mirror() || !kemari_mirror_policy_wants(bytes)) {
        return 0;
    }
    /* On the link, its data would queue behind that of the other requests. */
    mirror.busy += bytes;
    return g_get_monotonic_time() +
           MIN(kemari_mirror_policy_link_us(mirror.busy), WAIT_MAX_US);
}

int coroutine_fn kemari_mirror_read(KemariDisk *disk, BlockBackend *blk,
                                    const BlkOp *op)
{
    int64_t end_us = op->bytes >= MIN_BYTES ? begin_request(op->bytes) : 0;
    AioTaskPool *pool;
    int ret;

    if (!end_us) {
        return blk_co_carry_out(blk, op);
    }
    pool = aio_task_pool_new(PARALLEL_PARTS);
    for (int64_t at = 0; at < op->bytes && !aio_task_pool_status(pool);
         at += KEMARI_READ_MAX_BYTES) {
        KemariPart *part = g_new(KemariPart, 1); /* The pool frees it. */

        *part = (KemariPart) {
            .task.func = read_part, .disk = disk, .blk = blk, .op = *op,
            .end_us = end_us,
            .is_last = op->bytes - at <= KEMARI_READ_MAX_BYTES,
        };
        part->op.offset += at;
        part->op.qiov_offset += at;
        part->op.bytes = MIN(op->bytes - at, KEMARI_READ_MAX_BYTES);
        aio_task_pool_start_task(pool, &part->task);
    }
    aio_task_pool_wait_all(pool);
    ret = aio_task_pool_status(pool);
    aio_task_pool_free(pool);

    QEMU_LOCK_GUARD(&mirror.lock);
    mirror.busy -= op->bytes;
    return ret;
}

/* Returns the oldest read that both sides have done, or NULL. */
static KemariMirrored *find_complete(void)
{
    for (GList *at = mirror.reads.head; at; at = at->next) {
        KemariMirrored *read = at->data;

        if (read->done && read->answered) {
            return read;
        }
    }
    return NULL;
}

bool kemari_mirror_has_orders(void)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    return mirror.n_ordered < mirror.reads.length || find_complete();
}

static KemariMirrored *take_unordered(void)
{
    KemariMirrored *read;

    QEMU_LOCK_GUARD(&mirror.lock);
    read = g_queue_peek_nth(&mirror.reads, mirror.n_ordered);
    mirror.n_ordered += !!read;
    return read;
}

static bool replicas_agree(const KemariMirrored *read)
{
    g_autoptr(KemariGmac) gmac = kemari_gmac_new(read->key);
    uint8_t digest[KEMARI_GMAC_BYTES];

    return read->ok && read->has_gmac &&
           kemari_gmac_compute(gmac, read->offset, read->data, read->bytes,
                               digest) &&
           !memcmp(digest, read->gmac, sizeof(digest));
}

/* Forgets a @read that has its verdict. */
static void finish(KemariMirrored *read)
{
    KemariPart *part;

    QEMU_LOCK_GUARD(&mirror.lock);
    g_queue_remove(&mirror.reads, read);
    mirror.n_ordered--;
    mirror.window -= read->bytes;
    kemari_mirror_policy_concluded(read->bytes, !read->has_gmac);
    QTAILQ_FOREACH(part, &mirror.for_verdict, next) {
        if (part->read == read) {
            wake(part);
        }
    }
    wake(QTAILQ_FIRST(&mirror.for_room));
    kemari_mirrored_unref(read);
}

bool kemari_mirror_send_orders(QIOChannel *ioc, Error **errp)
{
    KemariMirrored *read;

    while ((read = take_unordered())) {
        if (!kemari_orders_send_read(ioc, read, errp)) {
            return false;
        }
    }
    /* One verdict takes up to a millisecond, and a reply may be waiting. */
    WITH_QEMU_LOCK_GUARD(&mirror.lock) {
        read = find_complete();
    }
    if (!read) {
        return true;
    }
    if (!kemari_orders_send_verdict(ioc, read, replicas_agree(read), errp)) {
        return false;
    }
    finish(read);
    return true;
}

void kemari_mirror_begin(EventNotifier *work)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    if (kemari_settings->replicated_disks &&
        kemari_dictionary_of(KEMARI_ROLE_PRIMARY) &&
        qcrypto_random_bytes(mirror.key, sizeof(mirror.key), NULL) == 0) {
        mirror.work = work;
    }
}

void kemari_mirror_end(void)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    /* The waiting parts see this when their timers wake them. */
    mirror.work = NULL;
    g_queue_clear_full(&mirror.reads, kemari_mirrored_unref);
    mirror.n_ordered = 0;
    mirror.window = 0;
    kemari_mirror_policy_reset();
}

uint64_t kemari_mirror_captured(void)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    mirror.captured = mirror.delivered;
    return mirror.captured;
}

void kemari_mirror_sent(uint64_t mark)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    mirror.sent = mark;
    wake(QTAILQ_FIRST(&mirror.for_room));
}

void kemari_mirror_measure(uint64_t bytes, int64_t us)
{
    QEMU_LOCK_GUARD(&mirror.lock);
    kemari_mirror_policy_measure(bytes, us);
}
