/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>
#include <qb/qblog.h>

#include "core/text.h"
#include "hypervisor/hw_usage.h"
#include "daemon/host_health.h"

/* What kemari-mced says of this node: docs/develop/internal-interfaces.md. */

static struct {
    const void *connection; /* NULL: none */
    int pid;                /* of the last kemari-mced that said hello */
} mced;

static bool is_colour(const char *text, enum kmr_color *ret_colour)
{
    for (unsigned i = KMR_COLOR_GREEN; i < KMR_COLOR_COUNT; i++) {
        if (strcmp(text, kmr_color_text((enum kmr_color)i)) == 0) {
            *ret_colour = (enum kmr_color)i;
            return true;
        }
    }
    return false;
}

static bool is_verdict(const char *text, enum kmr_verdict *ret_verdict)
{
    for (unsigned i = 0; i < KMR_VERDICT_COUNT; i++) {
        if (strcmp(text, kmr_verdict_text((enum kmr_verdict)i)) == 0) {
            *ret_verdict = (enum kmr_verdict)i;
            return true;
        }
    }
    return false;
}

/* Names and states of its sources, and the few other things among them. */
static const char *read_sources(struct kmr_node_health *own, const char *text,
                                enum kmr_color *ret_colour, char *ret_why)
{
    json_t *json = json_loads(text, 0, NULL);
    json_t *sources = json_object();
    const char *name;
    unsigned good = 0;
    json_t *value;
    char *packed;

    if (!json_is_object(json) || !sources) {
        json_decref(json);
        json_decref(sources);
        return "sources: not a JSON object";
    }
    *ret_colour = KMR_COLOR_NONE;
    json_object_foreach(json, name, value) {
        const char *state = json_string_value(value);

        if (strcmp(name, "lost") == 0) {
            own->lost = (uint64_t)json_integer_value(value);
        } else if (strcmp(name, "health") == 0) {
            is_colour(state ? state : "", ret_colour);
        } else if (strcmp(name, "why") == 0) {
            kmr_text_set(ret_why, KMR_REASON_MAX, state ? state : "");
        } else if (state) {
            /* a cable says nothing about the machine */
            good +=
                strcmp(name, "link") != 0 &&
                (strcmp(state, "ok") == 0 || strcmp(state, "recorded") == 0);
            json_object_set(sources, name, value);
        }
    }
    json_decref(json);
    packed = json_dumps(sources, JSON_COMPACT);
    json_decref(sources);
    if (!packed || strlen(packed) >= sizeof(own->sources)) {
        free(packed);
        return "sources: too many";
    }
    strcpy(own->sources, packed);
    free(packed);
    own->mced = good != 0 ? KMR_MCED_CONNECTED : KMR_MCED_NO_SOURCES;
    if (good == 0) {
        *ret_colour = KMR_COLOR_NONE; /* it can't know */
    }
    return NULL;
}

static const char *hello(struct kmr_daemon *shell,
                         struct kmr_ipc_client *client, int argc,
                         const char *const *argv)
{
    struct kmr_host_health *health = shell->health;
    const void *connection = kmr_ipc_connection(client);
    int pid = kmr_ipc_pid(client);
    enum kmr_color colour;
    char why[KMR_REASON_MAX] = "";
    const char *wrong =
        read_sources(&health->own, kmr_ipc_value(argc, argv, "sources"),
                     &colour, why);

    if (wrong) {
        return wrong;
    }
    qb_log(LOG_NOTICE, "kemari-mced (pid %d): %s, %" PRIu64 " lost: %s", pid,
           kmr_color_text(colour), health->own.lost, health->own.sources);
    kmr_health_hello(&health->core, colour, why,
                     connection != mced.connection && pid != mced.pid,
                     kmr_now_ms());
    mced.connection = connection;
    mced.pid = pid;
    kmr_host_health_evaluate(shell);
    return NULL;
}

static bool uses(const struct kmr_vm *vm, const char *scope)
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

static bool is_scope(const char *scope)
{
    unsigned major, minor;
    char rest;

    return strcmp(scope, "node") == 0 ||
           sscanf(scope, "block:%u:%u%c", &major, &minor, &rest) == 2 ||
           (strncmp(scope, "link:", 5) == 0 && kmr_text_is_name(scope + 5) &&
            strlen(scope) < KMR_SCOPE_MAX);
}

