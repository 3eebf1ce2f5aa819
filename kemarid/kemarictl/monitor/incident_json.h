/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_INCIDENT_JSON_H
#define KMR_KEMARICTL_MONITOR_INCIDENT_JSON_H

/* Describes an incident that incident.c has found in the event log. */

#include <stdbool.h>

#include <jansson.h>

enum kmr_incident_kind {
    KMR_INCIDENT_BOOT,
    KMR_INCIDENT_SHUTDOWN,
    KMR_INCIDENT_FAILOVER, /* The primary failed. */
    KMR_INCIDENT_HANDOVER,
    KMR_INCIDENT_STANDBY_LOSS, /* Only the standby failed. */
    KMR_INCIDENT_STANDBY_STOP, /* The standby had to leave its node. */
    KMR_INCIDENT_SUSPENSION,   /* The standby was dropped on request. */
    KMR_INCIDENT_NEW_STANDBY,  /* It came outside another incident. */
    KMR_INCIDENT_NOTICE,       /* A disk or the network changed its state. */
    KMR_INCIDENT_HEALTH /* A node's health changed, or led to a decision. */
};

/*
 * Strings are borrowed from the JSON, and are NULL while unknown. Times are in
 * seconds since 1970, and are 0 until reached.
 */
struct kmr_incident {
    enum kmr_incident_kind kind;
    const char *vm, *node, *reason;
    const char *new_primary, *standby; /* the nodes afterwards */
    const char *outcome;               /* HEALTH: the color or the decision */
    const char *symptom;               /* FAILOVER: what the standby noticed */
    const char *takeover_failure; /* why the new primary has ended, or NULL */
    const char *failure;          /* why the boot or a new standby failed */
    double start_s;
    double running_s;   /* when the guest booted or resumed */
    double protected_s; /* when it had a standby again */
    bool closed;        /* whether the incident is complete */
};

/* Returns a new object with the time, the kind and a sentence. */
json_t *kmr_ctl_incident_json(const struct kmr_incident *incident);

#endif
