/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_NEEDS_BOOT_H
#define KMR_KEMARICTL_DOCTOR_NEEDS_BOOT_H

/* The checks of what keeps a VM down. Their rows are in condition_table.c. */

#include "kemarictl/doctor/facts.h"

kmr_ctl_facts_vm_check kmr_ctl_needs_boot_finished;
kmr_ctl_facts_vm_check kmr_ctl_needs_boot_idle;
kmr_ctl_facts_vm_check kmr_ctl_needs_boot_no_unmanaged_domain;
kmr_ctl_facts_vm_check kmr_ctl_needs_boot_managed;
kmr_ctl_facts_vm_check kmr_ctl_needs_boot_no_pending_edit;
kmr_ctl_facts_vm_check kmr_ctl_needs_boot_images;
kmr_ctl_facts_vm_check kmr_ctl_needs_boot_intact_replica;
kmr_ctl_facts_vm_check kmr_ctl_needs_boot_no_failure;
kmr_ctl_facts_check kmr_ctl_needs_boot_no_constraint;

#endif
