/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_STATUS_DETAILS_H
#define KMR_KEMARICTL_MONITOR_STATUS_DETAILS_H

/* The output of `kemarictl status VM`, above the diagnosis. */

#include "kemarictl/vm/cluster.h"

/*
 * Prints the VM's state in one line, and then its QEMUs, disks and costs.
 * `pair` is kemarid's status of the VM, in which an absent text is "".
 */
void kmr_ctl_status_details_print(const struct kmr_ctl_cluster *cluster,
                                  const struct kmr_info_pair *pair);

#endif
