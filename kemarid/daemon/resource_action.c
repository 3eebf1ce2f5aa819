/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "daemon/pending_request.h"
#include "daemon/local_replica.h"
#include "core/text.h"

/* The agent's actions and kemarictl's commands. */

#define TIMEOUT_MS 20000u
#define TIMEOUT_MAX_MS 3600000u

static struct agent {
    bool first_monitor; /* the next one is the first after an action */
} per_vm[KMR_VMS_MAX];

static void reply(struct kmr_ipc_client *client, int code, const char *err)
{
    kmr_ipc_reply(client, code, "", err);
}

/* Without an instance's number. */
static size_t resource_len(const char *resource)
{
    return strcspn(resource, ":");
}

/*
 * A copy of an XML whose <name> was not changed: what Pacemaker wants of its
 * resource must not happen to the guest of the first one. True: answered.
 */
static bool is_of_another(struct kmr_ipc_client *client,
                          const struct kmr_vm *vm, enum action action,
                          const char *resource)
{
    size_t len = resource_len(resource);
    char text[KMR_REASON_MAX];

    if (len == 0 || vm->resource[0] == '\0' ||
        vm->pair.want == KMR_WANT_STOPPED ||
        (strlen(vm->resource) == len &&
         memcmp(vm->resource, resource, len) == 0)) {
        return false;
    }
    snprintf(text, sizeof(text),
             "%.64s is the VM of the resource %.64s: does the XML of %.*s have "
             "the right <name>?",
             vm->pair.vm, vm->resource, (int)(len < 64 ? len : 64), resource);
    reply(client,
          action == ACTION_MONITOR ? KMR_OCF_NOT_RUNNING
          : action == ACTION_STOP || action == ACTION_DEMOTE ||
                  action == ACTION_NOTIFY
              ? KMR_OCF_SUCCESS
              : KMR_OCF_ERR_CONFIGURED,
          text);
    return true;
}

static void set_resource(struct kmr_vm *vm, const char *resource)
{
    size_t len = resource_len(resource);

    if (len > 0 && len < sizeof(vm->resource)) {
        memcpy(vm->resource, resource, len);
        vm->resource[len] = '\0';
    }
}

static void set_parameters(struct kmr_vm *vm, int argc, const char *const *argv)
{
    struct kmr_disks *disks = &vm->pair.disks;

    kmr_text_set(vm->config, sizeof(vm->config),
                 kmr_ipc_value(argc, argv, "config"));
    disks->replicated = strcmp(kmr_ipc_value(argc, argv, "disks"), "own") == 0;
    disks->reserved =
        strcmp(kmr_ipc_value(argc, argv, "disks"), "reserved") == 0;
    kmr_text_set(disks->origin, sizeof(disks->origin),
                 kmr_ipc_value(argc, argv, "origin"));
}

static enum kmr_if_stuck if_stuck(int argc, const char *const *argv)
{
    const char *word = kmr_ipc_value(argc, argv, "if-stuck");

    return strcmp(word, "report") == 0    ? KMR_STUCK_REPORT
           : strcmp(word, "end-now") == 0 ? KMR_STUCK_END_NOW
                                          : KMR_STUCK_END;
}

static void monitor(struct kmr_ipc_client *client, struct kmr_vm *vm,
                    bool probe)
{
    char reason[KMR_REASON_MAX] = "";
    int code;

    code = kmr_ocf_monitor(&vm->pair, probe, reason);
    if (!vm->shell->config.degraded_monitor ||
        (!probe && OWN(vm).first_monitor)) {
        /*
         * Pacemaker 2.1.5 keeps a recurring monitor "pending" for ever when
         * its first result is a degraded one; after a stop that entry makes
         * it take another node's instance for an orphan, and stop it. And when
         * its DC dies while the last result is one, the next DC waits 80 s for
         * the end of that monitor, and what it does then rests on roles that
         * are long over.
         */
        code = code == KMR_OCF_DEGRADED            ? KMR_OCF_SUCCESS
               : code == KMR_OCF_DEGRADED_PROMOTED ? KMR_OCF_RUNNING_PROMOTED
                                                   : code;
    }
    if (!probe) {
        OWN(vm).first_monitor = false;
    }
    if (code != KMR_OCF_NOT_RUNNING && code != KMR_OCF_SUCCESS &&
        code != KMR_OCF_RUNNING_PROMOTED && !vm->shell->group.joined) {
        kmr_text_add(reason, sizeof(reason), " (no corosync)");
    }
    reply(client, code, reason);
}

/* An action that waits for the operator's XML: it has to be there, and in
 * order, before anything begins. */
