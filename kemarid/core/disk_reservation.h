/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_DISK_RESERVATION_H
#define KMR_CORE_DISK_RESERVATION_H

/*
 * Storage fencing during a takeover; see docs/design/ownership.md.
 *
 * owner_reconcile.c calls this when the cluster has made the local standby the
 * VM's owner (the phase CLAIMED). Before the guest resumes, the shared disks
 * are reserved for this node, which locks out the QEMU that ran it before.
 */

#include "core/step.h"

/*
 * Requests the reservation for a new owner, by preemption if an earlier owner
 * may still write. Returns true once it is held and the guest may resume.
 */
bool kmr_reservation_acquire(struct kmr_step *step, bool earlier_may_write);

/* Handles the result of RESERVE or PREEMPT. A failure is retried forever. */
void kmr_reservation_on_done(struct kmr_step *step);

#endif
