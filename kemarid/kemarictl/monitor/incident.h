/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_INCIDENT_H
#define KMR_KEMARICTL_MONITOR_INCIDENT_H

/* Summarizes the history for `kemarictl events`. */

#include <stdint.h>

#include <glib.h>

#include "kemarictl/monitor/incident_json.h"

/*
 * Groups `events`, of struct kmr_history_event, into incidents such as a boot
 * or a takeover. Returns a new array of struct kmr_incident, with the oldest
 * first. These point into `events`.
 */
GPtrArray *kmr_ctl_incident_group(const GArray *events, uint64_t now_us);

#endif
