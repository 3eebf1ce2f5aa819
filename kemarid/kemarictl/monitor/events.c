/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prints the history of all nodes: as incidents (incident.c), as single events,
 * or as each VM's availability.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/clock.h"
#include "core/disks.h"
#include "core/reason.h"
#include "kemarictl/monitor/availability_report.h"
#include "kemarictl/monitor/history.h"
#include "kemarictl/monitor/incident_json.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"

#define EVENTS_MAX 1000u /* without --since */
#define SINCE_MAX 100000
#define DAY_S 86400u

/* Parses an age such as "30d". Returns the time that long ago, or 0 if bad. */
static uint64_t parse_age(const char *text)
{
    static const char units[] = "smhd";
    static const uint64_t seconds[] = { 1, 60, 3600, DAY_S };
    char *end;
    guint64 count = g_ascii_strtoull(text, &end, 10);
    const char *unit = strlen(end) == 1 ? strchr(units, *end) : NULL;

    if (!g_ascii_isdigit(*text) || count > SINCE_MAX || !unit) {
        return 0;
    }
    uint64_t age_us = count * seconds[unit - units] * G_USEC_PER_SEC;
    uint64_t now_us = kmr_wall_us();

    return age_us < now_us ? now_us - age_us : 1;
}

/* Parses a local date with an optional time, or an age. Returns 0 if bad. */
static uint64_t parse_since(const char *text)
{
    g_autoptr(GTimeZone) zone = g_time_zone_new_local();
    bool has_time = strpbrk(text, "T ");
    bool lacks_seconds = strlen(text) == strlen("2027-01-31 12:00");
    g_autofree char *full = g_strconcat(text, has_time ? "" : "T00:00:00",
                                        lacks_seconds ? ":00" : "", NULL);
    g_autoptr(GDateTime) when = g_date_time_new_from_iso8601(full, zone);
    gint64 now_us = (gint64)kmr_wall_us();

    if (!when) {
        return parse_age(text);
    }
    return (uint64_t)CLAMP(g_date_time_to_unix(when) * G_USEC_PER_SEC, 1,
                           now_us);
}

/* An event without a VM is about a host, or else about its node's health. */
static const char *subject_of(const struct kmr_history_event *event)
{
    if (*event->vm) {
        return event->vm;
    }
    if (!kmr_history_line_is_new_subject(event->from)) {
        return "health";
    }
    return *event->object ? event->object : event->node;
}

static void print_event(const struct kmr_history_event *event, unsigned index,
                        enum kmr_ctl_format format)
{
    char when[64];

    kmr_eventlog_format_time(event->time_us, when, sizeof(when));
    if (format == KMR_CTL_TEXT) {
        printf("%s %s %s: %s -> %s (%s)\n", when, event->node,
               subject_of(event), event->from, event->to, event->reason);
        return;
    }

    const struct kmr_ctl_output_field fields[] = {
        { "time", .text = when },
        { "mono_us", .number = (int64_t)event->mono_us },
        { "node", .text = event->node },
        { "vm", .text = event->vm },
        { "from", .text = event->from },
        { "to", .text = event->to },
        { "reason", .text = event->reason },
        { "reason_code", .text = kmr_reason_code_text(event->reason_code) },
        {},
    };

    kmr_ctl_output_item(format, index, fields);
}

static kmr_err show_events(struct kmr_ctl_history *history, const char *vm,
                           uint64_t since_us, enum kmr_ctl_format format)
{
    /* To a program, an event without a VM is about a node's health. */
    const char *classes = format == KMR_CTL_TEXT ? "ld" : "ldo";

    TRY(kmr_ctl_history_load(history, vm, classes, since_us,
                             since_us ? 0 : EVENTS_MAX));
    for (unsigned i = 0; i < history->events->len; i++) {
        print_event(&g_array_index(history->events, struct kmr_history_event,
                                   i),
                    i, format);
    }
    if (format != KMR_CTL_TEXT) {
        kmr_ctl_output_end_items(format, history->events->len);
    }
    return 0;
}

/* Each new standby has several of these, which would bury the takeovers. */
static bool is_routine(const struct kmr_incident *incident)
{
    const struct kmr_history_event *event = incident->first;

    for (int state = 0; state < KMR_DISK_COUNT; state++) {
        if (strcmp(event->from, "disk") == 0 &&
            strcmp(event->to, kmr_disk_state_text(state)) == 0) {
            return true;
        }
    }
    return strcmp(event->from, "memory") == 0;
}

