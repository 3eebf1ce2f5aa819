/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_STANDBY_H
#define KMR_CORE_STANDBY_H

/*
 * The part of a VM's state machine (pair.h) on the node with the standby: the
 * QEMU that receives checkpoints from the owner, which runs the guest. ENGINE
 * events report the state of the checkpointing code in that QEMU.
 *
 * To take over, the standby makes a "claim": it proposes an ownership record
 * (ownership_record.h) that names it as the owner. It may resume the guest only
 * after the nodes have voted for that record (R2 in docs/design/ownership.md).
 */

#include "core/step.h"

/* Handles INVITE: starts a QEMU, or sends the owner a refusal. */
void kmr_standby_on_invite(struct kmr_step *step);

/* Handles the result of the pending command. */
void kmr_standby_on_done(struct kmr_step *step);

/* Tells the owner that the standby listens for its stream. */
void kmr_standby_send_ready(struct kmr_step *step);

/* Handles an ENGINE event. */
void kmr_standby_on_engine(struct kmr_step *step);

/* Claims a takeover when one is due, or kills a standby that is of no use. */
void kmr_standby_reconcile(struct kmr_step *step);

/* Enters CLAIMED. The decided record must name this instance as owner (R2). */
void kmr_standby_become_owner(struct kmr_step *step);

/* Sends `reason` to the owner, and kills the local QEMU. */
void kmr_standby_abort(struct kmr_step *step, const char *reason);

#endif
