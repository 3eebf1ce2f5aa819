/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_HEALTH_H
#define KMR_KEMARICTL_MONITOR_HEALTH_H

/* `kemarictl health`: the hardware health of the cluster's nodes. */

#include "kemarictl/util/command.h"

/*
 * Runs the command, and returns its exit status. kemarid reports problems of
 * its own, such as an unreachable libvirtd, on stderr and with status 1.
 */
int kmr_ctl_health_run(const struct kmr_ctl_args *args);

#endif
