/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_GUEST_SHUTDOWN_H
#define KMR_CORE_GUEST_SHUTDOWN_H

/*
 * The graceful shutdown of a guest, through its ACPI power button.
 *
 * The VM's state machine (pair.h) uses it when a stop or a demote of the owner,
 * the node that runs the guest, has a reason to end the guest (guest_end.h).
 * `step` holds the VM's state and the event that is being handled.
 */

#include "core/step.h"

/* Requests a shutdown, or hastens it, within the current event's timeout. */
void kmr_guest_shutdown_begin(struct kmr_step *step, enum kmr_end end);

/* Advances a shutdown. Returns true if the owner must do nothing else now. */
bool kmr_guest_shutdown_reconcile(struct kmr_step *step);

#endif
