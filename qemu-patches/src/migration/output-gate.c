/*
 * Output commit for devices that buffer their own output
 *
 * Such a device waits at its gate until the standby has acknowledged the
 * checkpoint that ends the epoch, the interval in which the output arose.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/output-gate.h"
#include "qemu/main-loop.h"

/* The BQL protects these variables. */
static QTAILQ_HEAD(, OutputGate) waiting = QTAILQ_HEAD_INITIALIZER(waiting);
static void (*held_cb)(void);   /* NULL unless output is being held */
static uint64_t current_epoch;

bool output_gate_wait(OutputGate *gate)
{
    g_assert(bql_locked());

    /* Output may leave if nothing is being held, or once after each release. */
    if (!held_cb || gate->passed) {
        gate->passed = false;
        return false;
    }
    if (!gate->waiting) {
        QTAILQ_INSERT_TAIL(&waiting, gate, next);
        gate->waiting = true;
    }
    /* A repeated call may be about newer output. */
    gate->epoch = current_epoch;
    held_cb();
    return true;
}

void output_gate_forget(OutputGate *gate)
{
    if (gate->waiting) {
        QTAILQ_REMOVE(&waiting, gate, next);
    }
    gate->waiting = false;
    gate->passed = false;
}

void output_gates_hold(void (*held)(void))
{
    held_cb = held;
    if (!held) {
        output_gates_release(UINT64_MAX);
    }
}

void output_gates_begin_epoch(uint64_t epoch)
{
    current_epoch = epoch;
}

void output_gates_release(uint64_t epoch)
{
    OutputGate *gate, *tmp;

    QTAILQ_FOREACH_SAFE(gate, &waiting, next, tmp) {
        if (gate->epoch <= epoch) {
            QTAILQ_REMOVE(&waiting, gate, next);
            gate->waiting = false;
            gate->passed = true;
            gate->committed(gate->opaque);
        }
    }
}
