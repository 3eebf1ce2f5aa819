/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file authorizes and routes the requests of local clients: kemarictl, the
 * agents that call it, and kemari-mced. A request is an argument vector, and a
 * reply has an exit status, an output and an error text. See
 * kemarid/README.md.
 */
#include "daemon/client_request.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "common/readers.h"
#include "common/throwaway.h"
#include "core/network.h"
#include "core/suspension.h"
#include "core/text.h"
#include "core/vm_state.h"
#include "core/wire.h"
#include "daemon/broadcast.h"
#include "daemon/chronicle.h"
#include "daemon/cluster_task.h"
#include "daemon/emulator_request.h"
#include "daemon/hardware_report.h"
#include "daemon/health_query.h"
#include "daemon/history_query.h"
#include "daemon/move_request.h"
#include "daemon/notify.h"
#include "daemon/online_verify.h"
#include "daemon/peer_fence.h"
#include "daemon/pending_request.h"
#include "daemon/persist.h"
#include "daemon/qemu_binary.h"
#include "daemon/quorum_request.h"
#include "daemon/reader_socket.h"
#include "daemon/rebalance_request.h"
#include "daemon/replica_admin.h"
#include "daemon/replica_mismatch.h"
#include "daemon/resource_action.h"
#include "daemon/status.h"
#include "daemon/status_json.h"
#include "daemon/vm.h"
#include "state/recorder.h"
#include "daemon/qemu_process.h"

#define MOVE_TIMEOUT_MS 20000u
#define RESET_TIMEOUT_MS 10000u

struct request {
    struct kmr_daemon *daemon;
    struct kmr_ipc_client *client;
    int argc; /* The arguments do not include the request's name. */
    const char *const *argv;
    struct kmr_vm *vm; /* the VM that argv[0] names, or NULL */
};

static void reply(const struct request *req, int code, const char *error)
{
    kmr_ipc_reply(req->client, code, "", error);
}

/*
 * Stops every local instance, which hands the guests over. Pacemaker does this
 * before a node shuts down, except in maintenance mode, where libvirt would
 * kill the guests. The request fails while any QEMU remains.
 */
static void evacuate(const struct request *req)
{
    char text[KMR_REASON_MAX] = "";

    for (unsigned i = 0; i < req->daemon->vm_count; i++) {
        struct kmr_vm *vm = req->daemon->vms[i];
        struct kmr_event event = { .type = KMR_EVENT_STOP,
                                   .stop.hand_over = true,
                                   .stop.end = KMR_END_NODE_SHUTDOWN };

        if (!kmr_phase_has_qemu(vm->pair.phase)) {
            continue;
        }
        /* A QEMU may have outlived Pacemaker's stop. */
        if (vm->pair.want != KMR_WANT_STOPPED || vm->pair.end == KMR_END_NONE) {
            kmr_vm_step(vm, &event);
        }
        kmr_text_add(text, sizeof(text),
                     text[0] ? " " : "still running on this node: ");
        kmr_text_add(text, sizeof(text), vm->pair.vm);
    }
    kmr_ipc_reply(req->client, text[0] ? 1 : 0, "", text);
}

/*
 * Writes the recent state machine events of all VMs to a file, and replies with
 * its path.
 */
static void save_recording(const struct request *req)
{
    int err = kmr_recorder_write(req->daemon->recorder, KMR_RECORDING);

    kmr_ipc_reply(req->client, err ? 1 : 0, err ? "" : KMR_RECORDING "\n",
                  err ? strerror(-err) : "");
}

/* A network that nobody has checked is no better than a faulty one. */
static bool risks_network(const struct kmr_network_verdict *network)
{
    return network->move == KMR_NETWORK_MOVE_REFUSED ||
           (network->state == KMR_NETWORK_UNCHECKED && network->reason[0]);
}

/*
 * Moves the guest to its standby: by a handover, or by a forced takeover from
 * the last committed checkpoint. The reply waits for the change of owner. Such
 * a pending request has no target node, and ignores KMR_STUCK_SHUTDOWN.
 */
