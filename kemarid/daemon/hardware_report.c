/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * kemari-mced monitors the node's hardware, and stays connected to kemarid. It
 * sends "hello" with the state of its error sources, and then a "report" for
 * each verdict. This file validates both, finds the affected guests, and
 * updates the node's health (host_health.h). The protocol is in
 * mce-monitor/README.md.
 *
 * A verdict is the action that kemari-mced recommends, from a mere note to
 * moving all guests away (core/health_verdict.h). Its scope is the node, a
 * block device or a network link.
 */
#include "daemon/hardware_report.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "core/health.h"
#include "core/health_color.h"
#include "core/health_verdict.h"
#include "core/text.h"
#include "core/wire.h"
#include "daemon/broadcast.h"
#include "daemon/host_health.h"
#include "daemon/vm.h"
#include "hypervisor/hw_usage.h"

static bool parse_color(const char *text, enum kmr_color *ret_color)
{
    for (unsigned i = KMR_COLOR_GREEN; i < KMR_COLOR_COUNT; i++) {
        if (strcmp(text, kmr_color_text((enum kmr_color)i)) == 0) {
            *ret_color = (enum kmr_color)i;
            return true;
        }
    }
    return false;
}

static bool parse_verdict(const char *text, enum kmr_verdict *ret_verdict)
{
    for (unsigned i = 0; i < KMR_VERDICT_COUNT; i++) {
        if (strcmp(text, kmr_verdict_text((enum kmr_verdict)i)) == 0) {
            *ret_verdict = (enum kmr_verdict)i;
            return true;
        }
    }
    return false;
}

/*
 * Parses the JSON object of a hello. It maps each error source to its state,
 * and also has the special keys "lost", "health" and "why". Returns NULL, or an
 * error message.
 */
static const char *parse_sources(struct kmr_node_health *local,
                                 const char *text, enum kmr_color *ret_color,
                                 char *ret_reason)
{
    json_t *json = json_loads(text, 0, NULL);
    json_t *sources = json_object();
    const char *name;
    unsigned working = 0;
    json_t *value;
    char *packed;

    if (!json_is_object(json) || !sources) {
        json_decref(json);
        json_decref(sources);
        return "sources: not a JSON object";
    }
    *ret_color = KMR_COLOR_NONE;
    json_object_foreach(json, name, value) {
        const char *state = json_string_value(value);

        if (strcmp(name, "lost") == 0) {
            local->lost = (uint64_t)json_integer_value(value);
        } else if (strcmp(name, "health") == 0) {
            parse_color(state ? state : "", ret_color);
        } else if (strcmp(name, "why") == 0) {
            kmr_text_set(ret_reason, KMR_REASON_MAX, state ? state : "");
        } else if (state) {
            /*
             * The link monitor alone says nothing about the host. A "recorded"
             * source is replayed from a file.
             */
            working +=
                strcmp(name, "link") != 0 &&
                (strcmp(state, "ok") == 0 || strcmp(state, "recorded") == 0);
            json_object_set(sources, name, value);
        }
    }
    json_decref(json);
    packed = json_dumps(sources, JSON_COMPACT);
    json_decref(sources);
    if (!packed || strlen(packed) >= sizeof(local->sources)) {
        free(packed);
        return "sources: the list is too long";
    }
    strcpy(local->sources, packed);
    free(packed);
    local->mced = working != 0 ? KMR_MCED_CONNECTED : KMR_MCED_NO_SOURCES;
    if (working == 0) {
        /* Without a working source, the health is unknown. */
        *ret_color = KMR_COLOR_NONE;
    }
    return NULL;
}

/* Registers the client as kemari-mced. Returns NULL, or an error message. */
static const char *handle_hello(struct kmr_daemon *daemon,
                                struct kmr_ipc_client *client, int argc,
                                const char *const *argv)
{
    struct kmr_host_health *health = daemon->health;
    const void *connection = kmr_ipc_connection(client);
    int pid = kmr_ipc_pid(client);
    enum kmr_color color;
    char reason[KMR_REASON_MAX] = "";
    const char *error =
        parse_sources(&health->local, kmr_ipc_value(argc, argv, "sources"),
                      &color, reason);

    if (error) {
        return error;
    }
    qb_log(LOG_NOTICE,
           "kemari-mced (pid %d): health %s, %" PRIu64 " records lost, "
           "sources %s",
           pid, kmr_color_text(color), health->local.lost,
           health->local.sources);
    /* Only a new connection from a new pid counts as a new kemari-mced. */
    kmr_health_hello(&health->core, color, reason,
                     connection != health->mced_connection &&
                         pid != health->mced_pid,
                     kmr_now_ms());
    health->mced_connection = connection;
    health->mced_pid = pid;
    kmr_host_health_evaluate(daemon);
    return NULL;
}

/* Returns true if the VM's QEMU uses the block device or link in `scope`. */
static bool uses_device(const struct kmr_vm *vm, const char *scope)
{
    unsigned major, minor;
    char rest;

    if (vm->proc.pid == 0) {
        return false;
    }
    if (sscanf(scope, "block:%u:%u%c", &major, &minor, &rest) == 2) {
        return kmr_hw_usage_has_block(vm->proc.pid, major, minor, NULL);
    }
    return strncmp(scope, "link:", 5) == 0 &&
           kmr_hw_usage_has_link(vm->proc.pid, scope + 5, NULL);
}

