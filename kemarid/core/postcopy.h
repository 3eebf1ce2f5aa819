/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_POSTCOPY_H
#define KMR_CORE_POSTCOPY_H

/*
 * A post-copy migration has the phases and the claims of a handover. But the
 * target resumes the guest before it has all pages, so the guest then depends
 * on both QEMUs. This module adds what follows from that: R10 in
 * docs/design/ownership.md, which tests/model/postcopy.pml checks.
 */

#include "core/step.h"

/* Stores the post-copy status of an ENGINE event. */
void kmr_postcopy_on_engine(struct kmr_step *step);

/* Returns true if the local QEMU is superseded, but has the owner's pages. */
bool kmr_postcopy_is_serving(const struct kmr_pair *pair);

/* Returns true if that may hold for a QEMU that is still being adopted. */
bool kmr_postcopy_may_be_serving(const struct kmr_pair *pair);

/* Returns true if the local QEMU is a target that lacks pages. */
bool kmr_postcopy_lacks_pages(const struct kmr_pair *pair);

/*
 * Returns the state that a restarted kemarid needs while QEMU is silent. The
 * status is NONE or ACTIVE, and the source is set only if pages are missing.
 */
struct kmr_postcopy kmr_postcopy_persistent(const struct kmr_pair *pair);

/* Queries the engine, and notes whether a needed source is dead by now. */
void kmr_postcopy_query(struct kmr_step *step);

/* Returns true if a superseded owner's QEMU has to stay alive. */
bool kmr_postcopy_reconcile_source(struct kmr_step *step);

/* As the owner, drops a source that is not needed, or checks for lost pages. */
void kmr_postcopy_reconcile_target(struct kmr_step *step);

/* Handles DONE. Returns true if it has killed a QEMU whose pages are lost. */
bool kmr_postcopy_on_done(struct kmr_step *step);

#endif
