/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_PENDING_CHANGES_H
#define KMR_KEMARICTL_ADOPT_PENDING_CHANGES_H

#include "kemarictl/run/operation.h"
#include "kemarictl/util/error.h"

#define KMR_CTL_PENDING_CHANGES_DROP "--drop-pending"

/*
 * A live adoption takes the domain as it runs. This prints what libvirt would
 * have changed at the VM's next boot, and fails unless the user gives that up.
 * It blocks, and follows error.h.
 */
kmr_err kmr_ctl_pending_changes_check(const struct kmr_ctl_operation *op);

#endif
