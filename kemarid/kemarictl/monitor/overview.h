/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_OVERVIEW_H
#define KMR_KEMARICTL_MONITOR_OVERVIEW_H

/* `kemarictl overview`: the whole cluster in one document, for a dashboard. */

#include <jansson.h>

#include "kemarictl/vm/cluster.h"

/*
 * Loads `cluster`, and returns a new overview of it (docs/interfaces.md). A
 * failure is reported in its member `problem`. This needs root, and can block
 * for several seconds.
 */
json_t *kmr_ctl_overview_collect(struct kmr_ctl_cluster *cluster);

#endif
