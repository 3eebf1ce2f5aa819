/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_EVENTS_H
#define KMR_KEMARICTL_MONITOR_EVENTS_H

/* `kemarictl events`: the recent history of the VMs. */

#include "kemarictl/util/command.h"

/* Runs the command, and returns its exit status. */
int kmr_ctl_events_run(const struct kmr_ctl_args *args);

#endif
