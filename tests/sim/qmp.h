/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_QMP_H
#define KMR_TESTS_SIM_QMP_H

/* The model of QMP events and queries, by which kemarid learns QEMU's state. */

#include <stdbool.h>
#include <stdint.h>

#include "core/engine.h"
#include "core/migration.h"

struct sim;

/* A QMP event, or the reply to a query. */
struct sim_qmp_report {
    uint64_t at_ms;
    int inst, peer;
    enum kmr_engine state;
    enum kmr_engine_role role;
    enum kmr_postcopy_status postcopy;
    uint64_t generation, checkpoint;
    bool poweroff;
    bool in_sync; /* KEMARI_DISKS_IN_SYNC came before the power-off. */
    bool overloaded;
    bool held;              /* Output waits for an acknowledgment. */
    bool silent;            /* The stream's other end is unreachable. */
    bool run_state_changed; /* This event only triggers a query. */
};

/* Queues an event of an instance. During faults, it may be late or lost. */
void sim_qmp_emit(struct sim *sim, int index, enum kmr_engine state,
                  bool poweroff);

/* Queues an event about the guest's run state, if the run has guest faults. */
void sim_qmp_emit_run_state(struct sim *sim, unsigned n);

/* Delivers the first queued event of node `n`. */
void sim_qmp_deliver(struct sim *sim, unsigned n);

/* Reports the current state of an instance's engine to node `n`. */
void sim_qmp_query(struct sim *sim, unsigned n, int index);

/* Runs kemarid's periodic queries. The node must have a QEMU. */
void sim_qmp_poll(struct sim *sim, unsigned n);

#endif
