/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_BACKING_CHAIN_H
#define KMR_KEMARICTL_ADOPT_BACKING_CHAIN_H

/*
 * libvirt's definition of a linked clone names only its overlay, whose header
 * names the base. QEMU can write that header (domfile_guard.h), and `adopt`
 * copies each base to all hosts. So a chain from the headers enters the
 * definition only with the consent of a person, who has seen it.
 */

#include <glib.h>

#include "kemarictl/disk/domain.h"
#include "kemarictl/guard/plan.h"
#include "kemarictl/util/error.h"

#define KMR_CTL_BACKING_CHAIN_ALLOW "--allow-backing-chain"

/*
 * Adds the backing images that only the headers name to the disks of `domain`.
 * Appends a line to `report` for each one, and for each that cannot be added.
 */
kmr_err kmr_ctl_backing_chain_complete(struct kmr_ctl_domain *domain,
                                       GString *report);

/* Makes the plan to adopt `vm` ask for the consent to a printed report. */
void kmr_ctl_backing_chain_plan(struct kmr_ctl_plan *plan, const char *vm);

#endif
