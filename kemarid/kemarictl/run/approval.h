/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_RUN_APPROVAL_H
#define KMR_KEMARICTL_RUN_APPROVAL_H

/*
 * Takes the plan of an operation through the guard, and keeps the effects that
 * the user has accepted. Only the runner and its gate (gate.h) use this.
 */

#include "kemarictl/run/operation.h"

/* Returns an approval without any effect, for `op->approval`. */
struct kmr_ctl_approval *kmr_ctl_approval_new(void);

/* Releases the locks, too. */
void kmr_ctl_approval_free(struct kmr_ctl_approval *approval);

/*
 * Locks the VMs that `plan` changes, judges it, prints its preview, and gets
 * the consents (consent.h). `plan` is that of `op`, or an addition to it.
 */
kmr_err kmr_ctl_approval_get(struct kmr_ctl_operation *op,
                             const struct kmr_ctl_plan *plan);

/* Returns a copy of what was approved, which no command can add to. */
const struct kmr_ctl_plan *kmr_ctl_approval_plan(
    const struct kmr_ctl_operation *op);

/* Returns the first line of the preview that states the plan, or NULL. */
const char *kmr_ctl_approval_headline(const struct kmr_ctl_operation *op);

/*
 * Judges approved effects again, on the cluster as it is now. This also fails
 * if they need a consent to something that the preview has not said.
 */
kmr_err kmr_ctl_approval_review(struct kmr_ctl_operation *op,
                                const struct kmr_ctl_plan *plan);

/*
 * If an approved definition has yet to be stored, this keeps all other commands
 * from storing one until then, and checks that it is still unique. It does
 * nothing while `op->defines_late`.
 */
kmr_err kmr_ctl_approval_lock_definitions(struct kmr_ctl_operation *op);

/* Ends that if each definition is stored. Call this after a commit. */
void kmr_ctl_approval_unlock_definitions(struct kmr_ctl_operation *op);

#endif
