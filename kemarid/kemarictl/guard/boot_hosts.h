/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_BOOT_HOSTS_H
#define KMR_KEMARICTL_GUARD_BOOT_HOSTS_H

#include "kemarictl/guard/evidence.h"

/*
 * Finds out what keeps each host from a BOOT or a RESTART, whatever Pacemaker
 * decides. Only what is known counts, so a replica that kemarid has not
 * inspected yet is no obstacle.
 */
struct kmr_ctl_boot *kmr_ctl_boot_hosts_inspect(
    const struct kmr_ctl_evidence *evidence,
    const struct kmr_ctl_effect *effect);

/* Returns the list of the hosts without an obstacle. */
const char **kmr_ctl_boot_hosts_able(const struct kmr_ctl_boot *boot);

/* Returns the list of the nodes that have the current data of a stopped VM. */
const char **kmr_ctl_boot_hosts_with_data(const struct kmr_info_status *status,
                                          const struct kmr_info_pair *pair);

#endif
