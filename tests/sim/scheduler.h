/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_SCHEDULER_H
#define KMR_TESTS_SIM_SCHEDULER_H

/*
 * The discrete-event scheduler, which advances the virtual time.
 *
 * There is no central queue. Each component stores when its next task is due,
 * and a step runs the earliest of all.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/command.h"

struct sim;

enum sim_deferred_kind {
    SIM_DEFERRED_NONE,
    SIM_DEFERRED_FENCED,    /* The fencing of node `subject` is confirmed. */
    SIM_DEFERRED_FENCING,   /* It begins, or began earlier if `peer` is 1. */
    SIM_DEFERRED_REORDERED, /* Message `subject` arrives out of order. */
    SIM_DEFERRED_DATAGRAM,  /* Message `subject` arrives as a datagram. */
    SIM_DEFERRED_HEARTBEAT, /* Node `subject` is reachable if `peer` is 1. */
    SIM_DEFERRED_EXITED,    /* kemarid sees instance `subject` exit. */
    SIM_DEFERRED_HANGS,     /* It disconnects the killed instance `subject`. */
    SIM_DEFERRED_RESUME,    /* libvirtd resumes instance `subject`. */
    SIM_DEFERRED_COMMAND    /* A hung command reaches instance `subject`. */
};

/* A task that runs once on a node. */
struct sim_deferred {
    enum sim_deferred_kind kind;
    uint64_t at_ms;
    int subject;
    enum kmr_command command;
    uint64_t generation;
    int peer;
};

/* Schedules a copy of a task on node `n`. The run fails if there is no room. */
void sim_scheduler_defer(struct sim *sim, unsigned n,
                         const struct sim_deferred *entry);

/* Runs the next task. Returns false if none is scheduled. */
bool sim_scheduler_step(struct sim *sim);

/* Runs all tasks of the next `ms`. Returns false if the run has failed. */
bool sim_scheduler_run(struct sim *sim, uint64_t ms);

#endif
