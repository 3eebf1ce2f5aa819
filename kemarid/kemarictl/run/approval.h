/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_RUN_APPROVAL_H
#define KMR_KEMARICTL_RUN_APPROVAL_H

/*
 * Takes the plan of an operation through the guard, and then keeps the gate of
 * util/effect.h for it. Only the runner uses this.
 */

#include "kemarictl/run/operation.h"

/*
 * Locks all that `plan` touches, judges it, prints its preview, and gets the
 * consents (consent.h). `plan` is that of `op`, or an addition to it.
 */
kmr_err kmr_ctl_approval_get(struct kmr_ctl_operation *op,
                             const struct kmr_ctl_plan *plan);

/* Returns the first line of the preview that states the plan, or NULL. */
const char *kmr_ctl_approval_headline(const struct kmr_ctl_operation *op);

/* Lets the approved steps pass. */
void kmr_ctl_approval_open_gate(struct kmr_ctl_operation *op);

/* Also lets the way back pass, which is any step that loses no data. */
void kmr_ctl_approval_allow_undo(struct kmr_ctl_operation *op);

/* Closes the gate, and releases the locks. A success lifts a ban, too. */
void kmr_ctl_approval_end(struct kmr_ctl_operation *op, bool success);

#endif
