/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Each report closes the gap to 100 % by the share of the remaining bytes that
 * it has completed. With constant work, that gives the plain ratio. Added work
 * only slows the progress down.
 */
#include "core/sync_progress.h"

/*
 * The engine makes up to four full passes over the memory. It then throttles
 * the guest, so that each pass is at most 3/4 of the previous one. These add up
 * to three more. One is the margin.
 */
#define CONVERGING_PASSES 8u

static uint64_t excess(uint64_t value, uint64_t base)
{
    return value > base ? value - base : 0;
}

void kmr_sync_progress_update(struct kmr_sync_progress *progress,
                              uint64_t now_ms, unsigned memory_percent,
                              uint64_t memory_bytes,
                              const struct kmr_disk_list *disks)
{
    uint64_t memory_done, disks_done = 0, left, step;
    double left_ms = 0;

    if (memory_bytes != 0) {
        progress->memory_bytes = memory_bytes;
    }
    memory_done = progress->memory_bytes * memory_percent / 100;
    left = progress->memory_bytes - memory_done;
    for (unsigned i = 0; i < disks->count; i++) {
        const struct kmr_disk_status *disk = &disks->list[i];

        if (disk->state == KMR_DISK_STALE) {
            continue; /* Its counters are those of an earlier resync. */
        }
        /* Until the resync is planned, `total` is the size of the disk. */
        left += memory_percent < 100 ? disk->dirty
                                     : excess(disk->total, disk->done);
        disks_done += disk->done;
        left_ms = (double)disk->left_ms; /* It includes the earlier disks. */
    }
    step = excess(memory_done, progress->memory_done) +
           excess(disks_done, progress->disks_done);
    progress->memory_done = memory_done;
    progress->disks_done = disks_done;
    if (step != 0) {
        progress->share += (1 - progress->share) * (double)step /
                           ((double)step + (double)left);
    }
    progress->percent =
        progress->share < 0.99 ? (unsigned)(100 * progress->share + 0.5) : 99;

    if (progress->began_ms == 0) {
        progress->began_ms = now_ms;
    } else {
        progress->advanced += step;
    }
    /* Until the engine has timed the disks, assume the memory's speed. */
    if (disks_done == 0 && progress->advanced != 0) {
        left_ms = (double)left * (double)(now_ms - progress->began_ms) /
                  (double)progress->advanced;
    }
    progress->left_s = left_ms < 1000.0 * INT32_MAX
                           ? (uint32_t)((left_ms + 999) / 1000)
                           : INT32_MAX;
}

bool kmr_sync_progress_add_sent(struct kmr_sync_progress *progress,
                                uint64_t sent_bytes)
{
    uint64_t before = progress->sent_bytes;

    progress->sent_bytes = sent_bytes;
    return sent_bytes > before &&
           sent_bytes / CONVERGING_PASSES <= progress->memory_bytes;
}
