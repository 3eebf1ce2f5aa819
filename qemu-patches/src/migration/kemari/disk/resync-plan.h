/*
 * Kemari: the state of a resync, and the planning of its passes
 *
 * A resync updates the disks of a new standby, the target, while the guest
 * runs.  It compares them one region (4 MiB) at a time: both sides hash each
 * block (64 KiB) of the region, the target returns its hashes, and the primary
 * sends the blocks whose hashes differ.  The steps are:
 *
 * 1. The primary flushes its disks, because a region may count as equal
 *    ("clean") only if its data is durable on both sides.
 *
 * 2. The first pass compares the regions that the write-intent bitmaps list as
 *    dirty.  If they do not refer to the target's disks, it compares the marked
 *    extents (extents.h), or else all regions.  It also compares a few clean
 *    regions as "samples", to detect a replaced image.  If a sample differs,
 *    the pass restarts with all regions.  What an interrupted resync has
 *    completed is skipped (resync-map.h).  A change log (change-log.h) is finer
 *    than the bitmaps.  Its ranges are copied without a comparison, unless
 *    they are dense.
 *
 * 3. Meanwhile, the guest's new writes reach the target through the journal
 *    (journal.h).  Each further pass compares the regions of the writes that
 *    did not fit into the journal, until none is left.
 *
 * Only resync.c and resync-plan.c use this header.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RESYNC_PLAN_H
#define MIGRATION_KEMARI_RESYNC_PLAN_H

#include "io/channel.h"
#include "migration/kemari/stream/records.h"
#include "disks.h"

/*
 * The flush of one local disk in step 1.  It is reference-counted
 * (GAtomicRcBox), because it may outlive the connection to the target.
 */
typedef struct KemariFlush {
    KemariDisk *disk;
    int ret;                    /* atomic; initially -EINPROGRESS */
} KemariFlush;

/* A region that was compared, and that the target has yet to flush */
typedef struct KemariCompared {
    KemariDisk *disk;
    size_t region;
    bool copied;
} KemariCompared;

typedef struct KemariResync {
    QIOChannel *ioc;
    uint64_t *seq;              /* the stream's last checkpoint number */
    KemariFlush *flush;         /* the flush in progress, or NULL */
    bool planned;               /* The first pass has been planned. */
    bool use_bitmap;            /* The bitmaps refer to the peer's replica. */
    bool use_extents;           /* Only the bitmap files do (extents.h). */
    KemariChangeLog *log;       /* It replaces both, unless it is NULL. */
    GArray *logged;             /* KemariSpan: copied before the first pass */
    unsigned n_copied;          /* of @logged */
    bool suspect;               /* A sample differed, so compare everything. */
    bool done;
    bool new_pass;              /* A pass starts after the next checkpoint. */
    uint64_t pass_bytes;        /* size of this pass; 0 in the first one */
    unsigned futile_passes;     /* passes that did not halve the work */
    unsigned long **todo;       /* per disk: the regions of this pass */
    unsigned disk;              /* current position */
    size_t region;

    /* After a read error, the region is read in smaller parts. */
    int64_t salvage_at, salvage_end;
    int64_t bad_block_end;      /* Read single sectors up to this offset. */

    KemariRecords records;      /* the differences in the previous region */
    GQueue ahead;               /* KemariRead: the next regions of this disk */
    GArray *compared;           /* KemariCompared */
    unsigned n_flushing;        /* The last flush covers so many of them. */
    uint64_t flush_seq;         /* the message with that flush */
    uint64_t unflushed;         /* bytes of data compared since that flush */
    uint64_t flushed;           /* and before it */
    int64_t next_us;            /* earliest next step, for max-bandwidth */

    /*
     * Hash the local region without waiting for the target's hashes.  This is
     * set if the target's previous region had data; a region of zeroes there
     * needs no local hashes.
     */
    bool hash_early;
    /* The current region's block hashes on the target */
    KemariDigest theirs[KEMARI_REGION_BLOCKS];
    uint64_t their_hole;        /* target: zero bytes from the region's start */
} KemariResync;

/**
 * kemari_resync_plan:
 *
 * Select the regions of the first pass: the dirty ones and some samples if the
 * bitmaps are valid for this peer, otherwise all.
 */
void kemari_resync_plan(KemariResync *resync);

/**
 * kemari_resync_replace_sample:
 *
 * A sample that the guest has rewritten shows no rollback.  If the pass has
 * left such a sample behind, add another one.
 */
void kemari_resync_replace_sample(KemariResync *resync);

/**
 * kemari_resync_prepare:
 *
 * Advance the initial flush of the local disks, and plan the first pass when
 * it is done.  Fails if a flush has failed.
 *
 * A clean region must be flushed on both sides.  Flushing may take long, so
 * this function only polls, and checkpoints continue between the calls.
 */
bool kemari_resync_prepare(KemariResync *resync, Error **errp);

/**
 * kemari_resync_next_pass:
 *
 * Plan another pass, and throttle the guest's writes if the passes do not
 * shrink.  Fails if the resync does not converge.
 */
bool kemari_resync_next_pass(KemariResync *resync, Error **errp);

#endif
