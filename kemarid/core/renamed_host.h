/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_RENAMED_HOST_H
#define KMR_CORE_RENAMED_HOST_H

/*
 * The ownership record lists nodes by name, but the votes and the replica stay
 * with a host that gets another name. The ID of its state file identifies it.
 * See docs/design/ownership.md.
 */

struct kmr_step;

/* Gives each renamed host its new name in this node's record, in every step. */
void kmr_renamed_host_reconcile(struct kmr_step *step);

#endif
