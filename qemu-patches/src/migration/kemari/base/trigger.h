/*
 * Kemari: requests for a checkpoint on the primary
 *
 * The guest's output is held until the standby has acknowledged the next
 * checkpoint.  To keep that delay short, the thread that holds the output
 * requests a checkpoint at once.  The stream thread, which captures the
 * checkpoints, waits here for a request or for the end of its interval.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_TRIGGER_H
#define MIGRATION_KEMARI_TRIGGER_H

#include "qapi/qapi-types-kemari-common.h"
#include "qemu/thread.h"

/* The request for the next checkpoint.  @lock protects the fields. */
typedef struct KemariTriggerState {
    QemuMutex lock;
    QemuCond cond;
    bool requested;
    bool urgent;                /* The request is not for held output. */
    KemariReason reason;
    bool initialized;           /* @lock and @cond are set up. */
    unsigned flushing;          /* initial disk flushes that are in flight */
    int flush_ret;              /* their last -errno, or 0 */
} KemariTriggerState;

extern KemariTriggerState kemari_trigger;

/**
 * kemari_trigger_request:
 *
 * Request a checkpoint.  Requests are merged until the stream thread wakes up.
 * May be called in any thread, after kemari_primary_start().
 */
void kemari_trigger_request(KemariReason reason);

/**
 * kemari_trigger_is_for_output:
 *
 * Returns true if held output is the @reason.  Only such a request is postponed
 * by min-interval-ms or by a group commit (group-commit.h).
 */
bool kemari_trigger_is_for_output(KemariReason reason);

/**
 * kemari_trigger_take:
 *
 * Wait for a request, consume it, and store its @reason.  Returns false if
 * there is none at the monotonic time @end_us.
 */
bool kemari_trigger_take(int64_t end_us, KemariReason *reason);

/**
 * kemari_trigger_postpone:
 *
 * Like kemari_trigger_take(), but ignore the requests for held output.
 */
void kemari_trigger_postpone(int64_t end_us, KemariReason *reason);

/**
 * kemari_trigger_wait:
 *
 * Like kemari_trigger_take(), for @ms.  Returns KEMARI_REASON_INTERVAL if there
 * is no request.
 */
KemariReason kemari_trigger_wait(uint32_t ms);

/**
 * kemari_trigger_sleep:
 *
 * Wait for @kemari_trigger.cond, but not beyond @end_us.  Returns false if that
 * time had passed already.  Called with the lock held.
 */
bool kemari_trigger_sleep(int64_t end_us);

/**
 * kemari_trigger_clear:
 *
 * Drop a pending request, because the checkpoint being captured covers all
 * output so far.  Called with the BQL held and the guest frozen.
 */
void kemari_trigger_clear(void);

#endif
