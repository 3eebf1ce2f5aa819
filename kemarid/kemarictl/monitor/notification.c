/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides which incidents need a message. See notification.h. */
#include "kemarictl/monitor/notification.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "core/text.h"
#include "kemarictl/monitor/availability.h"
#include "kemarictl/monitor/incident.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"

/*
 * A guest that is only held is reported as down after this time. So a takeover
 * that waits for fencing gets only its own message.
 */
#define HELD_MIN_S 30
/* A lost guest is reported after this time, as a takeover may yet be logged. */
#define DOWN_MIN_S 10

#define IS(a, b) (g_strcmp0(a, b) == 0)

struct outbox {
    GPtrArray *deliveries; /* the events `notify` */
    uint64_t since_us;     /* An earlier event gets no message. */
    json_t *messages;      /* in the order of their events */
};

static json_t *new_message(const char *type, const char *severity,
                           uint64_t time_us, const char *vm, const char *node,
                           const char *text)
{
    const char *key = kmr_ctl_text("%s %" PRIu64 " %s %s", type, time_us, vm,
                                   *vm ? "" : node);
    const char *id = kmr_ctl_text("%016" PRIx64,
                                  kmr_fnv1a(KMR_FNV1A_INIT, key, strlen(key)));
    const char *when = kmr_ctl_timestamp_rfc3339((double)time_us / 1e6);

    return json_pack("{s:s, s:s, s:s, s:s, s:s, s:s, s:s}", "id", id, "type",
                     type, "severity", severity, "time", when, "vm", vm, "node",
                     node, "text", text);
}

json_t *kmr_ctl_notification_test(const char *node, uint64_t now_us)
{
    return new_message("test", "info", now_us, "", node,
                       "this is a test of notify_command");
}

/* Returns true if such a message was sent for an event in that interval. */
static bool was_delivered(const struct outbox *box, const char *type,
                          const char *vm, uint64_t first_us, uint64_t last_us)
{
    for (unsigned i = 0; i < box->deliveries->len; i++) {
        const struct kmr_history_event *event = box->deliveries->pdata[i];

        if (IS(event->vm, vm) && IS(event->to, type)) {
            uint64_t time_us = strtoull(event->object, NULL, 10);

            if (time_us >= first_us && time_us <= last_us) {
                return true;
            }
        }
    }
    return false;
}

/* Inserts the message for `event`, unless it is too old or was delivered. */
static void add(struct outbox *box, const char *type, const char *severity,
                const char *vm, const struct kmr_history_event *event,
                const char *text)
{
    size_t i = json_array_size(box->messages);
    json_t *message;

    if (event->time_us < box->since_us ||
        was_delivered(box, type, vm, event->time_us, event->time_us)) {
        return;
    }
    message =
        new_message(type, severity, event->time_us, vm, event->node, text);
    json_object_set_new(message, "time_us",
                        json_integer((json_int_t)event->time_us));
    while (i > 0 && kmr_ctl_json_int(json_array_get(box->messages, i - 1),
                                     "time_us") > (long long)event->time_us) {
        i--;
    }
    json_array_insert_new(box->messages, i, message);
}

static void add_outage(struct outbox *box, const struct kmr_incident *outage,
                       const char *text, double now_s)
{
    const struct kmr_history_event *end = outage->running;
    double length_s = (end ? outage->running_s : now_s) - outage->start_s;
    bool is_due;

    if (outage->was_down) {
        is_due = end || length_s >= DOWN_MIN_S;
    } else {
        is_due =
            length_s >= HELD_MIN_S && !(end && IS(end->from, "TAKING_OVER"));
    }
    /* A node that returns may know an earlier beginning of the same outage. */
    if (is_due &&
        !was_delivered(box, "guest-down", outage->vm, outage->first->time_us,
                       end ? end->time_us : UINT64_MAX)) {
        add(box, "guest-down", "critical", outage->vm, outage->first, text);
    }
}

