/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Groups the phase transitions of all nodes (core/phase.h) into incidents. A
 * failover, for example, takes a dozen transitions on three nodes, and is
 * printed as one line:
 *
 *   vm0: node1 was lost; taken over by node2 after 0.2 s, protected again ...
 *
 * incident_phases.c follows each VM. This file adds all other entries of the
 * history, and the outages.
 */
#include "kemarictl/monitor/incident.h"

#include <ctype.h>
#include <string.h>

#include "kemarictl/monitor/availability.h"
#include "kemarictl/monitor/incident_phases.h"

#define OUTAGE_MIN_S 5 /* A shorter hold is part of its incident. */
#define REPORTS_S 30   /* All nodes report a host within this time. */

static bool equals(const char *a, const char *b)
{
    return a && strcmp(a, b) == 0;
}

/* ---- Entries that are incidents by themselves ---- */

static struct kmr_incident *add_entry(struct kmr_incident_log *log,
                                      enum kmr_incident_kind kind,
                                      const struct kmr_history_event *e)
{
    struct kmr_incident *incident = kmr_ctl_incident_add(log, kind, e);

    incident->outcome = e->to;
    return incident;
}

/*
 * Adds an entry about disks, the network, memory or a node's health. Except for
 * the last, `from` names the subject instead of a phase.
 */
static void add_notice(struct kmr_incident_log *log,
                       const struct kmr_history_event *e)
{
    static const char *const subjects[] = {
        "disk",   "network", "memory",   "checkpoints", "spare", "migration",
        "quorum", "storage", "progress", "guest",       NULL,
    };
    bool is_notice = g_strv_contains(subjects, e->from);

    add_entry(log, is_notice ? KMR_INCIDENT_NOTICE : KMR_INCIDENT_HEALTH, e);
}

/* Tells whether another node has just reported the same about a host. */
static bool is_repeated(const struct kmr_incident_log *log,
                        const struct kmr_history_event *e)
{
    double recent_s = kmr_ctl_incident_seconds(e) - REPORTS_S;

    for (unsigned i = log->incidents->len; i-- > 0;) {
        const struct kmr_incident *other = log->incidents->pdata[i];

        if (other->kind == KMR_INCIDENT_HOST &&
            equals(other->first->object, e->object) &&
            equals(other->outcome, e->to)) {
            return !equals(other->first->node, e->node) &&
                   other->start_s > recent_s;
        }
        if (other->start_s < recent_s) {
            break;
        }
    }
    return false;
}

/* A node reports on another host, which is the `object`, or on itself. */
static void on_host(struct kmr_incident_log *log,
                    const struct kmr_history_event *e)
{
    bool is_report = e->object[0];
    const char *host = is_report ? e->object : e->node;

    if (equals(e->to, "lost")) {
        g_hash_table_add(log->lost_hosts, g_strdup(host));
    } else if (equals(e->to, "returned")) {
        g_hash_table_remove(log->lost_hosts, host);
    }
    if (!is_report || !is_repeated(log, e)) {
        add_entry(log, KMR_INCIDENT_HOST, e)->node = host;
    }
}

static void on_quorum(struct kmr_incident_log *log,
                      const struct kmr_history_event *e)
{
    if (equals(e->to, "lost")) {
        g_hash_table_insert(log->no_quorum, g_strdup(e->node),
                            add_entry(log, KMR_INCIDENT_QUORUM, e));
        return;
    }
    struct kmr_incident *loss = g_hash_table_lookup(log->no_quorum, e->node);

    if (loss) {
        loss->running_s = kmr_ctl_incident_seconds(e);
    }
    g_hash_table_remove(log->no_quorum, e->node);
    g_hash_table_remove(log->lost_hosts, e->node);
}

/* Adds an entry about a host, its quorum or a command, if it is an incident. */
static void add_cluster_event(struct kmr_incident_log *log,
                              const struct kmr_history_event *e)
{
    if (equals(e->from, "command") && !equals(e->to, "scheduled")) {
        add_entry(log, KMR_INCIDENT_COMMAND, e);
    } else if (equals(e->from, "quorate")) {
        on_quorum(log, e);
    } else if (equals(e->from, "host") && !equals(e->to, "unreachable")) {
        on_host(log, e);
    }
}

/* ---- Outages ---- */

