/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_TRACE_H
#define KMR_TESTS_SIM_TRACE_H

/*
 * The trace of a simulation, of which the last lines are kept.
 *
 * "i42" in a line is the instance whose UUID has the number 42.
 */

#include <stdbool.h>

struct kmr_effect;
struct sim;

/* Lines are recorded only if this is set, because formatting is slow. */
extern bool sim_trace_enabled;

/* Appends a line, with the virtual time. */
void sim_trace_log(struct sim *sim, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* If set, this also receives each line of sim_trace_pair(). */
extern void (*sim_trace_pair_hook)(const char *line);

/* Appends the line for a TRANSITION or LOG effect of node `n`. */
void sim_trace_pair(struct sim *sim, unsigned n,
                    const struct kmr_effect *effect);

/* Discards all lines. */
void sim_trace_clear(void);

/* Prints the lines to stdout. */
void sim_trace_print(void);

/* Prints the state of each node to stdout. */
void sim_trace_print_nodes(const struct sim *sim);

#endif
