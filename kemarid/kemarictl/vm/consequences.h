/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CONSEQUENCES_H
#define KMR_KEMARICTL_VM_CONSEQUENCES_H

/*
 * Tells what Pacemaker's constraints make of a planned change (scheduler.h).
 * The functions block, change nothing, and follow error.h.
 */

#include <jansson.h>

#include "kemarictl/util/error.h"

/*
 * These return -EBUSY if Pacemaker would stop a guest afterwards, or leave it
 * unpromoted. The message has a line for each guest, with the constraint and
 * the next command.
 *
 * A handover may be the way out of a broken node. So it is not refused because
 * Pacemaker cannot be asked; the agent still keeps each guest running.
 */
kmr_err kmr_ctl_consequences_check_handover(const char *vm);
kmr_err kmr_ctl_consequences_check_drain(const char *node);

/* Returns -EBUSY if a stop of the primitive `id` would stop other resources. */
kmr_err kmr_ctl_consequences_check_stop(const char *id);

/*
 * Returns why Pacemaker does not boot the enabled primitive `id`, to g_free(),
 * or NULL if it is about to, or if that is unknown.
 */
char *kmr_ctl_consequences_explain_no_boot(const char *id);

/*
 * Finds the VMs whose guests are colocated with something, and appends their
 * names to the array `vms`. Appends to `moves` an object with "vm", "role",
 * "from" and "to" for each of their standbys that belongs on another node.
 */
kmr_err kmr_ctl_consequences_place_standbys(json_t *vms, json_t *moves);

#endif
