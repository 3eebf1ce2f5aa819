/*
 * Kemari: batches, which make up the staging buffer
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/lockable.h"
#include "migration/kemari/base/lazy-alloc.h"
#include "migration/kemari/base/settings.h"
#include "batch.h"
#include "channel.h"

QEMU_BUILD_BUG_ON(sizeof(KemariBatch) > KEMARI_BATCH_SIZE);

#define PACKED_BIT (1u << 31)

/* So many batches stay allocated, to avoid page faults. */
#define RESIDENT (16 * MiB / KEMARI_BATCH_SIZE)

/* The others stay for this long after their last use. */
#define TRIM_DELAY_US (2 * G_USEC_PER_SEC)

static struct {
    QemuMutex lock;
    KemariBatchList unused;     /* The first is most likely in the cache. */
    size_t n_unused, n_used;
    bool burst;                 /* More than RESIDENT were in use. */
    int64_t trim_us;
} pool;

static void __attribute__((constructor)) kemari_batch_init(void)
{
    qemu_mutex_init(&pool.lock);
    QSIMPLEQ_INIT(&pool.unused);
}

static size_t capacity(void)
{
    return qatomic_read_u64(&kemari_settings->staging) / KEMARI_BATCH_SIZE;
}

static KemariBatch *take_unused(void)
{
    KemariBatch *batch = QSIMPLEQ_FIRST(&pool.unused);

    if (batch) {
        QSIMPLEQ_REMOVE_HEAD(&pool.unused, next);
        pool.n_unused--;
    }
    return batch;
}

KemariBatch *kemari_batch_new(Error **errp)
{
    KemariBatch *batch;

    WITH_QEMU_LOCK_GUARD(&pool.lock) {
        batch = take_unused();
        pool.burst |= ++pool.n_used > RESIDENT;
    }
    batch = batch ?: kemari_alloc_lazy(KEMARI_BATCH_SIZE, errp);
    if (!batch) {
        QEMU_LOCK_GUARD(&pool.lock);
        pool.n_used--;
        return NULL;
    }
    batch->len = 0;
    batch->n_large = 0;
    batch->is_packed = false;
    return batch;
}

void kemari_batch_free(KemariBatch *batch)
{
    QEMU_LOCK_GUARD(&pool.lock);
    /* Only the parts of a checkpoint exceed the staging buffer. */
    if (--pool.n_used + pool.n_unused >= capacity()) {
        kemari_free_lazy(batch, KEMARI_BATCH_SIZE);
        return;
    }
    QSIMPLEQ_INSERT_HEAD(&pool.unused, batch, next);
    pool.n_unused++;
}

size_t kemari_batch_room(void)
{
    QEMU_LOCK_GUARD(&pool.lock);
    return capacity() - MIN(capacity(), pool.n_used);
}

void kemari_batch_trim(bool all)
{
    int64_t now_us = g_get_monotonic_time();

    QEMU_LOCK_GUARD(&pool.lock);
    if (pool.burst) {
        pool.burst = false;
        pool.trim_us = now_us + TRIM_DELAY_US;
    }
    while (all ? pool.n_unused :
                 pool.n_unused > RESIDENT && now_us >= pool.trim_us) {
        kemari_free_lazy(take_unused(), KEMARI_BATCH_SIZE);
    }
}

/* The initial value makes it cover the bit that says how to read the data. */
static uint32_t checksum(const KemariBatch *batch)
{
    return kemari_channel_has_tls() ?
               0 : crc32(batch->is_packed, batch->data, batch->len);
}

bool kemari_batch_send(QIOChannel *ioc, KemariBatch *batch, Error **errp)
{
    batch->head[0] = cpu_to_be32(batch->len |
                                 (batch->is_packed ? PACKED_BIT : 0));
    batch->head[1] = cpu_to_be32(checksum(batch));
    return kemari_channel_send(ioc, batch->head,
                               sizeof(batch->head) + batch->len, errp);
}

bool kemari_batch_recv_data(QIOChannel *ioc, KemariBatch *batch, Error **errp)
{
    uint32_t len = be32_to_cpu(batch->head[0]) & ~PACKED_BIT;

    if (!len || len > KEMARI_BATCH_DATA) {
        error_setg(errp, "a checkpoint has a batch of invalid length");
        return false;
    }
    batch->len = len;
    batch->is_packed = be32_to_cpu(batch->head[0]) & PACKED_BIT;
    if (!kemari_channel_recv(ioc, batch->data, len, errp)) {
        return false;
    }
    if (be32_to_cpu(batch->head[1]) != checksum(batch)) {
        error_setg(errp, "a checkpoint is damaged: CRC mismatch");
        return false;
    }
    return true;
}
