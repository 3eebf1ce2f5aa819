/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PROMOTE_H
#define KMR_CORE_PROMOTE_H

/*
 * Pacemaker's promote action, which must finish even if the guest runs on
 * another node.
 *
 * This is part of the VM's state machine (pair.h). If this node has the
 * standby, it asks the owner, which runs the guest, for a handover: a planned
 * swap of roles. pair_reconcile.c boots a guest that runs nowhere.
 */

#include "core/step.h"

/* Handles a PROMOTE event. */
void kmr_promote_begin(struct kmr_step *step);

/*
 * Requests a handover for a pending promote, or fails one that cannot succeed.
 */
void kmr_promote_reconcile(struct kmr_step *step);

#endif
