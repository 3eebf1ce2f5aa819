/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_STALL_H
#define KMR_TESTS_SIM_STALL_H

/*
 * Storage that hangs, main loops that block, and the model of
 * daemon/side_watch.c, which measures both. Probes work in every run, but
 * samples are taken only with `faults.stalls`.
 */

#include <stdint.h>

#include "core/effect.h"

struct sim;

/* A node's part. Times are 0 for none. */
struct sim_stall {
    uint64_t hung_ms;   /* since when its storage hangs */
    int blocked;        /* 1 + the instance that `unresponsive` blocks */
    uint64_t sample_ms; /* when kemarid takes a sample */
    uint32_t silent_ms; /* for which QEMU has not answered */
    uint32_t probe;     /* the tag of the pending probe, or 0 */
};

/* Makes the storage of node `n` hang, or work again. */
void sim_stall_storage(struct sim *sim, unsigned n, bool hangs);

/* Blocks the main loop of its QEMU, until `unresponsive` is cleared. */
void sim_stall_main_loop(struct sim *sim, unsigned n);

/* Returns true if the main loop of an instance is blocked. */
bool sim_stall_is_blocked(const struct sim *sim, int index);

/* Starts the samples of a kemarid, and forgets those of its predecessor. */
void sim_stall_start(struct sim *sim, unsigned n);

/* Performs a PROBE effect. */
void sim_stall_probe(struct sim *sim, unsigned n, uint32_t tag);

/* Takes the sample that is due, and completes a probe that passes. */
void sim_stall_sample(struct sim *sim, unsigned n);

/* Checks a step of node `n` against invariant 22. */
void sim_stall_check_step(struct sim *sim, unsigned n,
                          const struct kmr_effects *effects);

#endif
