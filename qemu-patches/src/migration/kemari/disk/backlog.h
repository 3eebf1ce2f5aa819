/*
 * Kemari: the records that the standby has received, but not yet replayed
 *
 * A write that the guest has not flushed may be lost in a power cut, on any
 * disk.  So output need not wait until the standby has replayed it.  It must
 * wait for each flush and FUA write whose completion the guest has seen,
 * because either replica may boot after a power cut of both hosts.
 *
 * A checkpoint with KEMARI_CKPT_BACKLOG ends with the number of the newest
 * records that may still be pending at its acknowledgement.  A KemariProgress
 * follows that acknowledgement.  Any other checkpoint, and a takeover, waits
 * for all records.
 *
 * kemari_disks.lock protects this state, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_BACKLOG_H
#define MIGRATION_KEMARI_BACKLOG_H

#include "qemu/units.h"
#include "migration/kemari/stream/wire.h"

#define KEMARI_WINDOW_MAX (32 * MiB)

/* A checkpoint's place in the journal */
typedef struct KemariCut {
    uint64_t end;               /* entries up to and including its own */
    bool backlog;               /* Not all of those are known as replayed. */
    uint32_t limit;             /* So many may stay pending. */
} KemariCut;

/**
 * kemari_backlog_reset:
 *
 * Begin a session, with the smallest window.
 */
void kemari_backlog_reset(void);

/**
 * kemari_backlog_add:
 *
 * Count a record that was just cut as pending.  Its @weight is in bytes.
 */
void kemari_backlog_add(size_t weight);

/**
 * kemari_backlog_set_limit:
 *
 * Note that no output of this checkpoint depends on the newest @n records.
 */
void kemari_backlog_set_limit(uint64_t n);

/**
 * kemari_backlog_limit:
 *
 * Returns how many records may be pending at the acknowledgement.
 */
uint32_t kemari_backlog_limit(void);

/**
 * kemari_backlog_update:
 *
 * Drop the replayed records, and adapt the window.  Returns true if that has
 * ended a congestion.
 */
bool kemari_backlog_update(const KemariProgress *progress);

/**
 * kemari_backlog_weight:
 *
 * Returns the weight of the pending records.
 */
uint64_t kemari_backlog_weight(void);

/**
 * kemari_backlog_window:
 *
 * Returns the weight that the journal may queue for one checkpoint.
 */
uint64_t kemari_backlog_window(void);

/**
 * kemari_backlog_is_empty:
 *
 * Returns true if the standby has reported all cut records as replayed.
 */
bool kemari_backlog_is_empty(void);

/**
 * kemari_backlog_is_congested:
 *
 * Returns true if the backlog filled the journal's window at the last report.
 * An immediate checkpoint would then not help a held write.  This needs no
 * lock.
 */
bool kemari_backlog_is_congested(void);

/**
 * kemari_backlog_poll_ms:
 *
 * Returns how soon a checkpoint must ask for the standby's progress.  This
 * needs no lock.
 */
uint32_t kemari_backlog_poll_ms(void);

#endif
