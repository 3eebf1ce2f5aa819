/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_PENDING_CHANGES_H
#define KMR_KEMARICTL_ADOPT_PENDING_CHANGES_H

#include "kemarictl/guard/plan.h"
#include "kemarictl/util/error.h"

#define KMR_CTL_PENDING_CHANGES_DROP "--drop-pending"

/*
 * A live adoption takes the domain as it runs. This adds to `plan` what libvirt
 * would have changed at the VM's next boot. If it `asks`, the user has to give
 * that up.
 */
kmr_err kmr_ctl_pending_changes_plan(struct kmr_ctl_plan *plan, const char *vm,
                                     bool asks);

#endif
