/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_POSTCOPY_H
#define KMR_TESTS_SIM_POSTCOPY_H

/*
 * The model of the engine's post-copy migration. The device state travels like
 * a checkpoint (stream.h). The pages follow in batches, over a connection that
 * recovers by itself.
 */

#include <stdbool.h>

#include "core/migration.h"

struct sim;

/* Returns the status with which node `n` would begin a stream now. */
enum kmr_postcopy_status sim_postcopy_initial(const struct sim *sim,
                                              unsigned n);

/* Advances a source, at the time at which a primary takes a checkpoint. */
void sim_postcopy_run_source(struct sim *sim, int index);

/* Starts the transfer to a target that has loaded the device state. */
void sim_postcopy_on_loaded(struct sim *sim, int index);

/* Gives a target its next batch of pages, or pauses it. */
void sim_postcopy_transfer(struct sim *sim, int index);

/* Returns true if an instance lacks pages that no longer exist. */
bool sim_postcopy_is_starved(const struct sim *sim, int index);

/* Returns true if the guest of the latest owner needs an instance's pages. */
bool sim_postcopy_is_needed(const struct sim *sim, int index);

#endif
