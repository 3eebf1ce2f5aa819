/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_COST_METER_H
#define KMR_CORE_COST_METER_H

/* Turns the engine's totals into what protection has lately cost a guest. */

#include <stdint.h>

#include "core/transport.h"

struct kmr_cost_totals {
    uint64_t time_ms; /* monotonic, and not 0 */
    uint64_t bytes, frozen_us;
};

/* A new stream begins with all members 0. */
struct kmr_cost_meter {
    struct kmr_stream_cost cost;
    struct kmr_cost_totals last; /* private */
};

/* Adds a report of the engine. `cost` is measured from the second one on. */
void kmr_cost_meter_update(struct kmr_cost_meter *meter,
                           struct kmr_cost_totals totals);

/* Returns the share of the link, or 0 if its speed is unknown. */
uint64_t kmr_cost_meter_link_permille(const struct kmr_stream_cost *cost);

#endif
