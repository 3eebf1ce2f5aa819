/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_RELEASE_H
#define KMR_KEMARICTL_ADOPT_RELEASE_H

/* The steps of `kemarictl release` that `adopt` shares. They follow error.h. */

#include "kemarictl/run/operation.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/transfer.h"

/*
 * Begins the phase `check`. It reads this node's transfer and domain, and sets
 * `op->resuming` to whether there is such a transfer.
 */
kmr_err kmr_ctl_release_open(struct kmr_ctl_operation *op,
                             struct kmr_ctl_transfer *transfer,
                             struct kmr_ctl_local_domain *ret_domain);

/*
 * Declares the rest of an interrupted transfer. Its guest may be paused, and so
 * must neither wait for the guard nor be refused by it.
 */
void kmr_ctl_release_plan_rest(struct kmr_ctl_plan *plan,
                               const struct kmr_ctl_vm *vm);

/*
 * Refuses a VM that has a second site, which would not learn of the transfer.
 */
kmr_err kmr_ctl_release_check_site(const struct kmr_ctl_vm *vm);

#endif
