/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PAIR_RECONCILE_H
#define KMR_CORE_PAIR_RECONCILE_H

/* Decides what a VM's state requires after an event has been applied. */

#include "core/step.h"

/* Starts the work that is due. Call it again if the phase has changed. */
void kmr_pair_reconcile(struct kmr_step *step);

#endif
