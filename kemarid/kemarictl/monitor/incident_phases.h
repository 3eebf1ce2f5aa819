/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_INCIDENT_PHASES_H
#define KMR_KEMARICTL_MONITOR_INCIDENT_PHASES_H

/* The part of incident.h that follows the phases of the VMs. */

#include <glib.h>

#include "kemarictl/monitor/incident_json.h"

/* What the events so far have shown. The keys are names. */
struct kmr_incident_log {
    GPtrArray *incidents;
    GHashTable *guests;     /* the private state of each VM */
    GHashTable *lost_hosts; /* a set */
    GHashTable *no_quorum;  /* the open incident of each node without quorum */
};

/* Appends an incident that begins with `e`, and returns it. */
struct kmr_incident *kmr_ctl_incident_add(struct kmr_incident_log *log,
                                          enum kmr_incident_kind kind,
                                          const struct kmr_history_event *e);

/* Starts, advances or closes the incident of the VM whose phase `e` changes. */
void kmr_ctl_incident_follow_phase(struct kmr_incident_log *log,
                                   const struct kmr_history_event *e);

#endif
