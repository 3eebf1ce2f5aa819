/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Puts an incident into words. See incident_json.h. */
#include "kemarictl/monitor/incident_json.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "core/guest_end.h"
#include "core/text.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"

const char *kmr_ctl_incident_duration(double seconds)
{
    if (seconds < 0.095) {
        return kmr_ctl_text("%.0f ms", seconds * 1000);
    }
    /* A time that rounds to less than 10 s gets one decimal. */
    if (seconds < 120) {
        return kmr_ctl_text("%.*f s", seconds < 9.95 ? 1 : 0, seconds);
    }
    if (seconds < 2 * 3600) {
        return kmr_ctl_text("%.0f min", seconds / 60);
    }
    return seconds < 48 * 3600 ? kmr_ctl_text("%.1f h", seconds / 3600)
                               : kmr_ctl_text("%.1f days", seconds / 86400);
}

static void append_duration(GString *text, const char *what, double seconds)
{
    g_string_append_printf(text, "%s%s", what,
                           kmr_ctl_incident_duration(seconds));
}

/* Appends `what` and a node, with the time since the incident began. */
static void append_milestone(GString *text, const char *what, const char *node,
                             double start_s, double end_s)
{
    g_string_append_printf(text, "%s%s", what, node ? node : "another node");
    if (end_s > start_s) {
        append_duration(text, " after ", end_s - start_s);
    }
}

static void append_reason(GString *text, const char *reason)
{
    static const char engine_prefix[] = "standby lost: ";

    /* The sentence has said that already. */
    if (reason && g_str_has_prefix(reason, engine_prefix)) {
        reason += strlen(engine_prefix);
    }
    if (reason && *reason) {
        g_string_append_printf(text, " (%s)", reason);
    }
}

