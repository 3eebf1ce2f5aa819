/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_NEEDS_FENCING_H
#define KMR_KEMARICTL_DOCTOR_NEEDS_FENCING_H

/* The checks of the fence devices and of SBD; see precondition_table.c. */

#include "kemarictl/doctor/facts.h"

kmr_ctl_facts_check kmr_ctl_needs_fencing_enabled;
kmr_ctl_facts_check kmr_ctl_needs_fencing_device;
kmr_ctl_facts_check kmr_ctl_needs_fencing_working_device;
kmr_ctl_facts_check kmr_ctl_needs_fencing_started_device;
kmr_ctl_facts_check kmr_ctl_needs_fencing_lost_nodes;
kmr_ctl_facts_check kmr_ctl_needs_fencing_power;
kmr_ctl_facts_check kmr_ctl_needs_fencing_sbd_config;
kmr_ctl_facts_check kmr_ctl_needs_fencing_sbd_majority;
kmr_ctl_facts_check kmr_ctl_needs_fencing_sbd_qdevice;
kmr_ctl_facts_check kmr_ctl_needs_fencing_sbd_timeout;
kmr_ctl_facts_check kmr_ctl_needs_fencing_sbd_patience;
kmr_ctl_facts_check kmr_ctl_needs_fencing_sbd_fifth_node;

/*
 * Returns the seconds after which Pacemaker takes this node for reset by its
 * watchdog, or 0 if it does not.
 */
long kmr_ctl_needs_fencing_watchdog_s(const struct kmr_ctl_facts *facts);

#endif