struct waiting {
    struct kmr_daemon *shell;
    struct kmr_ipc_client *client;
    enum action action;
    bool disks; /* a claim to boot would make all other copies stale */
    char name[KMR_VM_MAX];
    int argc;
    char *argv[KMR_IPC_ARGS_MAX];
};

static void waiting_free(struct waiting *waiting)
{
    for (int i = 0; i < waiting->argc; i++) {
        g_free(waiting->argv[i]);
    }
    g_free(waiting);
}

static void resource(struct kmr_daemon *shell, struct kmr_ipc_client *client,
                     enum action action, const char *name, int argc,
                     const char *const *argv, bool checked);

static void on_xml(const struct kmr_child_result *result, void *user)
{
    struct waiting *waiting = user;
    const char *const *argv = (const char *const *)waiting->argv;
    char reason[KMR_REASON_MAX] = "";
    int code =
        kmr_domain_config_check(waiting->name,
                                kmr_ipc_value(waiting->argc, argv, "config"),
                                result, reason);
    struct kmr_vm *vm = kmr_vm_lookup(waiting->shell, waiting->name, false);

    if (code && waiting->disks && vm && vm->pair.want != KMR_WANT_STOPPED &&
        !kmr_phase_has_qemu(vm->pair.phase)) {
        struct kmr_event event = { .type = KMR_EVENT_PROMOTE,
                                   .promote.disks_unusable = true };

        kmr_text_set(event.reason, sizeof(event.reason), reason);
        kmr_vm_step(vm, &event);
        code = KMR_OCF_ERR_GENERIC;
    }
    if (code) {
        reply(waiting->client, code, reason);
    } else {
        resource(waiting->shell, waiting->client, waiting->action,
                 waiting->name, waiting->argc, argv, true);
    }
    waiting_free(waiting);
}

static void check_first(struct kmr_vm *vm, struct kmr_ipc_client *client,
                        enum action action, int argc, const char *const *argv,
                        uint64_t timeout_ms)
{
    struct waiting *waiting = g_new(struct waiting, 1);
    const char *path = kmr_ipc_value(argc, argv, "config");
    int err;

    *waiting = (struct waiting){
        .shell = vm->shell, .client = client, .action = action, .argc = argc
    };
    kmr_text_set(waiting->name, sizeof(waiting->name), vm->pair.vm);
    waiting->disks = action == ACTION_PROMOTE && vm->pair.disks.replicated;
    for (int i = 0; i < argc; i++) {
        waiting->argv[i] = g_strdup(argv[i]);
    }
    err = kmr_domain_config_read(path, (uint32_t)timeout_ms, on_xml, waiting,
                                 NULL);
    if (err) {
        reply(client,
              err == -EINVAL ? KMR_OCF_ERR_CONFIGURED : KMR_OCF_ERR_GENERIC,
              err == -EINVAL ? "config: not an absolute path" : strerror(-err));
        waiting_free(waiting);
    }
}

