/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_DAEMON_H
#define KMR_TESTS_SIM_DAEMON_H

/*
 * The model of kemarid/daemon: effects, the state file, timers and restarts.
 *
 * The results of a simulation are only valid while this model behaves like the
 * real daemon. Change both together.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/consensus.h"
#include "core/event.h"
#include "core/ownership_record.h"
#include "core/pair.h"
#include "core/process.h"

struct sim;

/* The content of a VM's state file. */
struct sim_state_file {
    struct kmr_record record, value;
    char id[KMR_UUID_MAX];
    uint64_t writes, boot;
    bool lost;
    struct kmr_ballot promised, accepted;
    enum kmr_want want;
    char instance[KMR_UUID_MAX], down_id[KMR_UUID_MAX];
    char last_peer[KMR_NODE_MAX];
    uint64_t seen_instance, seen_epoch;
    bool pid; /* The process of `instance` is known. */
    bool nonpromotable;
    char abandoned[KMR_ABANDONED_MAX][KMR_UUID_MAX];
};

/*
 * Fills in the event's time and UUID, runs the pair's state machine, carries
 * out the effects and checks the invariants.
 */
void sim_daemon_step(struct sim *sim, unsigned n, struct kmr_event *event);

/* Runs a step for an event whose payload is zero. */
void sim_daemon_event(struct sim *sim, unsigned n, enum kmr_event_type type);

/* Runs a step for the pair's timer. The run fails if the timer spins. */
void sim_daemon_tick(struct sim *sim, unsigned n);

/* Completes the write of the state file, which fails if the disk is full. */
void sim_daemon_write_done(struct sim *sim, unsigned n);

/* Applies the resource parameters `disks` and `origin` to the pair. */
void sim_daemon_set_disks(struct sim *sim, unsigned n);

/* Starts kemarid, unless it runs or the node is off. */
void sim_daemon_start(struct sim *sim, unsigned n);

/* Terminates kemarid at once. Its QEMU keeps running. */
void sim_daemon_kill(struct sim *sim, unsigned n);

/* Begins a graceful shutdown, in which kemarid has 2 s to give up its vote. */
void sim_daemon_begin_shutdown(struct sim *sim, unsigned n);

/* Completes a graceful shutdown, and schedules a restart. */
void sim_daemon_finish_shutdown(struct sim *sim, unsigned n);

#endif
