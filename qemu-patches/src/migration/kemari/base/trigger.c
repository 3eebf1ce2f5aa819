/*
 * Kemari: requests for a checkpoint
 *
 * Checkpoints are triggered by output, as in the original Kemari (Tamura et
 * al., "Kemari: Virtual Machine Synchronization for Fault Tolerance", 2008),
 * and not only by a timer, as in Remus.  Any thread may request one, and the
 * primary's stream thread waits here for the requests.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/trace.h"
#include "qemu/lockable.h"
#include "group-commit.h"
#include "stats.h"
#include "trigger.h"

KemariTriggerState kemari_trigger;

void kemari_trigger_request(KemariReason reason)
{
    /* Only requests for held output are subject to min-interval-ms. */
    bool urgent = reason != KEMARI_REASON_WRITE &&
                  reason != KEMARI_REASON_PACKET &&
                  reason != KEMARI_REASON_DEVICE;

    WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
        if (!kemari_trigger.requested || (urgent && !kemari_trigger.urgent)) {
            kemari_trigger.requested = true;
            kemari_trigger.urgent = urgent;
            kemari_trigger.reason = reason;
            qemu_cond_signal(&kemari_trigger.cond);
        }
    }
}

/*
 * Waits until *@flag is set, or until @end_us.  Called with the trigger's lock
 * held.
 */
static void wait_until(const bool *flag, int64_t end_us)
{
    while (!*flag) {
        int64_t left_ms = (end_us - g_get_monotonic_time() + 999) / 1000;

        if (left_ms <= 0) {
            break;
        }
        qemu_cond_timedwait(&kemari_trigger.cond, &kemari_trigger.lock,
                            left_ms);
    }
}

KemariReason kemari_trigger_wait_from(int64_t earliest_us, uint32_t ms)
{
    int64_t end_us = g_get_monotonic_time() + ms * 1000;
    KemariReason reason;

    QEMU_LOCK_GUARD(&kemari_trigger.lock);
    wait_until(&kemari_trigger.urgent, earliest_us);
    wait_until(&kemari_trigger.requested, end_us);
    while (!kemari_trigger.urgent && g_get_monotonic_time() < end_us &&
           kemari_group_commit_should_wait()) {
        qemu_cond_timedwait(&kemari_trigger.cond, &kemari_trigger.lock, 1);
        /* The cost of the capture causes this wait. */
        kemari_stats_add_delay(KEMARI_BOTTLENECK_MEMORY, 1000);
    }
    reason = kemari_trigger.requested ? kemari_trigger.reason :
                                        KEMARI_REASON_INTERVAL;
    kemari_trigger.requested = kemari_trigger.urgent = false;
    trace_kemari_trigger(KemariReason_str(reason));
    return reason;
}

KemariReason kemari_trigger_wait(uint32_t ms)
{
    return kemari_trigger_wait_from(0, ms);
}

void kemari_trigger_clear(void)
{
    QEMU_LOCK_GUARD(&kemari_trigger.lock);
    kemari_trigger.requested = kemari_trigger.urgent = false;
}