static void resource(struct kmr_daemon *shell, struct kmr_ipc_client *client,
                     enum action action, const char *name, int argc,
                     const char *const *argv, bool checked)
{
    static const enum kmr_event_type events[] = {
        [ACTION_START] = KMR_EVENT_START,
        [ACTION_STOP] = KMR_EVENT_STOP,
        [ACTION_PROMOTE] = KMR_EVENT_PROMOTE,
        [ACTION_DEMOTE] = KMR_EVENT_DEMOTE,
        [ACTION_MIGRATE_TO] = KMR_EVENT_MIGRATE_TO,
        [ACTION_MIGRATE_FROM] = KMR_EVENT_MIGRATE_FROM,
    };
    const char *target = kmr_ipc_value(argc, argv, "migrate-target");
    uint64_t timeout_ms =
        strtoull(kmr_ipc_value(argc, argv, "timeout-ms"), NULL, 10);
    struct kmr_event event = { .type = KMR_EVENT_TICK };
    bool needed = action == ACTION_START || action == ACTION_PROMOTE ||
                  action == ACTION_MIGRATE_FROM;
    struct kmr_vm *vm;
    int code;

    if (timeout_ms == 0 || timeout_ms > TIMEOUT_MAX_MS) {
        timeout_ms = TIMEOUT_MS;
    }
    vm = kmr_vm_lookup(shell, name, needed);
    if (!vm) {
        code = action == ACTION_MONITOR ? KMR_OCF_NOT_RUNNING
               : action == ACTION_STOP || action == ACTION_NOTIFY ||
                       action == ACTION_DEMOTE
                   ? KMR_OCF_SUCCESS
                   : KMR_OCF_ERR_GENERIC;
        reply(client, code,
              needed && shell->vm_count == KMR_VMS_MAX
                  ? "too many VMs are started in this cluster: disable one"
                  : "no such VM here");
        return;
    }
    if (is_of_another(client, vm, action,
                      kmr_ipc_value(argc, argv, "resource"))) {
        return;
    }
    if (needed) {
        /* What runs needs no XML: the operator may have taken it away. */
        if (!checked && !kmr_phase_has_qemu(vm->pair.phase)) {
            check_first(vm, client, action, argc, argv, timeout_ms / 2);
            return;
        }
    }
    /* A lost state file takes them along. */
    if (needed || (action == ACTION_MONITOR && vm->config[0] == '\0')) {
        set_parameters(vm, argc, argv);
    }
    if (action != ACTION_NOTIFY) {
        kmr_qemu_check_unmanaged(vm); /* it may have ended without a libvirtd */
        set_resource(vm, kmr_ipc_value(argc, argv, "resource"));
    }
    if (vm->pair.nonpromotable && vm->pair.want != KMR_WANT_STOPPED &&
        (action == ACTION_MONITOR || action == ACTION_NOTIFY) &&
        strcmp(kmr_ipc_value(argc, argv, "promotable"), "1") == 0) {
        /* made promotable while it runs: Pacemaker starts nothing for that */
        event.type = KMR_EVENT_START;
        kmr_vm_step(vm, &event);
    }
    switch (action) {
    case ACTION_MONITOR:
        monitor(client, vm,
                strcmp(kmr_ipc_value(argc, argv, "interval-ms"), "0") == 0);
        return;
    case ACTION_NOTIFY:
        reply(client, KMR_OCF_SUCCESS, "");
        return;
    case ACTION_MIGRATE_TO:
        if (!kmr_text_is_name(target) || strlen(target) >= KMR_NODE_MAX) {
            reply(client, KMR_OCF_ERR_GENERIC, "migrate_to: no target");
            return;
        }
        break;
    default:
        break;
    }
    if (action == ACTION_PROMOTE && vm->pair.want == KMR_WANT_STOPPED) {
        reply(client, KMR_OCF_NOT_RUNNING, "not started here");
        return;
    }
    OWN(vm).first_monitor = true;
    event.type = events[action];
    if (action == ACTION_START) {
        event.start.nonpromotable =
            strcmp(kmr_ipc_value(argc, argv, "promotable"), "0") == 0;
    } else if (action == ACTION_PROMOTE) {
        event.promote.timeout_ms = (uint32_t)timeout_ms;
    } else if (action == ACTION_DEMOTE) {
        event.demote.shutdown_ms = kmr_pending_request_shutdown_ms(timeout_ms);
        event.demote.hand_over = kmr_action_intent_is_handover(vm, argc, argv);
        event.demote.mistaken =
            kmr_ipc_value(argc, argv, "mistaken")[0] != '\0' &&
            kmr_pair_hosts_guest(&vm->pair);
    } else if (action == ACTION_STOP) {
        event.stop.shutdown_ms = kmr_pending_request_shutdown_ms(timeout_ms);
        event.stop.hand_over = kmr_action_intent_others_stay(shell, argc, argv);
        event.stop.waits = kmr_ipc_value(argc, argv, "waits")[0] != '\0';
    } else if (action == ACTION_MIGRATE_TO) {
        kmr_text_set(event.migrate_to.node, sizeof(event.migrate_to.node),
                     target);
    }
    if (action == ACTION_DEMOTE && event.demote.mistaken) {
        kmr_vm_step(vm, &event);
        reply(client, KMR_OCF_SUCCESS, "");
    } else if (kmr_pending_request_add(client, vm, action, timeout_ms,
                                       vm->pair.instance, target,
                                       if_stuck(argc, argv))) {
        kmr_vm_step(vm, &event);
    }
}

/* A handover, or by force: a takeover from the last committed checkpoint. */
static void move_vm(struct kmr_daemon *shell, struct kmr_ipc_client *client,
                    struct kmr_vm *vm, enum kmr_msg_type type)
{
    struct kmr_msg msg = { .type = type };
    const struct kmr_record *record = &vm->pair.consensus.record;
    char text[KMR_REASON_MAX + KMR_VM_MAX + KMR_NODE_MAX + 64];
    struct kmr_net_verdict network;
    struct kmr_status_view view;

