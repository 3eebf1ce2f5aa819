/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_OWNER_RECONCILE_H
#define KMR_CORE_OWNER_RECONCILE_H

/*
 * Decides the next action of the node that runs the guest.
 *
 * pair_reconcile.c calls this after each event of the VM's state machine. The
 * "record" (ownership_record.h) is the cluster's agreement on the owner, the
 * one QEMU that may run the guest.
 *
 * Safety rule R1 is defined in docs/design/ownership.md.
 */

#include "core/step.h"

/*
 * Starts whatever the owner's phase requires, or kills the local QEMU if the
 * record no longer names it as the owner (R1).
 */
void kmr_owner_reconcile(struct kmr_step *step);

#endif