static void append_standby(GString *text, const struct kmr_incident *incident)
{
    if (incident->protected_s != 0) {
        append_milestone(text,
                         incident->kind == KMR_INCIDENT_BOOT ||
                                 incident->kind == KMR_INCIDENT_ADOPTION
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

/* No client notices a shorter hold. */
static void append_hold(GString *text, const struct kmr_incident *incident)
{
    if (incident->running_s >= incident->start_s + 0.05) {
        append_duration(text, "; held for ",
                        incident->running_s - incident->start_s);
    }
}

static void append_outage(GString *text, const struct kmr_incident *incident)
{
    const struct kmr_history_event *cause = incident->cause;

    if (incident->silent_host && !incident->was_down && !incident->closed) {
        g_string_append_printf(text,
                               "is down, unless it has survived on %s, which "
                               "has not reported since (%s %s)",
                               incident->silent_host, cause->node,
                               cause->reason);
        return;
    }
    g_string_append_printf(text, "%s %s", incident->closed ? "was" : "is",
                           incident->was_down ? "down" : "held");
    if (incident->closed) {
        append_duration(text, " for ", incident->running_s - incident->start_s);
    }
    if (cause->vm[0]) {
        g_string_append_printf(text, " (%s: %s)", cause->node, cause->reason);
    } else {
        g_string_append_printf(text, " (%s %s)",
                               cause->object[0] ? cause->object : cause->node,
                               cause->reason);
    }
}

/* A guest may ignore its power button, and a released one runs on. */
static void append_shutdown(GString *text, const struct kmr_incident *incident,
                            const char *node)
{
    const struct kmr_history_event *end = incident->end;

    if (end && kmr_end_parse(end->object) == KMR_END_RELEASED) {
        g_string_append_printf(text, "released to plain libvirt on %s", node);
        return;
    }
    g_string_append_printf(text, "%sshut down on %s", end ? "" : "began to ",
                           node);
    append_reason(text, incident->reason);
    if (end && end != incident->first &&
        kmr_end_parse(end->object) == KMR_END_FORCED) {
        append_duration(text, "; forced off after ",
                        kmr_ctl_incident_seconds(end) - incident->start_s);
    }
}

static void append_boot(GString *text, const struct kmr_incident *incident,
                        const char *node)
{
    if (incident->running_s == 0 && incident->failure) {
        g_string_append_printf(text, "did not boot on %s", node);
        append_reason(text, incident->failure);
    } else if (incident->running_s == 0) {
        g_string_append_printf(text, "began to boot on %s", node);
    } else {
        g_string_append_printf(text, "booted on %s", node);
        append_standby(text, incident);
    }
}

static void append_failover(GString *text, const struct kmr_incident *incident,
                            const char *node)
{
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
}

static void append_handover(GString *text, const struct kmr_incident *incident,
                            const char *node)
{
    if (incident->takeover_failure) {
        g_string_append_printf(text, "left %s", node);
        append_reason(text, incident->reason);
        append_failed_takeover(text, incident);
        return;
    }
    g_string_append_printf(text, "moved from %s to %s", node,
                           incident->new_primary);
    append_reason(text, incident->reason);
    append_standby(text, incident);
    append_hold(text, incident);
}

/* The incident is a node's new color, or what that has meant for a VM. */
static void append_health(GString *text, const struct kmr_incident *incident,
                          const char *node)
{
    if (incident->vm[0] == '\0') {
        g_string_append_printf(text, "health is %s", incident->outcome);
    } else {
        g_string_append_printf(text, "%s because of the health of %s",
                               incident->outcome, node);
    }
    append_reason(text, incident->reason);
}

static void append_incident(GString *text, const struct kmr_incident *incident)
{
    const char *node = incident->node ? incident->node : "an unknown node";

    switch (incident->kind) {
    case KMR_INCIDENT_BOOT:
        append_boot(text, incident, node);
        break;
    case KMR_INCIDENT_ADOPTION:
        g_string_append_printf(text, "adopted on %s while it ran", node);
        append_standby(text, incident);
        break;
    case KMR_INCIDENT_OUTAGE:
        append_outage(text, incident);
        break;
    case KMR_INCIDENT_QUORUM:
        g_string_append(text, incident->reason);
        if (incident->running_s != 0) {
            append_duration(text, " for ",
                            incident->running_s - incident->start_s);
        }
        break;
    case KMR_INCIDENT_COMMAND:
        if (g_str_equal(incident->outcome, "failed")) {
            g_string_append(text, "a command failed: ");
        }
        g_string_append(text, incident->reason);
        break;
    case KMR_INCIDENT_SHUTDOWN:
        append_shutdown(text, incident, node);
        break;
    case KMR_INCIDENT_FAILOVER:
        append_failover(text, incident, node);
        break;
    case KMR_INCIDENT_HANDOVER:
        append_handover(text, incident, node);
        break;
    case KMR_INCIDENT_STANDBY_LOSS:
    case KMR_INCIDENT_STANDBY_STOP:
        g_string_append_printf(text, "its standby on %s was %s", node,
                               incident->kind == KMR_INCIDENT_STANDBY_LOSS
                                   ? "lost"
                                   : "stopped");
        append_reason(text, incident->reason);
        append_standby(text, incident);
        append_hold(text, incident);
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
    case KMR_INCIDENT_HOST:
    case KMR_INCIDENT_NOTICE:
        g_string_append(text, incident->reason);
        break;
    case KMR_INCIDENT_HEALTH:
        append_health(text, incident, node);
        break;
    }
}

const char *kmr_ctl_incident_text(const struct kmr_incident *incident)
{
    GString *text = g_string_new(NULL);

    append_incident(text, incident);
    return kmr_ctl_keep(g_string_free(text, false), g_free);
}

void kmr_ctl_incident_print(const struct kmr_incident *incident)
{
    printf("%s %s: %s\n", kmr_ctl_timestamp_format(incident->start_s),
           *incident->vm ? incident->vm : incident->node,
           kmr_ctl_incident_text(incident));
}

static const char *severity_of(const struct kmr_incident *incident)
{
    static const char *const bad_outcomes[] = {
        "lost", "failed", "fenced", "yellow", "unreachable", "bad-sector", NULL,
    };
    bool guest_is_down =
        incident->running_s == 0 &&
        (incident->kind == KMR_INCIDENT_FAILOVER ||
         incident->takeover_failure ||
         (incident->kind == KMR_INCIDENT_BOOT && incident->failure));

    if (guest_is_down || incident->kind == KMR_INCIDENT_OUTAGE ||
        g_strcmp0(incident->outcome, "red") == 0) {
        return "critical";
    }
    if (incident->kind == KMR_INCIDENT_FAILOVER ||
        incident->kind == KMR_INCIDENT_STANDBY_LOSS ||
        (incident->outcome &&
         g_strv_contains(bad_outcomes, incident->outcome)) ||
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
        [KMR_INCIDENT_ADOPTION] = "adoption",
        [KMR_INCIDENT_OUTAGE] = "outage",
        [KMR_INCIDENT_HOST] = "host",
        [KMR_INCIDENT_QUORUM] = "quorum",
        [KMR_INCIDENT_COMMAND] = "command",
    };
    const char *when = kmr_ctl_timestamp_rfc3339(incident->start_s);
    const char *text = kmr_ctl_incident_text(incident);
    /* One event can begin several incidents, as when a host fails. */
    const char *id =
        kmr_ctl_text("%016" PRIx64,
                     kmr_fnv1a(incident->first->id + incident->kind,
                               incident->vm, strlen(incident->vm)));

    return json_pack("{s:s, s:s, s:s, s:s, s:s, s:s, s:s}", "id", id, "time",
                     when, "vm", incident->vm, "node",
                     incident->node ? incident->node : "", "kind",
                     kinds[incident->kind], "severity", severity_of(incident),
                     "text", text);
}
