/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_GROW_H
#define KMR_KEMARICTL_OPERATE_GROW_H

/* The undo of `kemarictl grow`, which `cancel` shares. */

#include "kemarictl/run/operation.h"
#include "kemarictl/util/error.h"

/*
 * Fails if the VM has an unfinished growth that can only go forward. Otherwise
 * `apply` frees the space that it has reserved. This follows error.h.
 */
kmr_err kmr_ctl_grow_cancel(struct kmr_ctl_operation *op, bool apply);

#endif
