/*
 * Output commit for devices that buffer their own output
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_OUTPUT_GATE_H
#define MIGRATION_OUTPUT_GATE_H

#include "qemu/queue.h"

/*
 * A protected VM may emit output only after the standby has acknowledged the
 * checkpoint that covers it.  A gate tells a device when that has happened.
 * The device must keep the pending output in its migration state.
 *
 * All functions are called with the BQL held.
 */
typedef struct OutputGate {
    void (*committed)(void *opaque);
    void *opaque;

    /* private */
    uint64_t epoch;
    bool waiting;
    bool passed;
    QTAILQ_ENTRY(OutputGate) next;
} OutputGate;

/*
 * Returns true if the device must hold its output, and call again after
 * @gate->committed().  Returns false if it may emit one piece of output.
 */
bool output_gate_wait(OutputGate *gate);

/*
 * Stop waiting, because the output was discarded or the device is being
 * removed.
 */
void output_gate_forget(OutputGate *gate);

/*
 * Close all gates, and call @held whenever output starts to wait.  NULL opens
 * the gates and releases all output.
 */
void output_gates_hold(void (*held)(void));

/* Assign all later output to @epoch. */
void output_gates_begin_epoch(uint64_t epoch);

/* Release the output of all epochs up to and including @epoch. */
void output_gates_release(uint64_t epoch);

#endif
