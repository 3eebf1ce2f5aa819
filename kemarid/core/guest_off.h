/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_GUEST_OFF_H
#define KMR_CORE_GUEST_OFF_H

/*
 * A guest that goes off without a demote or a stop: by its own power-off, or by
 * an administrator's force. That is no failure. So the promoted node keeps its
 * role and its score while the daemon finds out what follows: the guest boots
 * again here, or Pacemaker stops the disabled resource.
 *
 * This lasts KMR_OFF_MS after each verdict. Without one, the monitor fails, and
 * Pacemaker recovers the VM as it does after a crash.
 */

#include "core/pair.h"

/* Returns true if Pacemaker is to see this node as if the guest still ran. */
bool kmr_guest_off_keeps_role(const struct kmr_pair *pair);

/* Returns true if the daemon should send an OFF_VERDICT event. */
bool kmr_guest_off_needs_verdict(const struct kmr_pair *pair);

/* ---- Internal to the pair's state machine ---- */

struct kmr_step;

/* Handles POWEROFF, DESTROY, RELEASED and OFF_VERDICT. */
void kmr_guest_off_on_event(struct kmr_step *step);

/* Gives the role up when it is no longer needed, or no longer justified. */
void kmr_guest_off_reconcile(struct kmr_step *step);

#endif
