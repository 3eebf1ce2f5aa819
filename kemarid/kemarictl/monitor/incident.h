/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_INCIDENT_H
#define KMR_KEMARICTL_MONITOR_INCIDENT_H

/* Summarizes kemarid's event log for `kemarictl events`. */

#include <jansson.h>

/*
 * Groups `transitions`, the reply to `events`, into incidents such as a boot or
 * a takeover. Returns a new array, with the oldest first.
 */
json_t *kmr_ctl_incident_list(const json_t *transitions);

/* Prints one line for each of those incidents. */
void kmr_ctl_incident_print_all(const json_t *transitions);

#endif
