/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PROMOTE_H
#define KMR_CORE_PROMOTE_H

/*
 * Pacemaker's promote action, which must finish even if the guest runs on
 * another node.
 */

#include "core/step.h"

/* Handles a PROMOTE event. */
void kmr_promote_begin(struct kmr_step *step);

/*
 * Requests a handover for a pending promote, or fails one that cannot succeed.
 */
void kmr_promote_reconcile(struct kmr_step *step);

#endif