static void move_vm(const struct request *req, enum kmr_msg_type type,
                    bool apply)
{
    struct kmr_vm *vm = req->vm;
    struct kmr_msg msg = { .type = type };
    const struct kmr_record *record = &vm->pair.consensus.record;
    char text[KMR_REASON_MAX + KMR_VM_MAX + KMR_NODE_MAX + 64];
    struct kmr_network_verdict network;
    struct kmr_status_view view;

    kmr_status_get_view(vm, &view);
    kmr_status_evaluate_network(vm, &view, &network);
    /*
     * A move needs quorum, and a standby that is in the ownership record
     * (PAIRED) and is healthy. A handover is also refused if the guest
     * may lose its network. The request is broadcast, since the QEMUs may be
     * on other nodes.
     */
    if (!req->daemon->group.joined) {
        reply(req, 1, KMR_TEXT_NO_CLUSTER);
    } else if (!req->daemon->group.quorate) {
        reply(req, 1, KMR_TEXT_NO_QUORUM);
    } else if (record->mode != KMR_MODE_PAIRED) {
        /*
         * `best` is the owner's status, else the standby's, else this node's.
         */
        kmr_vm_state_explain_no_standby(vm->pair.vm,
                                        (enum kmr_phase)view.best->phase,
                                        view.node, view.best->reason_code,
                                        view.best->reason, text, sizeof(text));
        reply(req, 1, text);
    } else if (kmr_status_refuses_move(&view, text, sizeof(text))) {
        reply(req, 1, text);
    } else if (type == KMR_MSG_HANDOVER && risks_network(&network)) {
        snprintf(text, sizeof(text),
                 "not moved: %s\nTo move it anyway: kemarictl takeover %s",
                 network.reason, vm->pair.vm);
        reply(req, 1, text);
    } else if (!apply) {
        reply(req, 0, "");
    } else if (kmr_pending_request_add(req->client, vm, KMR_ACTION_HANDOVER,
                                       MOVE_TIMEOUT_MS, record->owner.id, "",
                                       KMR_STUCK_SHUTDOWN)) {
        kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
        kmr_text_set(msg.reason, sizeof(msg.reason), "by an operator");
        kmr_broadcast_message(req->daemon, &msg);
    }
}

/*
 * Asks the owner's node to suspend the protection for argv[1] seconds, or to
 * resume it for "0". The client finds the result in the status.
 */
static void suspend(const struct request *req)
{
    struct kmr_msg msg = { .type = KMR_MSG_SUSPEND };
    guint64 seconds;

    if (!g_ascii_string_to_unsigned(req->argv[1], 10, 0, KMR_SUSPENSION_MAX_S,
                                    &seconds, NULL)) {
        reply(req, 2, "usage: suspend VM SECONDS");
    } else if (!req->daemon->group.joined) {
        reply(req, 1, KMR_TEXT_NO_CLUSTER);
    } else {
        kmr_text_set(msg.vm, sizeof(msg.vm), req->vm->pair.vm);
        msg.suspend_s = (uint32_t)seconds;
        kmr_broadcast_message(req->daemon, &msg);
        reply(req, 0, "");
    }
}

/* Resets a guest that runs on this node. The reply waits for QEMU's. */
static void reset(const struct request *req)
{
    const char *refusal = kmr_guest_fault_why_no_reset(&req->vm->pair);

    if (refusal) {
        reply(req, 1, refusal);
    } else if (kmr_pending_request_add(req->client, req->vm, KMR_ACTION_RESET,
                                       RESET_TIMEOUT_MS, "", "",
                                       KMR_STUCK_SHUTDOWN)) {
        kmr_vm_step(req->vm, &(struct kmr_event){ .type = KMR_EVENT_RESET });
    }
}

/* Kills a guest on this node. The client has disabled its resource. */
static void destroy(const struct request *req)
{
    enum kmr_phase phase;

    kmr_vm_step(req->vm, &(struct kmr_event){ .type = KMR_EVENT_DESTROY });
    phase = req->vm->pair.phase;
    if (kmr_phase_has_qemu(phase) && phase != KMR_PHASE_KILLING) {
        reply(req, 1, "the guest is starting, or has just moved");
    } else {
        reply(req, 0, "");
    }
}