static kmr_err show_incidents(struct kmr_ctl_history *history, const char *vm,
                              uint64_t since_us, enum kmr_ctl_format format)
{
    json_auto_t *list = json_array();
    g_autoptr(GPtrArray) incidents = NULL;

    TRY(kmr_ctl_history_incidents(history, vm, since_us, &incidents));
    if (format == KMR_CTL_TEXT && history->has_more) {
        puts("For earlier events, add an option such as --since=365d.");
    } else if (format == KMR_CTL_TEXT && incidents->len == 0) {
        puts("No events yet. Use --verbose to list all state transitions.");
    }
    for (unsigned i = 0; i < incidents->len; i++) {
        if (format != KMR_CTL_TEXT) {
            json_array_append_new(list,
                                  kmr_ctl_incident_json(incidents->pdata[i]));
        } else if (*vm || !is_routine(incidents->pdata[i])) {
            kmr_ctl_incident_print(incidents->pdata[i]);
        }
    }
    if (format != KMR_CTL_TEXT) {
        kmr_ctl_output_print(list, format);
    }
    return 0;
}

static kmr_err show_availability(struct kmr_ctl_history *history,
                                 const char *vm, uint64_t since_us,
                                 enum kmr_ctl_format format)
{
    uint64_t now_us = kmr_wall_us();

    since_us = since_us ? since_us : parse_since("30d");
    TRY(kmr_ctl_history_load(history, vm, "lns", since_us, 0));
    kmr_ctl_availability_report(history->events, since_us, now_us, format);
    return 0;
}

/* A VM that kemarid no longer knows still has its history. */
static kmr_err check_vm(const char *vm)
{
    KMR_CTL_HISTORY_AUTO struct kmr_ctl_history history = { 0 };
    int err = kmr_ctl_client_call(KMR_ARGV("status", vm),
                                  KMR_CTL_CLIENT_WAIT_MS, NULL);

    if (err > 0 &&
        QUIETLY(kmr_ctl_history_load(&history, vm, "l", 0, 1)) == 0 &&
        history.events->len > 0) {
        return 0;
    }
    return err;
}

static kmr_err check_options(const struct kmr_ctl_args *args)
{
    const char *since = kmr_ctl_command_value(args, "--since");
    int views = kmr_ctl_command_flag(args, "--verbose") +
                kmr_ctl_command_flag(args, "--incidents") +
                kmr_ctl_command_flag(args, "--availability");

    if (since && parse_since(since) == 0) {
        return kmr_ctl_fail(
            -EINVAL,
            "--since needs an age such as 90m, 12h or 30d, or a time such as "
            "2027-01-31 12:00");
    }
    if (views > 1) {
        return kmr_ctl_fail(
            -EINVAL, "choose one of --incidents, --verbose and --availability");
    }
    return 0;
}

static kmr_err show(struct kmr_ctl_history *history,
                    const struct kmr_ctl_args *args)
{
    const char *since = kmr_ctl_command_value(args, "--since");
    const char *vm = args->operands[0] ? args->operands[0] : "";
    uint64_t since_us = since ? parse_since(since) : 0;

    if (*vm) {
        TRY(check_vm(vm));
    }
    if (kmr_ctl_command_flag(args, "--availability")) {
        return show_availability(history, vm, since_us, args->format);
    }
    if (kmr_ctl_command_flag(args, "--incidents") ||
        (args->format == KMR_CTL_TEXT &&
         !kmr_ctl_command_flag(args, "--verbose"))) {
        return show_incidents(history, vm, since_us, args->format);
    }
    return show_events(history, vm, since_us, args->format);
}

static int events_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_HISTORY_AUTO struct kmr_ctl_history history = { 0 };

    TRY(kmr_ctl_error_usage(check_options(args)));
    int err = show(&history, args);

    if (history.warning) {
        fprintf(stderr, "kemarictl: %s\n", history.warning);
    }
    return kmr_ctl_error_report_call(err);
}

static const struct kmr_ctl_option events_options[] = {
    { "--availability", NULL, "Sum up downtime and time without protection",
      false },
    { "--incidents", NULL, "Show incidents also in JSON and XML", false },
    { "--since", "TIME", "Begin at an age such as 30d, or at a date", false },
    { "--verbose", NULL, "Show every state transition of every node", false },
    { 0 },
};

KMR_CTL_COMMAND(events) = {
    .name = "events",
    .operands = "[VM]",
    .options = events_options,
    .group = KMR_CTL_GROUP_MONITORING,
    .summary = "Show the history: takeovers, outages, hosts and commands",
    .unprivileged = true,
    .main = events_main,
};