/* Guests of this node that it is about; a takeover of the node: all. */
static unsigned affected(struct kmr_daemon *shell,
                         const struct kmr_health_report *report,
                         const char *scope, const char **ret_vms)
{
    unsigned count = 0;

    for (unsigned i = 0; i < shell->vm_count; i++) {
        const struct kmr_vm *vm = shell->vms[i];

        if (kmr_pair_hosts_guest(&vm->pair) &&
            report->verdict >= KMR_VERDICT_MOVE_PAIR &&
            (report->node ? report->verdict == KMR_VERDICT_TAKEOVER
                          : uses(vm, scope))) {
            ret_vms[count++] = vm->pair.vm;
        }
    }
    return count;
}

static const char *got_report(struct kmr_daemon *shell,
                              struct kmr_ipc_client *client, int argc,
                              const char *const *argv)
{
    struct kmr_host_health *health = shell->health;
    const char *scope = kmr_ipc_value(argc, argv, "scope");
    uint64_t record_us =
        strtoull(kmr_ipc_value(argc, argv, "record-us"), NULL, 10);
    struct kmr_health_report report = { .verdict = KMR_VERDICT_NOTE };
    const char *vms[KMR_VMS_MAX];
    char why[KMR_REASON_MAX * 2];

    if (kmr_ipc_connection(client) != mced.connection) {
        return "say hello first";
    }
    if (argc < 1 || !is_verdict(argv[0], &report.verdict)) {
        return "no such verdict";
    }
    if (!is_colour(kmr_ipc_value(argc, argv, "health"), &report.color)) {
        return "health: green, yellow or red";
    }
    if (!is_scope(scope)) {
        return "scope: node, block:MAJ:MIN or link:NAME";
    }
    report.id = strtoull(kmr_ipc_value(argc, argv, "id"), NULL, 10);
    report.reason = kmr_ipc_value(argc, argv, "reason");
    report.node = strcmp(scope, "node") == 0;
    report.vms = vms;
    report.vm_count = affected(shell, &report, scope, vms);
    if (!kmr_health_report(&health->core, &report)) {
        qb_log(LOG_INFO, "hardware: report %" PRIu64 " again", report.id);
        return NULL;
    }
    snprintf(why, sizeof(why), "%s, %.60s: %s",
             kmr_verdict_text(report.verdict), scope, report.reason);
    health->own.reports++;
    kmr_host_health_log(shell, report.verdict, scope, report.reason);
    if (health->core.color == health->told &&
        report.verdict >= KMR_VERDICT_MOVE_PAIR) {
        kmr_broadcast_event(shell, "", kmr_color_text(health->told),
                            kmr_color_text(health->told), why);
    }
    kmr_host_health_evaluate(shell);
    qb_log(report.verdict >= KMR_VERDICT_MOVE_PAIR ? LOG_WARNING
           : report.verdict == KMR_VERDICT_DEGRADE ? LOG_NOTICE
                                                   : LOG_INFO,
           "hardware: report %" PRIu64 ": %s (%s)", report.id, why,
           kmr_color_text(report.color));
    if (!report.node) {
        qb_log(LOG_NOTICE, "hardware: %s: %u guests of this node use it", scope,
               report.vm_count);
    }
    if (record_us != 0 && record_us <= health->decided_us) {
        qb_log(LOG_INFO,
               "hardware: report %" PRIu64 ": decided %" PRIu64
               " us after the kernel's record",
               report.id, health->decided_us - record_us);
    }
    return NULL;
}

void kmr_hardware_report_request(struct kmr_daemon *shell,
                                 struct kmr_ipc_client *client, int argc,
                                 const char *const *argv)
{
    const char *wrong = "hardware: hello or report";

    if (argc > 0 && strcmp(argv[0], "hello") == 0) {
        wrong = hello(shell, client, argc - 1, argv + 1);
    } else if (argc > 0 && strcmp(argv[0], "report") == 0) {
        wrong = got_report(shell, client, argc - 1, argv + 1);
    }
    if (wrong) {
        qb_log(LOG_ERR, "hardware: refused: %s", wrong);
    }
    kmr_ipc_reply(client, wrong ? 1 : 0, "", wrong ? wrong : "");
}

void kmr_hardware_report_on_closed(const void *connection, void *user)
{
    struct kmr_daemon *shell = user;
    struct kmr_host_health *health = shell->health;

    if (connection != mced.connection) {
        return;
    }
    mced.connection = NULL;
    health->own.mced = KMR_MCED_EXITED;
    kmr_health_disconnected(&health->core);
    qb_log(LOG_WARNING, "kemari-mced has ended: the health stays %s",
           kmr_color_text(health->core.color));
    kmr_host_health_publish(shell);
}
