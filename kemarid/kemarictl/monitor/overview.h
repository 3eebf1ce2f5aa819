/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_OVERVIEW_H
#define KMR_KEMARICTL_MONITOR_OVERVIEW_H

/* `kemarictl overview`: the whole cluster in one document, for a dashboard. */

#include <jansson.h>

/*
 * Returns a new overview (docs/interfaces.md). A failure is reported in its
 * member `problem`. This needs root, and can block for several seconds.
 */
json_t *kmr_ctl_overview_collect(void);

#endif
