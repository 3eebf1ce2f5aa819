/*
 * Kemari: the state of the primary, the QEMU that runs the guest
 *
 * The guest's output between two checkpoints is an epoch, and is held until
 * the standby acknowledges the second one.  A handover is a planned move of
 * the guest to the standby.  The stream thread is the migration thread, which
 * captures the checkpoints after pre-copy.
 *
 * All functions are called with the BQL held, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_PRIMARY_STATE_H
#define MIGRATION_KEMARI_PRIMARY_STATE_H

#include "qapi/qapi-types-kemari-common.h"
#include "qapi/qapi-types-run-state.h"
#include "migration/kemari/disk/resync.h"

/*
 * Hold times are measured for this many epochs.  Later ones count as the last.
 */
#define KEMARI_MAX_WAITING 64

typedef struct KemariHeldEpoch {
    uint64_t epoch;
    int64_t since_us;           /* when its first output was held */
} KemariHeldEpoch;

typedef struct KemariPrimary {
    /* Protected by kemari_trigger.lock */
    KemariHeldEpoch waiting[KEMARI_MAX_WAITING];
    unsigned n_waiting;
    uint64_t request_epoch;     /* last epoch with non-packet output, or 0 */

    /*
     * The epoch of new output.  It changes with the BQL held and the iothreads
     * parked, so the iothreads can read it without the BQL.
     */
    uint64_t epoch;

    /* Written atomically with the BQL held, because other threads poll them */
    bool buffering;             /* All output is being held. */
    aligned_uint64_t committed_epoch; /* the last epoch that may be released */
    unsigned n_in_flight;       /* captured messages that are not committed */

    /* The stream thread is not waiting, so the feed should yield; atomic */
    bool busy;

    /* Protected by BQL */
    bool journaling;            /* Writes are being journaled. */
    bool handover;              /* The next checkpoint is the last. */
    bool was_running;           /* The guest ran before the handover. */
    bool paused_for_hold; /* output.c has paused the guest, and resumes it. */
    RunState run_state;         /* the run state before the handover */
    QEMUBH *release_bh;

    /* Private to the stream thread, for replicated disks */
    KemariResync *resync;       /* NULL when the disks are in sync */
    bool partial;               /* The last checkpoint omitted dirty pages. */
    bool target_idle;           /* The resync target has no writes pending. */
    bool may_verify;            /* An online verification may proceed. */
} KemariPrimary;

extern KemariPrimary kemari_primary;

/**
 * kemari_primary_request_commit:
 *
 * Request a checkpoint, and return the epoch that it will cover.
 */
uint64_t kemari_primary_request_commit(void);

/**
 * kemari_primary_has_committed:
 *
 * Returns true if the standby has acknowledged the checkpoint that covers
 * @epoch.
 */
bool kemari_primary_has_committed(uint64_t epoch);

#endif
