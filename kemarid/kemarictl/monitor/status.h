/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_STATUS_H
#define KMR_KEMARICTL_MONITOR_STATUS_H

/* `kemarictl status` and `watch`: the state of the VMs. */

#include "kemarictl/util/command.h"

/*
 * Runs `status`. Returns an enum kmr_ctl_verdict (pair_status.h) for text
 * output. For JSON and XML, returns 0 whenever kemarid has reported the status.
 */
int kmr_ctl_status_run(const struct kmr_ctl_args *args);

/* Runs `watch`. Returns an exit status only after an error. */
int kmr_ctl_status_watch(const struct kmr_ctl_args *args);

#endif
