/*
 * Kemari: throttling of a guest that dirties RAM faster than it can be sent
 *
 * The primary writes the changes of each checkpoint to a staging buffer of
 * fixed size, so it pauses the vCPUs before they dirty more than fits.  Their
 * budget is the number of pages that they may still dirty.  A resync target is
 * a new standby whose disks are still being updated.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_OVERLOAD_H
#define MIGRATION_KEMARI_OVERLOAD_H

#include "migration/kemari/stream/checkpoint.h"

/*
 * capture.c scans most of a large checkpoint while the guest runs.  The vCPUs
 * are held if they dirty more than this many pages meanwhile.
 */
#define KEMARI_FREEZE_PAGES 8192

/* What the primary is doing with its latest checkpoint */
typedef enum KemariPhase {
    KEMARI_PHASE_PRECOPY,       /* the initial RAM migration */
    KEMARI_PHASE_IDLE,          /* No checkpoint is in progress. */
    KEMARI_PHASE_CAPTURING,
    KEMARI_PHASE_SENDING,       /* lasts until the acknowledgement */
    KEMARI_PHASE_PART,          /* sending a part of a checkpoint */
    KEMARI_PHASE_RESYNC,        /* waiting for the disks of a resync target */
} KemariPhase;

/**
 * kemari_overload_set_phase:
 *
 * Note that the stream thread enters @phase.  For capturing and sending, @c
 * must stay valid until the next call.  Called with the BQL held.
 */
void kemari_overload_set_phase(KemariPhase phase, const KemariCheckpoint *c);

/**
 * kemari_overload_acknowledged:
 *
 * Note that no checkpoint is in flight any more.  The next may be in its
 * capture.  Called with the BQL held.
 */
void kemari_overload_acknowledged(void);

/**
 * kemari_overload_hold:
 *
 * Enter KEMARI_PHASE_PART, and hold the vCPUs at once.  The next checkpoint, or
 * the end of the stream, releases them.  Called with the BQL held.
 */
void kemari_overload_hold(void);

/**
 * kemari_overload_renew_budget:
 *
 * Give the vCPUs a new budget before they are thawed.  Called with the BQL
 * held, after the dirty log was synchronized.
 */
void kemari_overload_renew_budget(void);

/**
 * kemari_overload_expedite:
 *
 * Set whether pre-copy is throttled from its first round, under any policy.
 */
void kemari_overload_expedite(bool on);

/**
 * kemari_overload_is_active:
 *
 * Returns what KEMARI_OVERLOAD has reported last.  Called with the BQL held.
 */
bool kemari_overload_is_active(void);

#endif
