/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_SUSPENSION_H
#define KMR_CORE_SUSPENSION_H

/*
 * Suspends a VM's protection for a while, as `kemarictl unprotect` asks. The
 * owner, the node that runs the guest, drops its standby as after a failure,
 * and invites none until the suspension ends. So no ownership rule changes.
 */

#include "core/step.h"

#define KMR_SUSPENSION_MAX_S (24u * 3600)

/* Begins, extends or ends a suspension for KMR_EVENT_SUSPEND. */
void kmr_suspension_on_request(struct kmr_step *step);

/*
 * Ends a suspension that has expired, or whose guest has to leave the node.
 * Otherwise gives up the standby. Call it in each step on the owner.
 */
void kmr_suspension_reconcile(struct kmr_step *step);

/* Returns the seconds that are left, rounded up, or 0 without a suspension. */
uint32_t kmr_suspension_left_s(const struct kmr_pair *pair, uint64_t now_ms);

#endif