    kmr_status_get_view(vm, &view);
    kmr_status_evaluate_network(&view, &network);
    if (!shell->group.joined) {
        reply(client, 1, KMR_TEXT_NO_CLUSTER);
    } else if (!shell->group.quorate) {
        reply(client, 1, KMR_TEXT_NO_QUORUM);
    } else if (record->mode != KMR_MODE_PAIRED) {
        kmr_state_explain_no_standby(vm->pair.vm,
                                     (enum kmr_phase)view.best->phase,
                                     view.node, view.best->reason_code,
                                     view.best->reason, text, sizeof(text));
        reply(client, 1, text);
    } else if (type == KMR_MSG_HANDOVER &&
               network.move == KMR_NET_MOVE_REFUSED) {
        snprintf(
            text, sizeof(text),
            "not moved: %s\nTo move it all the same: kemarictl takeover %s",
            network.reason, vm->pair.vm);
        reply(client, 1, text);
    } else if (kmr_pending_request_add(client, vm, ACTION_HANDOVER, TIMEOUT_MS,
                                       record->owner.id, "", KMR_STUCK_END)) {
        kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
        kmr_text_set(msg.reason, sizeof(msg.reason), "by an operator");
        kmr_broadcast_message(shell, &msg);
    }
}

static void show(struct kmr_ipc_client *client, char *json)
{
    kmr_ipc_reply(client, json ? 0 : 1, json ? json : "",
                  json ? "" : "out of memory");
    free(json);
}

void kmr_client_request_handle(struct kmr_ipc_client *client, int argc,
                               const char *const *argv, void *user)
{
    static const char *const names[] = {
#define X(name, text) text,
        ACTIONS(X)
#undef X
    };
    struct kmr_daemon *shell = user;
    const char *what = argc > 0 ? argv[0] : "";
    const char *name = argc > 1 && argv[1][0] ? argv[1] : NULL;
    bool accepted = argc > 2 && strcmp(argv[2], "--accept-data-loss") == 0;
    struct kmr_vm *vm;

    if (!kmr_ipc_is_root(client) && kmr_operator_needs_root(argc, argv)) {
        reply(client, 1,
              "only root may do that; the group " KMR_IPC_GROUP
              " may look, and hand over");
        return;
    }
    if (strcmp(what, "resource") == 0 && argc >= 3) {
        for (unsigned i = 0; i < ACTION_COUNT; i++) {
            if (strcmp(names[i], argv[1]) == 0) {
                resource(shell, client, (enum action)i, argv[2], argc - 3,
                         argv + 3, false);
                return;
            }
        }
        reply(client, 3, "unknown action");
        return;
    }
    if (strcmp(what, "fence") == 0) {
        kmr_peer_fence_request(shell, client, argc - 1, argv + 1);
        return;
    }
    if (strcmp(what, "hardware") == 0) {
        kmr_hardware_report_request(shell, client, argc - 1, argv + 1);
        return;
    }
    vm = name ? kmr_vm_lookup(shell, name, false) : NULL;
    if (name && !vm) {
        char text[KMR_REASON_MAX];

        snprintf(text, sizeof(text), "no such VM: %.100s", name);
        reply(client, 1, text);
    } else if (strcmp(what, "status") == 0) {
        show(client, kmr_status_json_pairs(shell, name));
    } else if (strcmp(what, "events") == 0) {
        show(client, kmr_status_json_events(shell, name));
    } else if (strcmp(what, "health") == 0) {
        kmr_health_query_reply(shell, client);
    } else if (strcmp(what, "doctor") == 0) {
        kmr_cluster_doctor_request(shell, client);
    } else if (strcmp(what, "evacuate") == 0) {
        kmr_operator_evacuate(shell, client);
    } else if (strcmp(what, "recording") == 0) {
        kmr_operator_recording(shell, client);
    } else if (vm && strcmp(what, "verify") == 0) {
        kmr_online_verify_request(client, vm, argc - 2, argv + 2);
    } else if (vm && strcmp(what, "handover") == 0) {
        move_vm(shell, client, vm, KMR_MSG_HANDOVER);
    } else if (vm && strcmp(what, "takeover") == 0) {
        move_vm(shell, client, vm, KMR_MSG_TAKEOVER);
    } else if (vm && strcmp(what, "force-boot") == 0) {
        kmr_replica_admin_force_boot(vm, client, accepted);
    } else if (vm && strcmp(what, "discard") == 0) {
        kmr_replica_admin_discard(vm, client, accepted);
    } else if (vm && strcmp(what, "resync") == 0) {
        struct kmr_event event = { .type = KMR_EVENT_RESYNC };

        kmr_vm_step(vm, &event);
        reply(client, 0, "");
    } else {
        reply(client, 2, "unknown command");
    }
}
