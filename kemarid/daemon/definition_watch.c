/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares the definitions with the local QEMUs. See definition_watch.h. */
#include "daemon/definition_watch.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/loop.h"
#include "state/replicajson.h"

#define TICK_MS 1000u
#define INTERVAL_MS 15000u
#define REPAIR_INTERVAL_MS 3000u /* while someone may be at work */
#define TIMEOUT_MS 60000u
/* A child that hangs may be unkillable, and the VMs need theirs. */
#define CHILDREN_MAX (KMR_CHILD_MAX / 4)

struct kmr_definition_watch {
    struct kmr_timer timer;
    struct kmr_child *child;
    uint64_t due_ms;
    json_t *differences; /* the child's last list, or NULL */
};

/* Returns the entry of `list` for the QEMU `instance`, or NULL. */
static json_t *find_entry(const json_t *list, const char *instance)
{
    json_t *entry;
    size_t i;

    json_array_foreach(list, i, entry) {
        if (strcmp(kmr_json_string(entry, "instance"), instance) == 0) {
            return entry;
        }
    }
    return NULL;
}

static void log_new(const json_t *known, const json_t *list)
{
    const json_t *entry;
    size_t i;

    json_array_foreach(list, i, entry) {
        const char *vm = kmr_json_string(entry, "name");

        if (!find_entry(known, kmr_json_string(entry, "instance"))) {
            qb_log(LOG_WARNING,
                   "pair %s: its definition no longer describes its QEMU; "
                   "see: kemarictl status %s",
                   vm, vm);
        }
    }
}

static void on_compared(const struct kmr_child_result *result, void *user)
{
    struct kmr_definition_watch *watch = user;
    json_auto_t *reply = json_loads(result->out, 0, NULL);
    json_t *list = json_object_get(reply, "vms");

    watch->child = NULL;
    /* Without the CIB, the last result is the best that there is. */
    if (json_is_array(list)) {
        log_new(watch->differences, list);
        json_decref(watch->differences);
        watch->differences = json_incref(list);
    }
    watch->due_ms = kmr_now_ms() + (json_array_size(watch->differences) > 0
                                        ? REPAIR_INTERVAL_MS
                                        : INTERVAL_MS);
}

static bool is_compared(const struct kmr_vm *vm)
{
    return vm->proc.pid != 0 &&
           (kmr_pair_owns(&vm->pair) || kmr_pair_hosts_standby(&vm->pair));
}

/* Returns the child's input to g_free(), or NULL if no VM has a QEMU here. */
static char *format_task(const struct kmr_daemon *daemon)
{
    json_auto_t *vms = json_array(), *task = NULL;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        const struct kmr_pair *pair = &daemon->vms[i]->pair;

        if (is_compared(daemon->vms[i])) {
            json_array_append_new(vms, json_pack("{s:s, s:s}", "name", pair->vm,
                                                 "instance", pair->instance));
        }
    }
    task =
        json_pack("{s:s, s:{s:O}}", "task", "redefined", "request", "vms", vms);
    return json_array_size(vms) > 0 ? json_dumps(task, JSON_COMPACT) : NULL;
}

static void on_tick(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_definition_watch *watch = daemon->definitions;
    const char *const argv[] = { "kemarictl", "node-task",
                                 daemon->config.node_name, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = TIMEOUT_MS,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };
    g_autofree char *task = NULL;

    kmr_timer_start(&watch->timer, TICK_MS, on_tick, daemon);
    if (watch->child || kmr_now_ms() < watch->due_ms ||
        kmr_child_count() >= CHILDREN_MAX) {
        return;
    }
    spec.input = task = format_task(daemon);
    if (task) {
        kmr_child_start(&spec, on_compared, watch, &watch->child);
    }
}

json_t *kmr_definition_watch_get(const struct kmr_vm *vm)
{
    const struct kmr_definition_watch *watch = vm->daemon->definitions;

    if (!watch || !is_compared(vm)) {
        return NULL;
    }
    return find_entry(watch->differences, vm->pair.instance);
}

bool kmr_definition_watch_misleads_standby(const struct kmr_vm *vm,
                                           char *ret_reason)
{
    const json_t *entry = kmr_definition_watch_get(vm);
    const json_t *disk =
        json_array_get(json_object_get(entry, "redefined_disks"), 0);

    /* With shared disks, a standby takes the paths from the primary. */
    if (!disk || !json_is_true(json_object_get(entry, "redefined")) ||
        !vm->pair.consensus.record.replicated) {
        return false;
    }
    snprintf(ret_reason, KMR_REASON_MAX,
             "the definition no longer names %.150s for disk %.32s",
             kmr_json_string(disk, "current"), kmr_json_string(disk, "disk"));
    return true;
}

void kmr_definition_watch_start(struct kmr_daemon *daemon)
{
    daemon->definitions = g_new0(struct kmr_definition_watch, 1);
    kmr_timer_start(&daemon->definitions->timer, TICK_MS, on_tick, daemon);
}

void kmr_definition_watch_stop(struct kmr_daemon *daemon)
{
    g_autofree struct kmr_definition_watch *watch =
        g_steal_pointer(&daemon->definitions);

    if (watch) {
        kmr_timer_stop(&watch->timer);
        kmr_child_cancel(watch->child);
        json_decref(watch->differences);
    }
}
