/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_MISTAKES_H
#define KMR_TESTS_SIM_MISTAKES_H

/*
 * The model of an operator who damages images and answers Kemari's questions.
 */

struct sim;

/* Makes one random mistake, usually on node `n`. */
void sim_mistakes_make(struct sim *sim, unsigned n);

/*
 * Runs force-boot or discard where Kemari waits for it, and checks that the
 * question was necessary (invariant 17). The cluster must have settled.
 */
void sim_mistakes_resolve(struct sim *sim);

#endif
