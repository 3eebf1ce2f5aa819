/*
 * Kemari: the standby's digests for a resync
 *
 * A COMPARE record asks for the digests of one region.  The main loop executes
 * it while no write is in flight, and the stream thread waits meanwhile.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_REPLAY_COMPARE_H
#define MIGRATION_KEMARI_REPLAY_COMPARE_H

#include "disks.h"

/* It starts out zeroed. */
typedef struct KemariCompare {
    GQueue ahead;               /* KemariRead: the regions after the last one */
    int64_t compared_end;       /* the end of the last one */
    KemariDigest digests[KEMARI_REGION_BLOCKS];
    uint64_t hole;              /* bytes of hole from the start of the region */
} KemariCompare;

/**
 * kemari_replay_compare:
 *
 * Compute the digests and the hole for @record.  Returns 0 or -errno.
 */
int coroutine_fn kemari_replay_compare(KemariCompare *c, KemariDisk *disk,
                                       const KemariRecord *record);

/**
 * kemari_replay_compare_invalidate:
 *
 * Drop the read-ahead if @record may change its data.
 */
void kemari_replay_compare_invalidate(KemariCompare *c,
                                      const KemariRecord *record);

/**
 * kemari_replay_compare_end:
 *
 * Drop the read-ahead.
 */
void kemari_replay_compare_end(KemariCompare *c);

#endif
