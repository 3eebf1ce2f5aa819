/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_OWNER_SPARE_H
#define KMR_CORE_OWNER_SPARE_H

/*
 * The owner's care of its spare (spare_state.h): it invites one while the VM's
 * setting or a move (move.h) asks for that, feeds it, and replaces it if it
 * fails. None of this touches the standby.
 */

#include "core/step.h"

/* Notes what any event says about the spare. A standby follows its owner. */
void kmr_owner_spare_on_event(struct kmr_step *step);

/* Does what the owner's spare needs. This may end a synchronization to it. */
void kmr_owner_spare_reconcile(struct kmr_step *step);

/* Returns the local node's report, without the address. */
struct kmr_spare_status kmr_owner_spare_status(const struct kmr_pair *pair);

#endif