/* Replies with `json`, and frees it. NULL means out of memory. */
static void reply_json(const struct request *req, char *json)
{
    kmr_ipc_reply(req->client, json ? 0 : 1, json ? json : "",
                  json ? "" : "out of memory");
    free(json);
}

/* Ends the wait for a new standby, which only the primary's node invites. */
static void resync(const struct request *req)
{
    g_autofree char *error = NULL;
    struct kmr_status_view view;

    kmr_status_get_view(req->vm, &view);
    if (!view.node[0]) {
        error = g_strdup_printf("%s has no primary; see: kemarictl status %s",
                                req->argv[0], req->argv[0]);
    } else if (strcmp(view.node, req->daemon->config.node_name) != 0) {
        error = g_strdup_printf("%s runs on %s; run there: kemarictl resync %s",
                                req->argv[0], view.node, req->argv[0]);
    } else {
        kmr_vm_step(req->vm, &(struct kmr_event){ .type = KMR_EVENT_RESYNC });
    }
    reply(req, error ? 1 : 0, error ? error : "");
}

static bool has_option(const struct request *req, const char *option)
{
    for (int i = 0; i < req->argc; i++) {
        if (strcmp(req->argv[i], option) == 0) {
            return true;
        }
    }
    return false;
}

static void check_boot(const struct request *req)
{
    kmr_replica_admin_check_boot(req->vm, req->client,
                                 kmr_ipc_value(req->argc, req->argv, "config"),
                                 kmr_ipc_value(req->argc, req->argv, "origin"));
}

static void check_replica(const struct request *req)
{
    kmr_replica_admin_check(req->vm, req->client);
}

static void choose_replica(const struct request *req)
{
    kmr_replica_admin_choose(req->vm, req->client);
}

static void discard(const struct request *req)
{
    kmr_replica_admin_discard(req->vm, req->client,
                              has_option(req, "--accept-data-loss"));
}

static void doctor(const struct request *req)
{
    kmr_cluster_task_request(req->daemon, req->client, NULL);
}

static void emulators(const struct request *req)
{
    kmr_emulator_request_list(req->daemon, req->client);
}

static void events(const struct request *req)
{
    reply_json(req, kmr_status_json_events(req->daemon,
                                           req->vm ? req->argv[0] : NULL));
}

static void fence(const struct request *req)
{
    kmr_peer_fence_request(req->daemon, req->client, req->argc, req->argv);
}

static void force_boot(const struct request *req)
{
    /* Only a restore of all disks is known to rewrite the lost sectors. */
    if (has_option(req, "--restored") &&
        !kmr_phase_has_qemu(req->vm->pair.phase)) {
        kmr_mismatch_reset(req->vm);
    }
    kmr_replica_admin_force_boot(req->vm, req->client,
                                 has_option(req, "--accept-data-loss"));
}

static void force_quorum(const struct request *req)
{
    kmr_quorum_request_force(req->vm, req->client,
                             req->argc > 1 ? req->argv[1] : NULL);
}

static void forget(const struct request *req)
{
    int err = kmr_throwaway_is(req->argv[0])
                  ? kmr_vm_forget(req->daemon, req->argv[0])
                  : -EPERM;

    reply(req, err ? 1 : 0, err ? strerror(-err) : "");
}

static void undefine(const struct request *req)
{
    const char *name = req->argv[0];
    const char *to = kmr_ipc_value(req->argc, req->argv, "copy");
    const struct kmr_vm *vm = kmr_vm_lookup(req->daemon, name, false);
    g_autofree char *mismatches = g_strconcat(name, ".mismatches", NULL);
    int err = !vm || kmr_pair_is_dormant(&vm->pair) ? 0 : -EBUSY;

    if (!kmr_text_is_name(name) || (*to && !kmr_text_is_name(to))) {
        reply(req, 2, "invalid VM name");
        return;
    }
    if (*to && has_option(req, "--dry-run")) {
        /* A faster node's copy would make this one a new voter. */
        kmr_vm_ignore(req->daemon, to);
    } else if (!err && *to) {
        err = kmr_persist_copy(req->daemon, name, to,
                               kmr_ipc_value(req->argc, req->argv, "resource"));
    } else if (!err && !has_option(req, "--dry-run")) {
        err = kmr_vm_forget(req->daemon, name);
    }
    if (!err && has_option(req, "--history")) {
        g_datalist_remove_data(&req->daemon->file_texts, mismatches);
    }
    kmr_ipc_reply(req->client, err ? EX_TEMPFAIL : 0,
                  vm ? "{\"known\": true}" : "{}",
                  err ? "it is not at rest on all nodes" : "");
}

