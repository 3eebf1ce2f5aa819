/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Puts an incident into words. See incident_json.h. */
#include "kemarictl/monitor/incident_json.h"

#include <glib.h>

#include "kemarictl/util/timestamp.h"

/* Appends `what` and a node, with the time since the incident began. */
static void append_milestone(GString *text, const char *what, const char *node,
                             double start_s, double end_s)
{
    g_string_append_printf(text, "%s%s", what, node ? node : "another node");
    if (end_s > start_s) {
        /* A time that rounds to less than 10 s gets one decimal. */
        g_string_append_printf(text, " after %.*f s",
                               end_s - start_s < 9.95 ? 1 : 0, end_s - start_s);
    }
}

static void append_reason(GString *text, const char *reason)
{
    if (reason && *reason) {
        g_string_append_printf(text, " (%s)", reason);
    }
}

static void append_standby(GString *text, const struct kmr_incident *incident)
{
    if (incident->protected_s != 0) {
        append_milestone(text,
                         incident->kind == KMR_INCIDENT_BOOT
                             ? ", protected by "
                             : ", protected again by ",
                         incident->standby, incident->start_s,
                         incident->protected_s);
    } else if (!incident->closed) {
        g_string_append(text, ", not protected yet");
        append_reason(text, incident->failure);
    }
}

static void append_failed_takeover(GString *text,
                                   const struct kmr_incident *incident)
{
    g_string_append_printf(text, "; %s failed to take over",
                           incident->new_primary);
    append_reason(text, incident->takeover_failure);
}

static void append_incident(GString *text, const struct kmr_incident *incident)
{
    const char *node = incident->node ? incident->node : "an unknown node";

    if (incident->vm[0] == '\0') {
        g_string_append_printf(text, "health is %s", incident->outcome);
        append_reason(text, incident->reason);
        return;
    }
    switch (incident->kind) {
    case KMR_INCIDENT_BOOT:
        if (incident->running_s == 0 && incident->failure) {
            g_string_append_printf(text, "did not boot on %s", node);
            append_reason(text, incident->failure);
        } else if (incident->running_s == 0) {
            g_string_append_printf(text, "began to boot on %s", node);
        } else {
            g_string_append_printf(text, "booted on %s", node);
            append_standby(text, incident);
        }
        break;
    case KMR_INCIDENT_SHUTDOWN:
        g_string_append_printf(text, "shut down on %s", node);
        append_reason(text, incident->reason);
        break;
    case KMR_INCIDENT_FAILOVER:
        if (incident->reason) {
            g_string_append_printf(text, "%s on %s", incident->reason, node);
        } else {
            g_string_append_printf(text, "%s was lost", node);
            append_reason(text, incident->symptom);
        }
        if (incident->running_s != 0) {
            append_milestone(text, "; taken over by ", incident->new_primary,
                             incident->start_s, incident->running_s);
            append_standby(text, incident);
        } else if (incident->takeover_failure) {
            append_failed_takeover(text, incident);
        } else if (incident->new_primary) {
            g_string_append_printf(text, "; %s is waiting to take over",
                                   incident->new_primary);
        } else {
            g_string_append(text, "; no node took over");
        }
        break;
    case KMR_INCIDENT_HANDOVER:
        if (incident->takeover_failure) {
            g_string_append_printf(text, "left %s", node);
            append_reason(text, incident->reason);
            append_failed_takeover(text, incident);
            break;
        }
        g_string_append_printf(text, "moved from %s to %s", node,
                               incident->new_primary);
        append_reason(text, incident->reason);
        append_standby(text, incident);
        break;
    case KMR_INCIDENT_STANDBY_LOSS:
    case KMR_INCIDENT_STANDBY_STOP:
        g_string_append_printf(text, "its standby on %s was %s", node,
                               incident->kind == KMR_INCIDENT_STANDBY_LOSS
                                   ? "lost"
                                   : "stopped");
        append_reason(text, incident->reason);
        append_standby(text, incident);
        break;
    case KMR_INCIDENT_SUSPENSION:
        g_string_append(text, "its protection was suspended");
        append_standby(text, incident);
        break;
    case KMR_INCIDENT_NEW_STANDBY:
        g_string_append_printf(text, "protected by %s",
                               incident->standby ? incident->standby
                                                 : "another node");
        break;
    case KMR_INCIDENT_NOTICE:
        g_string_append(text, incident->reason);
        break;
    case KMR_INCIDENT_HEALTH:
        g_string_append_printf(text, "%s because of the health of %s",
                               incident->outcome, node);
        append_reason(text, incident->reason);
        break;
    }
}

static const char *severity_of(const struct kmr_incident *incident)
{
    bool guest_is_down =
        incident->running_s == 0 &&
        (incident->kind == KMR_INCIDENT_FAILOVER ||
         incident->takeover_failure ||
         (incident->kind == KMR_INCIDENT_BOOT && incident->failure));

    if (guest_is_down || g_strcmp0(incident->outcome, "red") == 0) {
        return "critical";
    }
    if (incident->kind == KMR_INCIDENT_FAILOVER ||
        incident->kind == KMR_INCIDENT_STANDBY_LOSS ||
        g_strcmp0(incident->outcome, "yellow") == 0 ||
        g_strcmp0(incident->outcome, "unreachable") == 0 ||
        (incident->kind == KMR_INCIDENT_HEALTH && incident->vm[0])) {
        return "warning";
    }
    return "info";
}

json_t *kmr_ctl_incident_json(const struct kmr_incident *incident)
{
    static const char *const kinds[] = {
        [KMR_INCIDENT_BOOT] = "boot",
        [KMR_INCIDENT_SHUTDOWN] = "shutdown",
        [KMR_INCIDENT_FAILOVER] = "failover",
        [KMR_INCIDENT_HANDOVER] = "handover",
        [KMR_INCIDENT_STANDBY_LOSS] = "standby-loss",
        [KMR_INCIDENT_STANDBY_STOP] = "standby-stop",
        [KMR_INCIDENT_SUSPENSION] = "suspension",
        [KMR_INCIDENT_NEW_STANDBY] = "new-standby",
        [KMR_INCIDENT_NOTICE] = "notice",
        [KMR_INCIDENT_HEALTH] = "health",
    };
    g_autofree char *when = kmr_ctl_timestamp_rfc3339(incident->start_s);
    g_autoptr(GString) text = g_string_new(NULL);

    append_incident(text, incident);
    return json_pack("{s:s, s:s, s:s, s:s, s:s, s:s}", "time", when, "vm",
                     incident->vm, "node", incident->node ? incident->node : "",
                     "kind", kinds[incident->kind], "severity",
                     severity_of(incident), "text", text->str);
}
