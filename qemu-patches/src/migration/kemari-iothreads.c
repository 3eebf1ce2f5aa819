/*
 * Kemari: iothreads are parked while a checkpoint is taken
 *
 * A freeze stops the vCPUs and, by the BQL, all that devices do in the main
 * loop.  What iothreads do would come between the memory and the state of the
 * devices.  A bottom half in each of them waits for the end of the freeze: they
 * are between two events then, and what they have in flight is in the lists of
 * their devices.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "block/aio.h"
#include "qemu/main-loop.h"
#include "qemu/thread.h"
#include "qemu/timer.h"
#include "system/block-backend.h"

/*
 * An iothread that wants the BQL (its guest has given it an address that is not
 * memory) does not park as long as we have it.
 */
#define PARK_MS 20

/* Then it is looked whether there is still a stream. */
#define AWAIT_MS 100

static struct {
    QemuMutex lock;
    QemuCond cond;
    uintptr_t round;            /* who waits for another one goes on */
    unsigned parked;
    unsigned asked;             /* those that have not passed by */
} park;

static void __attribute__((constructor)) kemari_park_init(void)
{
    qemu_mutex_init(&park.lock);
    qemu_cond_init(&park.cond);
}

static void kemari_park_bh(void *opaque)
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

void kemari_unpark_iothreads(void)
{
    WITH_QEMU_LOCK_GUARD(&park.lock) {
        park.round++;
        qemu_cond_broadcast(&park.cond);
    }
}

static GPtrArray *kemari_list_contexts(void)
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

static void kemari_passed_bh(void *opaque)
{
    QEMU_LOCK_GUARD(&park.lock);
    park.asked--;
    qemu_cond_broadcast(&park.cond);
}

/*
 * With BQL, which is let go.  One that did not park may be in a system call
 * that waits for its storage.  There is no use in freezing the guest again
 * before it comes back: it would do nothing but freeze.  False if it has not.
 */
bool kemari_await_iothreads(void)
{
    g_autoptr(GPtrArray) contexts = kemari_list_contexts();
    bool all;

    WITH_QEMU_LOCK_GUARD(&park.lock) {
        for (unsigned i = 0; i < contexts->len && !park.asked; i++) {
            aio_bh_schedule_oneshot(contexts->pdata[i], kemari_passed_bh, NULL);
        }
        park.asked = park.asked ?: contexts->len;
    }
    bql_unlock();
    WITH_QEMU_LOCK_GUARD(&park.lock) {
        int64_t end = g_get_monotonic_time() + AWAIT_MS * 1000;

        while (park.asked && g_get_monotonic_time() < end) {
            qemu_cond_timedwait(&park.cond, &park.lock, AWAIT_MS);
        }
        all = !park.asked;
    }
    bql_lock();
    return all;
}

/* With BQL, so no disk moves.  False if one does not park, and then none is. */
bool kemari_park_iothreads(void)
{
    g_autoptr(GPtrArray) contexts = kemari_list_contexts();
    int64_t end = g_get_monotonic_time() + PARK_MS * 1000;
    bool all = true;

    if (contexts->len == 0) {
        return true;
    }
    WITH_QEMU_LOCK_GUARD(&park.lock) {
        park.round++;
        park.parked = 0;
        for (unsigned i = 0; i < contexts->len; i++) {
            aio_bh_schedule_oneshot(contexts->pdata[i], kemari_park_bh,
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
        kemari_unpark_iothreads();
    }
    return all;
}
