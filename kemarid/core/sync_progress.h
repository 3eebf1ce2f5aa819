/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_SYNC_PROGRESS_H
#define KMR_CORE_SYNC_PROGRESS_H

/*
 * The progress of an initial synchronization. The engine copies the memory
 * first, and then the disks. Each may need further passes, so its counters can
 * go back. The progress never does.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/disks.h"

/* A new synchronization begins with all members 0. */
struct kmr_sync_progress {
    unsigned percent; /* 0 to 99 */
    uint32_t left_s;  /* the estimated remaining time, or 0 if unknown */

    /* The remaining members are private. */
    double share; /* `percent` as an exact fraction */
    uint64_t memory_bytes, memory_done, disks_done;
    uint64_t began_ms; /* the time of the first report */
    uint64_t advanced; /* the bytes that were completed since then */
    uint64_t sent_bytes;
};

/*
 * Adds a report of the engine: `memory_percent` (0 to 100) of `memory_bytes`
 * are copied. If `memory_bytes` is 0, the last known size applies. `now_ms` is
 * monotonic, and above 0.
 */
void kmr_sync_progress_update(struct kmr_sync_progress *progress,
                              uint64_t now_ms, unsigned memory_percent,
                              uint64_t memory_bytes,
                              const struct kmr_disk_list *disks);

/*
 * Adds the `sent_bytes` of all passes over the memory, after an update. Returns
 * true if they have grown, and the passes can still converge.
 */
bool kmr_sync_progress_add_sent(struct kmr_sync_progress *progress,
                                uint64_t sent_bytes);

#endif
