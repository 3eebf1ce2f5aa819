/*
 * Kemari: requests for a checkpoint on the primary
 *
 * The guest's output is held until the standby has acknowledged the next
 * checkpoint.  To keep that delay short, the thread that holds the output
 * requests a checkpoint at once.  The stream thread, which captures and sends
 * the checkpoints, waits here for a request or for the end of its interval.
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
    bool urgent;                /* The request ignores min-interval-ms. */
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
 * kemari_trigger_wait_from:
 *
 * Wait up to @ms for a request, consume it, and return its cause.  A request
 * for held output does not end the wait before the monotonic time
 * @earliest_us, or during a group commit (group-commit.h).
 */
KemariReason kemari_trigger_wait_from(int64_t earliest_us, uint32_t ms);

/**
 * kemari_trigger_wait:
 *
 * Like kemari_trigger_wait_from(), but without an earliest time.
 */
KemariReason kemari_trigger_wait(uint32_t ms);

/**
 * kemari_trigger_clear:
 *
 * Drop a pending request, because the checkpoint being captured covers all
 * output so far.  Called with the BQL held and the guest frozen.
 */
void kemari_trigger_clear(void);

#endif
