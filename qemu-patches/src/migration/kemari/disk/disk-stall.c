/*
 * Kemari: a standby whose disk stalls
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/aio.h"
#include "qapi/error.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/wire.h"
#include "disk-probe.h"
#include "disk-stall.h"
#include "disks.h"

/* The standby repeats its report much more often than this. */
#define ANSWER_VALID_US G_USEC_PER_SEC

/* Protected by kemari_disks.lock */
static bool testing;
static int64_t answered_us;     /* when the last test has passed, or 0 */

void kemari_disk_stall_fail(uint32_t stall, uint32_t timeout_ms, Error **errp)
{
    if (stall == KEMARI_STALL_FLASH) {
        error_setg(errp, "its disk with the UEFI variables is too slow: it "
                   "needs more than %" PRIu32 " ms", timeout_ms);
    } else {
        error_setg(errp, "its disk '%s' is too slow: it needs more than %"
                   PRIu32 " ms for one checkpoint",
                   kemari_disks.disk[stall - 1]->name, timeout_ms);
    }
    kemari_set_cause(KEMARI_CAUSE_STANDBY_DISK);
}

/*
 * Waits until @disk answers, or returns false if it cannot be asked now.  The
 * guest may have no request yet, and a cache may serve reads while writes hang.
 */
static bool coroutine_fn await_answer(KemariDisk *disk)
{
    BlockBackend *blk;

    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        if (!QLIST_EMPTY(&disk->writing) || disk->n_flushing) {
            qemu_co_queue_wait(&disk->overlapping, &kemari_disks.lock);
        }
    }
    blk = disk->blk;
    if (!blk || blk_in_drain(blk)) {
        return !blk;
    }
    blk_inc_in_flight(blk);
    kemari_disk_probe_wait(blk);
    blk_dec_in_flight(blk);
    return true;
}

/* This runs in the main loop, and may outlast the stream. */
static void coroutine_fn test_disks(void *opaque)
{
    bool answered = true;

    for (unsigned i = 0; i < kemari_disks.n && answered; i++) {
        answered = await_answer(kemari_disks.disk[i]);
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    testing = false;
    answered_us = answered ? g_get_monotonic_time() : 0;
}

bool kemari_disk_stall_tolerate(uint32_t stall, Error **errp)
{
    if (stall != KEMARI_STALL_FLASH && stall > kemari_disks.n) {
        error_setg(errp, "the standby reports a stall of an unknown disk");
        return false;
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (answered_us && g_get_monotonic_time() < answered_us + ANSWER_VALID_US) {
        kemari_disk_stall_fail(stall, kemari_settings->timeout_ms, errp);
        return false;
    }
    if (!testing) {
        testing = true;
        aio_co_schedule(qemu_get_aio_context(),
                        qemu_coroutine_create(test_disks, NULL));
    }
    return true;
}
