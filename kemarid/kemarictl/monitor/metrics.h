/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_METRICS_H
#define KMR_KEMARICTL_MONITOR_METRICS_H

/* `kemarictl metrics`: the state of the cluster for Prometheus. */

#include "kemarictl/util/command.h"

/*
 * Runs the command. Always returns 0, because an unreachable kemarid is
 * reported as the sample "kemari_up 0".
 */
int kmr_ctl_metrics_run(const struct kmr_ctl_args *args);

#endif
