/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_NEEDS_STANDBY_H
#define KMR_KEMARICTL_DOCTOR_NEEDS_STANDBY_H

/* The checks of which hosts can take a QEMU; see precondition_table.c. */

#include "kemarictl/doctor/facts.h"

kmr_ctl_facts_check kmr_ctl_needs_standby_online;
kmr_ctl_facts_check kmr_ctl_needs_standby_joined;
kmr_ctl_facts_check kmr_ctl_needs_standby_in_service;
kmr_ctl_facts_check kmr_ctl_needs_standby_port;
kmr_ctl_facts_check kmr_ctl_needs_standby_instance;
kmr_ctl_facts_check kmr_ctl_needs_standby_replica;
kmr_ctl_facts_check kmr_ctl_needs_standby_read_only;
kmr_ctl_facts_check kmr_ctl_needs_standby_memory;

/* Reports other users of a host's memory that keep a VM from its standby. */
kmr_ctl_facts_vm_check kmr_ctl_needs_standby_memory_not_taken;

/* Reports a clone that has fewer instances than its VM needs. */
kmr_ctl_facts_check kmr_ctl_needs_standby_clone_max;

/* Reports a guest that a colocation keeps from being promoted. */
kmr_ctl_facts_check kmr_ctl_needs_standby_colocation;

/* These two sum up the earlier rows that exclude a host. */
kmr_ctl_facts_check kmr_ctl_needs_standby_first;
kmr_ctl_facts_check kmr_ctl_needs_standby_next;

/* These do so for a VM that is down, and for one without a standby. */
kmr_ctl_facts_vm_check kmr_ctl_needs_standby_boot_host;
kmr_ctl_facts_vm_check kmr_ctl_needs_standby_host;

#endif