static bool is_valid_scope(const char *scope)
{
    unsigned major, minor;
    char rest;

    return strcmp(scope, "node") == 0 ||
           sscanf(scope, "block:%u:%u%c", &major, &minor, &rest) == 2 ||
           (strncmp(scope, "link:", 5) == 0 && kmr_text_is_name(scope + 5) &&
            strlen(scope) < KMR_SCOPE_MAX);
}

/*
 * Stores the names of the local guests that the report affects, and returns
 * their number. A takeover verdict for the whole node affects all of them.
 */
static unsigned find_affected(struct kmr_daemon *daemon,
                              const struct kmr_health_report *report,
                              const char *scope, const char **ret_vms)
{
    unsigned count = 0;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        const struct kmr_vm *vm = daemon->vms[i];

        /*
         * Verdicts are ordered by severity; those below MOVE_PAIR move nothing.
         */
        if (kmr_pair_hosts_guest(&vm->pair) &&
            report->verdict >= KMR_VERDICT_MOVE_PAIR &&
            (report->node ? report->verdict == KMR_VERDICT_TAKEOVER
                          : uses_device(vm, scope))) {
            ret_vms[count++] = vm->pair.vm;
        }
    }
    return count;
}

/* Applies one verdict. Returns NULL, or an error message. */
static const char *handle_report(struct kmr_daemon *daemon,
                                 struct kmr_ipc_client *client, int argc,
                                 const char *const *argv)
{
    struct kmr_host_health *health = daemon->health;
    const char *scope = kmr_ipc_value(argc, argv, "scope");
    uint64_t record_us =
        strtoull(kmr_ipc_value(argc, argv, "record-us"), NULL, 10);
    struct kmr_health_report report = { .verdict = KMR_VERDICT_NOTE };
    const char *vms[KMR_VMS_MAX];
    char reason[KMR_REASON_MAX * 2];

    if (kmr_ipc_connection(client) != health->mced_connection) {
        return "send 'hardware hello' before a report";
    }
    if (argc < 1 || !parse_verdict(argv[0], &report.verdict)) {
        return "unknown verdict";
    }
    if (!parse_color(kmr_ipc_value(argc, argv, "health"), &report.color)) {
        return "health must be green, yellow or red";
    }
    if (!is_valid_scope(scope)) {
        return "scope must be node, block:MAJ:MIN or link:NAME";
    }
    report.id = strtoull(kmr_ipc_value(argc, argv, "id"), NULL, 10);
    report.reason = kmr_ipc_value(argc, argv, "reason");
    report.node = strcmp(scope, "node") == 0;
    report.vms = vms;
    report.vm_count = find_affected(daemon, &report, scope, vms);
    if (!kmr_health_report(&health->core, &report)) {
        qb_log(LOG_INFO, "hardware: ignoring duplicate report %" PRIu64,
               report.id);
        return NULL;
    }
    snprintf(reason, sizeof(reason), "%s, %.60s: %s",
             kmr_verdict_text(report.verdict), scope, report.reason);
    health->local.reports++;
    kmr_host_health_log(daemon, report.verdict, scope, report.reason);
    /*
     * A change of color enters the event log when it is published. A verdict
     * that moves guests without changing the color needs its own entry.
     */
    if (health->core.color == health->published &&
        report.verdict >= KMR_VERDICT_MOVE_PAIR) {
        kmr_broadcast_event(daemon, "", kmr_color_text(health->published),
                            kmr_color_text(health->published), reason);
    }
    kmr_host_health_evaluate(daemon);
    qb_log(report.verdict >= KMR_VERDICT_MOVE_PAIR ? LOG_WARNING
           : report.verdict == KMR_VERDICT_DEGRADE ? LOG_NOTICE
                                                   : LOG_INFO,
           "hardware: report %" PRIu64 ": %s (%s)", report.id, reason,
           kmr_color_text(report.color));
    if (!report.node) {
        qb_log(LOG_NOTICE, "hardware: %s is used by %u guests on this node",
               scope, report.vm_count);
    }
    /* Log the reaction time, if the report has a plausible timestamp. */
    if (record_us != 0 && record_us <= health->decided_us) {
        qb_log(LOG_INFO,
               "hardware: report %" PRIu64 ": decided %" PRIu64 " us after the "
               "kernel's record of the error",
               report.id, health->decided_us - record_us);
    }
    return NULL;
}

void kmr_hardware_report_request(struct kmr_daemon *daemon,
                                 struct kmr_ipc_client *client, int argc,
                                 const char *const *argv)
{
    const char *error = "unknown request: expected hello or report";

    if (argc > 0 && strcmp(argv[0], "hello") == 0) {
        error = handle_hello(daemon, client, argc - 1, argv + 1);
    } else if (argc > 0 && strcmp(argv[0], "report") == 0) {
        error = handle_report(daemon, client, argc - 1, argv + 1);
    }
    if (error) {
        qb_log(LOG_ERR, "hardware: refused a message from kemari-mced: %s",
               error);
    }
    kmr_ipc_reply(client, error ? 1 : 0, "", error ? error : "");
}

void kmr_hardware_report_on_closed(const void *connection, void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_host_health *health = daemon->health;

    if (connection != health->mced_connection) {
        return;
    }
    health->mced_connection = NULL;
    health->local.mced = KMR_MCED_EXITED;
    kmr_health_disconnected(&health->core);
    qb_log(LOG_WARNING,
           "kemari-mced has disconnected; the node's health stays %s",
           kmr_color_text(health->core.color));
    kmr_host_health_publish(daemon);
}
