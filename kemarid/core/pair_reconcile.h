/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PAIR_RECONCILE_H
#define KMR_CORE_PAIR_RECONCILE_H

/*
 * Decides what a VM's state requires after an event has been applied.
 *
 * kmr_pair_step() calls this as the second half of each step of the VM's state
 * machine (pair.h). It may, for example, boot the guest or begin a takeover.
 */

#include "core/step.h"

/* Starts the work that is due. Call it again if the phase has changed. */
void kmr_pair_reconcile(struct kmr_step *step);

#endif
