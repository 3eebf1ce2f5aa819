/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_MEMORY_METER_H
#define KMR_CORE_MEMORY_METER_H

/*
 * Derives the memory limit of a node's load (load.h) from what the host's other
 * users need. A plain guest counts with its size, whether it has touched that
 * memory or not. Other programs count with their recent peak, so that a spare
 * does not come and go with their needs.
 */

#include <stdint.h>

/* The peak of the programs counts until they have stayed below it this long. */
#define KMR_MEMORY_METER_HOLD_MS 60000u

/* All values leave out the huge page pool. */
struct kmr_memory_sample {
    uint64_t total_mib;
    uint64_t used_mib;    /* what the kernel cannot reclaim */
    uint64_t qemus_mib;   /* the part of that in any QEMU, or in kept memory */
    uint64_t claimed_mib; /* what the guests outside Kemari may use */
};

/* It starts out zeroed. */
struct kmr_memory_meter {
    struct kmr_memory_sample last;
    uint64_t sampled_ms;
    uint64_t freeing_mib;  /* what ended QEMUs may still occupy */
    uint64_t programs_mib; /* the peak */
    uint64_t peak_ms;      /* when the programs were last near it */
    uint64_t next_mib;     /* their highest use since then */
};

void kmr_memory_meter_add(struct kmr_memory_meter *meter,
                          const struct kmr_memory_sample *sample,
                          uint64_t now_ms);

/* Returns what the other users need, or 0 if that does not lower the limit. */
uint64_t kmr_memory_meter_others_mib(const struct kmr_memory_meter *meter);

/* Returns what is left for Kemari's VMs. It is never 0, which is no limit. */
uint32_t kmr_memory_meter_limit_mib(const struct kmr_memory_meter *meter);

#endif
