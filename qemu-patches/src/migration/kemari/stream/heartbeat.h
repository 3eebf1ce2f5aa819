/*
 * Kemari: the primary's heartbeat thread
 *
 * The standby gives up on a primary that is silent for too long.  But the
 * capture and the commit of a checkpoint need the BQL, whose holder may be
 * blocked on storage for longer than that.  So a second thread sends
 * heartbeats on the same channel while it is idle.  They report how long the
 * next checkpoint is overdue, and the standby applies busy-timeout-ms to that.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_HEARTBEAT_H
#define MIGRATION_KEMARI_HEARTBEAT_H

#include "io/channel.h"

/**
 * kemari_heartbeat_period_ms:
 *
 * Returns the longest time between two heartbeats: a quarter of the timeout.
 */
unsigned kemari_heartbeat_period_ms(void);

/**
 * kemari_heartbeat_start:
 *
 * Start the heartbeat thread.  @ioc must stay valid until
 * kemari_heartbeat_stop().
 */
bool kemari_heartbeat_start(QIOChannel *ioc, Error **errp);

/**
 * kemari_heartbeat_stop:
 *
 * Stop the heartbeat thread, and wait for it to exit.
 */
void kemari_heartbeat_stop(void);

/* The steps that need the BQL */
typedef enum KemariDue {
    KEMARI_DUE_CAPTURE,
    KEMARI_DUE_COMMIT,
    KEMARI_DUE__MAX,
} KemariDue;

/**
 * kemari_heartbeat_set_due:
 *
 * Set the monotonic time since which @step is due, or INT64_MAX.  Only the time
 * after @due_us is reported as blocked.
 */
void kemari_heartbeat_set_due(KemariDue step, int64_t due_us);

/**
 * kemari_heartbeat_suppress:
 *
 * Suppress the heartbeats, so that the standby times out, or enable them
 * again.
 */
void kemari_heartbeat_suppress(bool suppressed);

/**
 * kemari_heartbeat_lock_channel:
 *
 * Reserve the channel for this thread.  No heartbeat is sent meanwhile.
 */
void kemari_heartbeat_lock_channel(void);

/**
 * kemari_heartbeat_unlock_channel:
 *
 * Let the heartbeat thread use the channel again.
 */
void kemari_heartbeat_unlock_channel(void);

/**
 * kemari_heartbeat_unlock_idle_channel:
 *
 * The same, but the next heartbeat stays due, because the standby still waits.
 */
void kemari_heartbeat_unlock_idle_channel(void);

#endif