static void check_move(const struct request *req)
{
    bool forced = strcmp(req->argv[1], "takeover") == 0;

    move_vm(req, forced ? KMR_MSG_TAKEOVER : KMR_MSG_HANDOVER, false);
}

static void handover(const struct request *req)
{
    move_vm(req, KMR_MSG_HANDOVER, true);
}

static void hardware(const struct request *req)
{
    kmr_hardware_report_request(req->daemon, req->client, req->argc, req->argv);
}

static void health(const struct request *req)
{
    kmr_health_query_reply(req->daemon, req->client);
}

static void history(const struct request *req)
{
    kmr_history_query_request(req->daemon, req->client, req->argv);
}

static void notify(const struct request *req)
{
    kmr_notify_test(req->daemon, req->client);
}

static void record_event(const struct request *req)
{
    kmr_chronicle_request(req->daemon, req->client, req->argv);
}

static void move(const struct request *req)
{
    kmr_move_request_send(req->vm, req->client, req->argc, req->argv);
}

static void promote_early(const struct request *req)
{
    struct kmr_event event = { .type = KMR_EVENT_PROMOTE,
                               .promote.early = true };

    kmr_qemu_check_unmanaged(req->vm);
    kmr_vm_step(req->vm, &event);
    reply(req, 0, "");
}

static void rebalance(const struct request *req)
{
    kmr_rebalance_request_plan(req->daemon, req->client,
                               kmr_ipc_value(req->argc, req->argv, "bound"));
}

static void resource(const struct request *req)
{
    kmr_resource_action_request(req->daemon, req->client, req->argv[0],
                                req->argv[1], req->argc - 2, req->argv + 2);
}

static void status(const struct request *req)
{
    reply_json(req, kmr_status_json_pairs(req->daemon,
                                          req->vm ? req->argv[0] : NULL));
}

static void takeover(const struct request *req)
{
    move_vm(req, KMR_MSG_TAKEOVER, true);
}

static void task(const struct request *req)
{
    kmr_cluster_task_request(req->daemon, req->client, req->argv[0]);
}

static void upgrade(const struct request *req)
{
    kmr_qemu_binary_upgrade(req->vm, kmr_release_parse(req->argv[1], NULL));
    reply(req, 0, "");
}

static void verify(const struct request *req)
{
    kmr_online_verify_request(req->client, req->vm, req->argc - 1,
                              req->argv + 1);
}

/* ---- privileges and routing ---- */

static bool always(const struct request *req)
{
    (void)req;
    return true;
}

static bool to_query(const struct request *req)
{
    return has_option(req, "--list") || has_option(req, "--status");
}

/* Pacemaker lets that group drain a node anyway. */
static bool to_drain(const struct request *req)
{
    return kmr_ipc_value(req->argc, req->argv, "id")[0] == '\0' &&
           kmr_ipc_value(req->argc, req->argv, "to")[0] == '\0';
}

static bool to_log_command(const struct request *req)
{
    return strcmp(req->argv[0], "command") == 0;
}

static bool to_compare(const struct request *req)
{
    return strcmp(req->argv[1], kmr_verify_action_text(KMR_VERIFY_COMPARE)) ==
               0 ||
           strcmp(req->argv[1], kmr_verify_action_text(KMR_VERIFY_CANCEL)) == 0;
}

static bool to_gather(const struct request *req)
{
    return kmr_cluster_task_only_reads(req->argv[0]);
}

/*
 * A request is for root only, unless `haclient` opens it to that group. Never
 * open one that can stop a guest or a node, start a domain, write to a disk, or
 * override the ownership record.
 *
 * A reader's command runs as root, but may send only what `reads`. Such a
 * request changes nothing, and its reply has no secret.
 */