/* Returns NULL unless the incident says that a node's health is bad. */
static const char *hardware_severity(const struct kmr_incident *incident)
{
    if (incident->kind != KMR_INCIDENT_HEALTH || *incident->vm) {
        return NULL;
    }
    if (IS(incident->outcome, "red")) {
        return "critical";
    }
    return IS(incident->outcome, "yellow") ? "warning" : NULL;
}

static bool is_failed_backup(const struct kmr_incident *incident)
{
    return incident->kind == KMR_INCIDENT_COMMAND &&
           IS(incident->outcome, "failed") &&
           IS(incident->first->object, "backup");
}

static bool runs_on_unprotected(const struct kmr_incident *incident)
{
    return incident->running && incident->kind != KMR_INCIDENT_BOOT &&
           incident->kind != KMR_INCIDENT_SHUTDOWN && !incident->migrated;
}

static void add_incident(struct outbox *box,
                         const struct kmr_incident *incident, double now_s)
{
    const char *text = kmr_ctl_incident_text(incident);
    const char *hardware = hardware_severity(incident);
    enum kmr_incident_kind kind = incident->kind;
    const char *vm = incident->vm;

    if (kind == KMR_INCIDENT_ADOPTION ||
        (kind == KMR_INCIDENT_BOOT && !incident->was_down)) {
        return; /* This VM has had no protection to lose. */
    }
    if (kind == KMR_INCIDENT_OUTAGE) {
        add_outage(box, incident, text, now_s);
    } else if (hardware) {
        add(box, "hardware", hardware, vm, incident->first, text);
    } else if (is_failed_backup(incident)) {
        add(box, "backup-failed", "warning", vm, incident->first, text);
    } else if (incident->running && kind == KMR_INCIDENT_FAILOVER) {
        add(box, "takeover", "warning", vm, incident->running, text);
    } else if (runs_on_unprotected(incident)) {
        add(box, "protection-lost",
            kind == KMR_INCIDENT_STANDBY_LOSS ? "warning" : "info", vm,
            incident->running, text);
    }
    if (incident->protected) {
        const char *restored =
            kmr_ctl_text("runs on %s, and is protected again by %s",
                         incident->protected->node,
                         incident->standby ? incident->standby
                                           : "another node");

        add(box, "protection-restored", "info", vm, incident->protected,
            restored);
    }
}

/* Returns true if a guest is held or down, and not yet for HELD_MIN_S. */
static bool may_become_due(const GArray *events, uint64_t now_us)
{
    g_autoptr(GPtrArray) periods = kmr_ctl_availability_periods(events);

    for (unsigned i = 0; i < periods->len; i++) {
        const struct kmr_period *period = periods->pdata[i];

        if (!period->next &&
            (period->state == KMR_PERIOD_HELD ||
             period->state == KMR_PERIOD_DOWN) &&
            period->start_us + HELD_MIN_S * UINT64_C(1000000) > now_us) {
            return true;
        }
    }
    return false;
}

json_t *kmr_ctl_notification_list(const GArray *events, uint64_t now_us,
                                  bool *ret_pending)
{
    g_autoptr(GPtrArray) incidents = kmr_ctl_incident_group(events, now_us);
    g_autoptr(GPtrArray) deliveries = g_ptr_array_new();
    struct outbox box = { deliveries, UINT64_MAX, json_array() };

    /*
     * kemarid records `notify enabled` once a node has a command. Nothing from
     * before the first such event is sent, and without one nothing at all.
     */
    for (unsigned i = 0; i < events->len; i++) {
        struct kmr_history_event *event =
            &g_array_index(events, struct kmr_history_event, i);

        if (IS(event->from, "notify")) {
            box.since_us = MIN(box.since_us, event->time_us);
            g_ptr_array_add(deliveries, event);
        }
    }
    box.since_us = MAX(box.since_us,
                       now_us - MIN(now_us, KMR_CTL_NOTIFICATION_AGE_MAX_US));
    for (unsigned i = 0; i < incidents->len; i++) {
        add_incident(&box, incidents->pdata[i], (double)now_us / 1e6);
    }
    *ret_pending = may_become_due(events, now_us);
    return box.messages;
}
