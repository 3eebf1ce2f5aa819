/*
 * Kemari: the comparison of dirty pages with their shadows
 *
 * A scan turns dirty pages into the changes of a checkpoint.  During a freeze,
 * the threads of the paused vCPUs share that work with the stream thread, which
 * calls all these functions.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_SCAN_H
#define MIGRATION_KEMARI_SCAN_H

#include "migration/kemari/stream/checkpoint.h"

/* What scans have found in the pages that had a shadow */
typedef struct KemariScanCounts {
    uint64_t pages;
    uint64_t changed;
    uint64_t bytes;
} KemariScanCounts;

/**
 * kemari_scan_workers:
 *
 * Returns how many threads a scan can have during a freeze.
 */
unsigned kemari_scan_workers(void);

/**
 * kemari_scan_room:
 *
 * Returns how many pages surely fit into the staging buffer.
 */
uint64_t kemari_scan_room(void);

/**
 * kemari_scan_take:
 *
 * Take up to @limit of the pages from ram_checkpoint_sync() for the next scan,
 * as far as they surely fit.  Holes become changes of @c at once, and those of
 * a word count as one page.  Returns that count.  Called with the BQL held.
 */
uint64_t kemari_scan_take(KemariCheckpoint *c, uint64_t limit);

/**
 * kemari_scan_run:
 *
 * Compare those pages, and append their changes to that checkpoint.  If the
 * caller holds the BQL, sleeping vCPU threads help.  Otherwise the guest may be
 * running.
 */
void kemari_scan_run(void);

/**
 * kemari_scan_finish:
 *
 * Returns the counts since the last call.  Adds the CPU time since
 * kemari_scan_cpu_ns() has returned @began_ns to the statistics.
 */
KemariScanCounts kemari_scan_finish(int64_t began_ns);

/**
 * kemari_scan_cpu_ns:
 *
 * Returns the CPU time of this thread.
 */
int64_t kemari_scan_cpu_ns(void);

#endif