static const struct route {
    const char *name;
    void (*handle)(const struct request *req);
    int args; /* the least number of arguments */
    bool vm;  /* The first argument, if there is one, names a known VM. */
    bool (*haclient)(const struct request *req);
    bool (*reads)(const struct request *req);
} routes[] = {
    { "check-boot", check_boot, .args = 1, .vm = true },
    { "check-move", check_move, .args = 2, .vm = true, .haclient = always },
    { "check-replica", check_replica, .args = 1, .vm = true },
    { "choose-replica", choose_replica, .args = 1, .vm = true },
    { "destroy", destroy, .args = 1, .vm = true },
    { "discard", discard, .args = 1, .vm = true },
    { "doctor", doctor, .args = 0, .haclient = always, .reads = always },
    { "emulators", emulators, .args = 0, .haclient = always, .reads = always },
    { "evacuate", evacuate, .args = 0 },
    { "events", events, .args = 0, .vm = true, .haclient = always,
      .reads = always },
    { "fence", fence, .args = 0, .haclient = to_query },
    { "force-boot", force_boot, .args = 1, .vm = true },
    { "force-quorum", force_quorum, .args = 1, .vm = true },
    { "forget", forget, .args = 1 },
    { "handover", handover, .args = 1, .vm = true, .haclient = always },
    { "hardware", hardware, .args = 0 },
    { "health", health, .args = 0, .haclient = always, .reads = always },
    { "history", history, .args = 5, .haclient = always, .reads = always },
    { "move", move, .args = 2, .vm = true, .haclient = to_drain },
    { "notify", notify, .args = 0 },
    { "promote-early", promote_early, .args = 1, .vm = true },
    { "rebalance", rebalance, .args = 0, .haclient = always, .reads = always },
    { "record", record_event, .args = 5, .haclient = to_log_command },
    { "recording", save_recording, .args = 0 },
    { "reset", reset, .args = 1, .vm = true },
    { "resource", resource, .args = 2 },
    { "resync", resync, .args = 1, .vm = true, .haclient = always },
    { "status", status, .args = 0, .vm = true, .haclient = always,
      .reads = always },
    { "suspend", suspend, .args = 2, .vm = true },
    { "takeover", takeover, .args = 1, .vm = true },
    { "task", task, .args = 1, .reads = to_gather },
    { "undefine", undefine, .args = 1 },
    { "upgrade", upgrade, .args = 2, .vm = true },
    { "verify", verify, .args = 4, .vm = true, .haclient = to_compare },
};

void kmr_client_request_handle(struct kmr_ipc_client *client, int argc,
                               const char *const *argv, void *user)
{
    struct request req = { user, client, argc - 1, argv + 1, NULL };
    const struct route *route = NULL;

    for (size_t i = 0; argc > 0 && i < G_N_ELEMENTS(routes); i++) {
        if (strcmp(argv[0], routes[i].name) == 0) {
            route = &routes[i];
        }
    }
    if (!route || req.argc < route->args) {
        reply(&req, 2, route ? "too few arguments" : "unknown command");
        return;
    }
    if (kmr_reader_socket_serves(kmr_ipc_pid(client)) &&
        !(route->reads && route->reads(&req))) {
        reply(&req, 1,
              "permission denied: the group " KMR_READERS_GROUP
              " may only look");
        return;
    }
    if (!kmr_ipc_is_root(client) &&
        !(route->haclient && route->haclient(&req))) {
        reply(&req, 1,
              "permission denied: only root may run this command; "
              "members of " KMR_IPC_GROUP " may view the status and hand over");
        return;
    }
    /* Where the VM is optional, an empty name stands for all VMs. */
    if (route->vm && (route->args > 0 || (req.argc > 0 && req.argv[0][0]))) {
        req.vm = kmr_vm_lookup(req.daemon, req.argv[0], false);
        if (!req.vm) {
            g_autofree char *error =
                g_strdup_printf("no such VM: %.100s", req.argv[0]);

            reply(&req, 1, error);
            return;
        }
    }
    route->handle(&req);
}
