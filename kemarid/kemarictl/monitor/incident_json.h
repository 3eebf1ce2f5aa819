/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_INCIDENT_JSON_H
#define KMR_KEMARICTL_MONITOR_INCIDENT_JSON_H

/* Describes an incident that incident.c has found in the event log. */

#include <jansson.h>

#include "state/history_line.h"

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
    KMR_INCIDENT_HEALTH, /* A node's health changed, or led to a decision. */
    KMR_INCIDENT_ADOPTION,
    KMR_INCIDENT_OUTAGE, /* The guest was down, or held for long. */
    KMR_INCIDENT_HOST,
    KMR_INCIDENT_QUORUM,
    KMR_INCIDENT_COMMAND,
};

/*
 * Strings are borrowed from the events, and are NULL while unknown. Times are
 * in seconds since 1970, and are 0 until reached.
 */
struct kmr_incident {
    enum kmr_incident_kind kind;
    /* These are the events at `start_s`, `running_s` and `protected_s`. */
    const struct kmr_history_event *first, *running, *protected;
    const struct kmr_history_event *cause; /* OUTAGE */
    const struct kmr_history_event *end;   /* SHUTDOWN: its QEMU has ended. */
    const char *vm, *node, *reason;
    const char *new_primary, *standby; /* the nodes afterwards */
    const char *outcome;               /* a color, a decision, or the like */
    const char *silent_host;           /* OUTAGE: see struct kmr_period */
    const char *symptom;               /* FAILOVER: what the standby noticed */
    const char *takeover_failure; /* why the new primary has ended, or NULL */
    const char *failure;          /* why the boot or a new standby failed */
    double start_s;
    double running_s;   /* when the guest or the quorum was back */
    double protected_s; /* when it had a standby again */
    bool migrated;      /* The standby was only for a migration. */
    bool was_down;      /* OUTAGE: it was not only held; BOOT: it ends one. */
    bool closed;        /* whether the incident is complete */
};

static inline double kmr_ctl_incident_seconds(
    const struct kmr_history_event *event)
{
    return (double)event->time_us / 1e6;
}

/* Returns a duration such as "0.2 s" or "3 min", as a scratch value. */
const char *kmr_ctl_incident_duration(double seconds);

/* Returns the incident in words, without its subject, as a scratch value. */
const char *kmr_ctl_incident_text(const struct kmr_incident *incident);

/* Prints one line, with the local time and the subject. */
void kmr_ctl_incident_print(const struct kmr_incident *incident);

/* Returns a new object with the time, the kind and a sentence. */
json_t *kmr_ctl_incident_json(const struct kmr_incident *incident);

#endif
