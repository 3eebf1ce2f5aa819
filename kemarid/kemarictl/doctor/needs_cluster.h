/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_NEEDS_CLUSTER_H
#define KMR_KEMARICTL_DOCTOR_NEEDS_CLUSTER_H

/* The checks of the properties and of the quorum; see precondition_table.c. */

#include "kemarictl/doctor/facts.h"
#include "kemarictl/util/error.h"

kmr_ctl_facts_check kmr_ctl_needs_cluster_unfenced;
kmr_ctl_facts_check kmr_ctl_needs_cluster_membership;
kmr_ctl_facts_check kmr_ctl_needs_cluster_quorum;
kmr_ctl_facts_check kmr_ctl_needs_cluster_pacemaker;
kmr_ctl_facts_check kmr_ctl_needs_cluster_policy_set;
kmr_ctl_facts_check kmr_ctl_needs_cluster_policy;
kmr_ctl_facts_check kmr_ctl_needs_cluster_managed;
kmr_ctl_facts_check kmr_ctl_needs_cluster_running;
kmr_ctl_facts_check kmr_ctl_needs_cluster_monitored;
kmr_ctl_facts_check kmr_ctl_needs_cluster_one_promoted;
kmr_ctl_facts_check kmr_ctl_needs_cluster_third_vote;
kmr_ctl_facts_check kmr_ctl_needs_cluster_qdevice;
kmr_ctl_facts_check kmr_ctl_needs_cluster_voter_ban;

/* Sets no-quorum-policy=freeze. This follows error.h. */
kmr_err kmr_ctl_needs_cluster_set_policy(void);

#endif
