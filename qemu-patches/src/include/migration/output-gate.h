/*
 * Output commit for devices that can keep their output by themselves
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_OUTPUT_GATE_H
#define MIGRATION_OUTPUT_GATE_H

#include "qemu/queue.h"

/*
 * What a device of a protected VM is about to show may have to wait until the
 * checkpoint that covers it is known to be safe elsewhere.  For devices whose
 * state has what they have not shown yet.  All under the BQL.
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
 * True: keep it, and ask again after committed() was called.  One yes is for
 * one piece of output.
 */
bool output_gate_wait(OutputGate *gate);

/* Forget what was kept: it was discarded, or the device goes away. */
void output_gate_forget(OutputGate *gate);

/*
 * For who takes the checkpoints, as in system/block-backend.h: @held is called
 * whenever output begins to wait; NULL lets all of it go.
 */
void output_gates_hold(void (*held)(void));
void output_gates_begin_epoch(uint64_t epoch);
void output_gates_release(uint64_t epoch);

#endif
