/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The simulator's seeded random numbers. See rng.h. */
#include "rng.h"

#include "world.h"

uint32_t sim_rng_below(struct sim *sim, uint32_t below)
{
    /* This is xorshift64* (Vigna, 2016), which is the same everywhere. */
    sim->rng ^= sim->rng >> 12;
    sim->rng ^= sim->rng << 25;
    sim->rng ^= sim->rng >> 27;
    return (uint32_t)((sim->rng * 2685821657736338717u) >> 33) % below;
}

bool sim_rng_chance(struct sim *sim, uint32_t percent)
{
    return !sim->deterministic && sim_rng_below(sim, 100) < percent;
}

uint64_t sim_rng_delay(struct sim *sim, uint32_t min_ms, uint32_t max_ms)
{
    if (sim->deterministic || max_ms <= min_ms) {
        return min_ms;
    }
    return min_ms + sim_rng_below(sim, max_ms - min_ms + 1);
}
