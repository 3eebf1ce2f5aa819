/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_NEEDS_WAIT_H
#define KMR_KEMARICTL_DOCTOR_NEEDS_WAIT_H

/*
 * The checks of what kemarid waits for (core/wait_kind.h). Their rows are in
 * condition_table.c, and get kemarid's reason as {value}.
 */

#include "kemarictl/doctor/facts.h"

kmr_ctl_facts_vm_check kmr_ctl_needs_wait_node;
kmr_ctl_facts_vm_check kmr_ctl_needs_wait_votes;
kmr_ctl_facts_vm_check kmr_ctl_needs_wait_choice;
kmr_ctl_facts_vm_check kmr_ctl_needs_wait_data;
kmr_ctl_facts_vm_check kmr_ctl_needs_wait_disk_mode;
kmr_ctl_facts_vm_check kmr_ctl_needs_wait_last_standby;

#endif
