/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_STANDBY_H
#define KMR_CORE_STANDBY_H

/*
 * The standby's side of a pair, from the invitation to the takeover claim.
 *
 * Safety rule R2 is defined in docs/design/ownership.md.
 */

#include "core/step.h"

/* Handles INVITE: starts a QEMU, or sends the owner a refusal. */
void kmr_standby_on_invite(struct kmr_step *step);

/* Handles the result of the pending command. */
void kmr_standby_on_done(struct kmr_step *step);

/* Handles an ENGINE event. */
void kmr_standby_on_engine(struct kmr_step *step);

/* Claims a takeover when one is due, or kills a standby that is of no use. */
void kmr_standby_reconcile(struct kmr_step *step);

/* Enters CLAIMED. The decided record must name this instance as owner (R2). */
void kmr_standby_become_owner(struct kmr_step *step);

/* Sends `reason` to the owner, and kills the local QEMU. */
void kmr_standby_abort(struct kmr_step *step, const char *reason);

#endif
