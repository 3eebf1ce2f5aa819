/*
 * Kemari: resynchronization of the standby's disks
 *
 * A resync updates the disks of a new standby, the target, while the guest
 * runs.  It advances in steps between the checkpoints.  In each step, both
 * sides hash the blocks of one region (4 MiB), and the primary queues those
 * that differ for sending.  Meanwhile the journal (journal.h) forwards the
 * guest's new writes.  The standby cannot take over before the resync is done.
 *
 * All functions are called in the primary's stream thread, without the BQL.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RESYNC_H
#define MIGRATION_KEMARI_RESYNC_H

#include "io/channel.h"

typedef struct KemariResync KemariResync;

/**
 * kemari_resync_new:
 *
 * Returns a new resync, or NULL on failure.  Each of its messages increments
 * the checkpoint number *@seq.  @ioc and @seq must outlive it.
 */
KemariResync *kemari_resync_new(QIOChannel *ioc, uint64_t *seq, Error **errp);

/**
 * kemari_resync_free:
 *
 * Free @resync, whether or not it is complete.
 */
void kemari_resync_free(KemariResync *resync);

/**
 * kemari_resync_is_done:
 *
 * Returns true if the target lacks only writes that the journal covers.
 */
bool kemari_resync_is_done(const KemariResync *resync);

/**
 * kemari_resync_needs_checkpoint:
 *
 * Returns true if a checkpoint must be sent before the next step.
 */
bool kemari_resync_needs_checkpoint(const KemariResync *resync);

/**
 * kemari_resync_delay_ms:
 *
 * Returns the time until the next step is due.
 */
uint32_t kemari_resync_delay_ms(const KemariResync *resync);

/**
 * kemari_resync_step:
 *
 * Advance the resync by at most one region.  After a failure, the stream must
 * end.
 */
bool kemari_resync_step(KemariResync *resync, Error **errp);

/**
 * kemari_resync_drain:
 *
 * Send the queued blocks.  Call this before each checkpoint, whose writes must
 * follow the data that was read earlier.
 */
bool kemari_resync_drain(KemariResync *resync, Error **errp);

#endif
