/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Smooths the memory use of a host's other users. See memory_meter.h. */
#include "core/memory_meter.h"

/*
 * The reserve is for the page cache and for the QEMUs' own data. A host's usual
 * daemons fit into the floor, so they do not make its limit vary.
 */
#define RESERVE_PERCENT 5u
#define OTHERS_FLOOR_PERCENT 5u

/* A smaller decrease is noise. */
#define NOISE_PERCENT 1u

/* Linux frees small pages several times as fast. */
#define FREED_MIB_PER_MS 1u

static uint64_t excess(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t share_mib(const struct kmr_memory_meter *meter,
                          unsigned percent)
{
    return meter->last.total_mib * percent / 100;
}

void kmr_memory_meter_add(struct kmr_memory_meter *meter,
                          const struct kmr_memory_sample *sample,
                          uint64_t now_ms)
{
    uint64_t freed_mib = (now_ms - meter->sampled_ms) * FREED_MIB_PER_MS;
    uint64_t rest_mib = excess(sample->used_mib, sample->qemus_mib);

    /*
     * The memory of an ended QEMU has no owner for some seconds. If it counted
     * as a program's, it would keep the next standby out.
     */
    meter->freeing_mib = excess(meter->freeing_mib, freed_mib) +
                         excess(meter->last.qemus_mib, sample->qemus_mib);
    meter->last = *sample;
    meter->sampled_ms = now_ms;
    meter->programs_mib =
        larger(meter->programs_mib, excess(rest_mib, meter->freeing_mib));
    meter->next_mib = larger(meter->next_mib, rest_mib);

    if (rest_mib + share_mib(meter, NOISE_PERCENT) < meter->programs_mib) {
        if (now_ms < meter->peak_ms + KMR_MEMORY_METER_HOLD_MS) {
            return;
        }
        meter->programs_mib = meter->next_mib;
    }
    meter->peak_ms = now_ms;
    meter->next_mib = 0;
}

uint64_t kmr_memory_meter_others_mib(const struct kmr_memory_meter *meter)
{
    uint64_t others_mib = meter->programs_mib + meter->last.claimed_mib;

    return others_mib > share_mib(meter, OTHERS_FLOOR_PERCENT) ? others_mib : 0;
}

uint32_t kmr_memory_meter_limit_mib(const struct kmr_memory_meter *meter)
{
    uint64_t others_mib = larger(kmr_memory_meter_others_mib(meter),
                                 share_mib(meter, OTHERS_FLOOR_PERCENT));
    uint64_t usable_mib = share_mib(meter, 100 - RESERVE_PERCENT);

    return (uint32_t)larger(excess(usable_mib, others_mib), 1);
}
