/*
 * Kemari: parking of iothreads during a checkpoint
 *
 * A freeze stops the vCPUs, and the BQL stops the devices in the main loop.
 * An iothread could still make RAM and device state inconsistent.  So a bottom
 * half blocks each iothread until the freeze ends.  The iothread is then
 * between two events, and its requests in flight are on their devices' lists.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/aio.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/thread.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "iothreads.h"

/*
 * The timeout for parking.  An iothread cannot park while it waits for the
 * BQL, which it needs if the guest passes a buffer outside RAM.
 */
#define PARK_MS 20

/* After this time, the caller checks that the standby is still connected. */
#define AWAIT_MS 100

static struct {
    QemuMutex lock;
    QemuCond cond;
    uintptr_t round; /* An increment releases the parked iothreads. */
    unsigned parked;
    unsigned pings;             /* iothreads that have not run ping_bh() yet */
} park;

static void __attribute__((constructor)) kemari_park_init(void)
{
    qemu_mutex_init(&park.lock);
    qemu_cond_init(&park.cond);
}

/*
 * Blocks this iothread until its round ends.  If the parking has already timed
 * out, the round is over, and this does nothing.
 */
static void park_bh(void *opaque)
{
    uintptr_t round = (uintptr_t)opaque;

    QEMU_LOCK_GUARD(&park.lock);
    if (park.round == round) {
        park.parked++;
        qemu_cond_broadcast(&park.cond);
    }
    while (park.round == round) {
        qemu_cond_wait(&park.cond, &park.lock);
    }
}

void kemari_iothreads_unpark(void)
{
    WITH_QEMU_LOCK_GUARD(&park.lock) {
        park.round++;
        qemu_cond_broadcast(&park.cond);
    }
}

static GPtrArray *list_contexts(void)
{
    GPtrArray *contexts = g_ptr_array_new();
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        AioContext *ctx = blk_get_aio_context(blk);

        if (ctx != qemu_get_aio_context() &&
            !g_ptr_array_find(contexts, ctx, NULL)) {
            g_ptr_array_add(contexts, ctx);
        }
    }
    return contexts;
}

static void ping_bh(void *opaque)
{
    QEMU_LOCK_GUARD(&park.lock);
    park.pings--;
    qemu_cond_broadcast(&park.cond);
}

bool kemari_iothreads_wait(void)
{
    g_autoptr(GPtrArray) contexts = list_contexts();
    bool all;

    WITH_QEMU_LOCK_GUARD(&park.lock) {
        /* Ping each iothread, unless pings of an earlier call are pending. */
        for (unsigned i = 0; i < contexts->len && !park.pings; i++) {
            aio_bh_schedule_oneshot(contexts->pdata[i], ping_bh, NULL);
        }
        park.pings = park.pings ?: contexts->len;
    }
    bql_unlock();
    WITH_QEMU_LOCK_GUARD(&park.lock) {
        int64_t end = g_get_monotonic_time() + AWAIT_MS * 1000;

        while (park.pings && g_get_monotonic_time() < end) {
            qemu_cond_timedwait(&park.cond, &park.lock, AWAIT_MS);
        }
        all = !park.pings;
    }
    bql_lock();
    return all;
}

bool kemari_iothreads_park(void)
{
    g_autoptr(GPtrArray) contexts = list_contexts();
    int64_t end = g_get_monotonic_time() + PARK_MS * 1000;
    bool all = true;            /* cleared if the timeout expires first */

    if (contexts->len == 0) {
        return true;
    }
    WITH_QEMU_LOCK_GUARD(&park.lock) {
        park.round++;
        park.parked = 0;
        for (unsigned i = 0; i < contexts->len; i++) {
            aio_bh_schedule_oneshot(contexts->pdata[i], park_bh,
                                    (void *)park.round);
        }
        while (park.parked < contexts->len && all) {
            int64_t left = end - g_get_monotonic_time();

            all = left > 0;
            if (all) {
                qemu_cond_timedwait(&park.cond, &park.lock,
                                    DIV_ROUND_UP(left, 1000));
            }
        }
    }
    if (!all) {
        kemari_iothreads_unpark();
    }
    return all;
}
