/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_SPARE_H
#define KMR_CORE_SPARE_H

/*
 * The part of a VM's state machine (pair.h) on the node with the spare
 * (spare_state.h). standby.c starts that QEMU, and takes it back after a JOIN
 * message. owner_spare.h has the other side.
 */

#include "core/step.h"

/* Handles JOIN: turns the spare into a standby that awaits its stream. */
void kmr_spare_on_join(struct kmr_step *step);

/* Handles DISMISS, which never kills a standby that has a checkpoint. */
void kmr_spare_on_dismiss(struct kmr_step *step);

/* Keeps the spare listening for the present owner, or kills a useless one. */
void kmr_spare_reconcile(struct kmr_step *step);

#endif
