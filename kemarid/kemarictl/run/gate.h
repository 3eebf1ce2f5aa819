/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_RUN_GATE_H
#define KMR_KEMARICTL_RUN_GATE_H

/*
 * Keeps the gate of util/effect.h for the running operation. Only the runner
 * uses this.
 */

#include "kemarictl/run/operation.h"

/* Lets the approved steps of `op` pass. */
void kmr_ctl_gate_open(struct kmr_ctl_operation *op);

/* Also lets the way back pass, which is any step that loses no data. */
void kmr_ctl_gate_allow_undo(void);

/* Refuses each step again. A success first lifts the ban of a deletion. */
void kmr_ctl_gate_close(bool success);

#endif