/* Adds the period as an outage, if the guest was down, or held for long. */
static void add_outage(GPtrArray *incidents, const struct kmr_period *period,
                       uint64_t now_us)
{
    double start_s = (double)period->start_us / 1e6;
    double end_s = (double)(period->next ? period->end_us : now_us) / 1e6;
    struct kmr_incident outage = {
        .kind = KMR_INCIDENT_OUTAGE,
        .first = period->first,
        .running = period->next,
        .cause = period->cause,
        .silent_host = period->silent_host,
        .vm = period->vm,
        .node = period->first->node,
        .start_s = start_s,
        .running_s = period->next ? end_s : 0,
        .was_down = period->state == KMR_PERIOD_DOWN,
        .closed = period->next != NULL,
    };

    if (outage.was_down ||
        (period->state == KMR_PERIOD_HELD && end_s >= start_s + OUTAGE_MIN_S)) {
        g_ptr_array_add(incidents, g_memdup2(&outage, sizeof(outage)));
    }
}

/*
 * Completes an incident that has ended the silent `period`. A takeover counts
 * from the guest's last sign, also if its own node has reported a stall first.
 */
static void complete_recovery(struct kmr_incident *incident,
                              const struct kmr_period *period)
{
    if (incident->kind == KMR_INCIDENT_BOOT) {
        incident->was_down = period->state == KMR_PERIOD_DOWN;
    } else if (incident->kind == KMR_INCIDENT_FAILOVER) {
        incident->start_s =
            MIN(incident->start_s, (double)period->start_us / 1e6);
    }
}

static void add_outages(GPtrArray *incidents, const GArray *events,
                        uint64_t now_us)
{
    g_autoptr(GPtrArray) periods = kmr_ctl_availability_periods(events);
    /* The silent periods, by the event that has ended each. */
    g_autoptr(GHashTable) recoveries = g_hash_table_new(NULL, NULL);

    for (unsigned i = 0; i < periods->len; i++) {
        struct kmr_period *period = periods->pdata[i];

        add_outage(incidents, period, now_us);
        if (period->next && (period->state == KMR_PERIOD_DOWN ||
                             period->state == KMR_PERIOD_HELD)) {
            g_hash_table_insert(recoveries, (void *)(uintptr_t)period->next,
                                period);
        }
    }
    for (unsigned i = 0; i < incidents->len; i++) {
        struct kmr_incident *incident = incidents->pdata[i];
        const struct kmr_period *period =
            g_hash_table_lookup(recoveries, incident->running);

        if (period) {
            complete_recovery(incident, period);
        }
    }
}

/* ---- All events ---- */

/*
 * Tells a VM's change of phase from an entry about a disk, the network or a
 * node's health. Only the names of phases are in upper case.
 */
static bool is_phase_change(const struct kmr_history_event *e)
{
    return e->vm[0] != '\0' && !islower((unsigned char)e->to[0]);
}

static int compare_incidents(const void *first, const void *second)
{
    const struct kmr_incident *a = *(void *const *)first;
    const struct kmr_incident *b = *(void *const *)second;

    return (a->start_s > b->start_s) - (a->start_s < b->start_s);
}

GPtrArray *kmr_ctl_incident_group(const GArray *events, uint64_t now_us)
{
    struct kmr_incident_log log = {
        .incidents = g_ptr_array_new_with_free_func(g_free),
        .guests =
            g_hash_table_new_full(g_str_hash, g_str_equal, g_free, g_free),
        .lost_hosts =
            g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL),
        .no_quorum =
            g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL),
    };

    for (unsigned i = 0; i < events->len; i++) {
        const struct kmr_history_event *e =
            &g_array_index(events, struct kmr_history_event, i);

        if (kmr_history_line_is_new_subject(e->from)) {
            add_cluster_event(&log, e);
        } else if (is_phase_change(e)) {
            kmr_ctl_incident_follow_phase(&log, e);
        } else if (!equals(e->from, "bitmap")) {
            add_notice(&log, e);
        }
    }
    add_outages(log.incidents, events, now_us);
    g_ptr_array_sort(log.incidents, compare_incidents);
    g_hash_table_unref(log.guests);
    g_hash_table_unref(log.lost_hosts);
    g_hash_table_unref(log.no_quorum);
    return log.incidents;
}
