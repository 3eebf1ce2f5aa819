/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_BOND_H
#define KMR_KEMARICTL_DOCTOR_BOND_H

#include "kemarictl/doctor/survey.h"

/*
 * Finds the Linux bonds below this node's addresses, also through bridges and
 * VLANs, and sets the survey's members about them. `links` has the addresses in
 * Corosync, and `streams` those for replication, both for kmr_links_split().
 */
void kmr_ctl_bond_inspect(const char *links, const char *streams,
                          struct kmr_info_survey *survey);

#endif
