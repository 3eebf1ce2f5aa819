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
#include "trigger.h"

KemariTriggerState kemari_trigger;

bool kemari_trigger_is_for_output(KemariReason reason)
{
    return reason == KEMARI_REASON_WRITE || reason == KEMARI_REASON_PACKET ||
           reason == KEMARI_REASON_DEVICE;
}

void kemari_trigger_request(KemariReason reason)
{
    bool urgent = !kemari_trigger_is_for_output(reason);

    WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
        if (!kemari_trigger.requested || (urgent && !kemari_trigger.urgent)) {
            kemari_trigger.requested = true;
            kemari_trigger.urgent = urgent;
            kemari_trigger.reason = reason;
            qemu_cond_signal(&kemari_trigger.cond);
        }
    }
}

/* qemu_cond_timedwait() counts milliseconds, and an epoch can be shorter. */
bool kemari_trigger_sleep(int64_t end_us)
{
    struct timespec end = { end_us / G_USEC_PER_SEC,
                            end_us % G_USEC_PER_SEC * 1000 };

    if (g_get_monotonic_time() >= end_us) {
        return false;
    }
    pthread_cond_clockwait(&kemari_trigger.cond.cond, &kemari_trigger.lock.lock,
                           CLOCK_MONOTONIC, &end);
    return true;
}

/* Waits for *@flag until @end_us, and then consumes the request. */
static bool take_if(const bool *flag, int64_t end_us, KemariReason *reason)
{
    QEMU_LOCK_GUARD(&kemari_trigger.lock);
    while (!*flag) {
        if (!kemari_trigger_sleep(end_us)) {
            return false;
        }
    }
    *reason = kemari_trigger.reason;
    kemari_trigger.requested = kemari_trigger.urgent = false;
    trace_kemari_trigger(KemariReason_str(*reason));
    return true;
}

bool kemari_trigger_take(int64_t end_us, KemariReason *reason)
{
    return take_if(&kemari_trigger.requested, end_us, reason);
}

void kemari_trigger_postpone(int64_t end_us, KemariReason *reason)
{
    take_if(&kemari_trigger.urgent, end_us, reason);
}

KemariReason kemari_trigger_wait(uint32_t ms)
{
    KemariReason reason = KEMARI_REASON_INTERVAL;

    kemari_trigger_take(g_get_monotonic_time() + ms * 1000LL, &reason);
    return reason;
}

void kemari_trigger_clear(void)
{
    QEMU_LOCK_GUARD(&kemari_trigger.lock);
    kemari_trigger.requested = kemari_trigger.urgent = false;
}
