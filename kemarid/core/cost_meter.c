/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Measures the rates of a stream; see cost_meter.h. */
#include "core/cost_meter.h"

/* Polls can follow each other closely, and would then count few checkpoints. */
#define WINDOW_MIN_MS 2000u
#define PERMILLE 1000u
#define BYTES_PER_MBIT 125000u

void kmr_cost_meter_update(struct kmr_cost_meter *meter,
                           struct kmr_cost_totals totals)
{
    const struct kmr_cost_totals *last = &meter->last;
    uint64_t ms = totals.time_ms - last->time_ms;

    /* The engine counts from 0 for each standby. */
    if (!last->time_ms || totals.bytes < last->bytes ||
        totals.frozen_us < last->frozen_us) {
        *meter = (struct kmr_cost_meter){ .last = totals };
    } else if (ms >= WINDOW_MIN_MS) {
        /* A long freeze counts for the window in which it ends. */
        uint64_t frozen = (totals.frozen_us - last->frozen_us + ms / 2) / ms;

        meter->cost.measured = true;
        meter->cost.bytes_per_s = (totals.bytes - last->bytes) * 1000 / ms;
        meter->cost.frozen_permille =
            (uint16_t)(frozen < PERMILLE ? frozen : PERMILLE);
        meter->last = totals;
    }
}

uint64_t kmr_cost_meter_link_permille(const struct kmr_stream_cost *cost)
{
    uint64_t capacity = (uint64_t)cost->link_mbit * BYTES_PER_MBIT;

    return capacity ? (cost->bytes_per_s * PERMILLE + capacity / 2) / capacity
                    : 0;
}
