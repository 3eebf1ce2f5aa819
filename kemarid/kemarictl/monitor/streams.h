/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_STREAMS_H
#define KMR_KEMARICTL_MONITOR_STREAMS_H

/* `kemarictl streams`: the hold time and the traffic of all protected VMs. */

#include <jansson.h>

/* This task (nodes.h) returns the entries for the guests on `node`. */
json_t *kmr_ctl_streams_node(const char *node, const json_t *request);

#endif
