/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_RNG_H
#define KMR_TESTS_SIM_RNG_H

/*
 * The simulator's seeded random numbers.
 *
 * Each additional draw changes what all later draws return, and so what the
 * seeds in the file `seeds` test.
 */

#include <stdbool.h>
#include <stdint.h>

struct sim;

/* Returns a number from 0 to `below` - 1. */
uint32_t sim_rng_below(struct sim *sim, uint32_t below);

/* Returns true with the given probability, but never if `deterministic`. */
bool sim_rng_chance(struct sim *sim, uint32_t percent);

/* Returns a delay within the bounds, or `min_ms` if `deterministic`. */
uint64_t sim_rng_delay(struct sim *sim, uint32_t min_ms, uint32_t max_ms);

#endif
