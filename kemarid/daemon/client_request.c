/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file authorizes and routes the requests of local clients: kemarictl, the
 * agents that call it, and kemari-mced. A request is an argument vector, and a
 * reply has an exit status, an output and an error text. See
 * docs/develop/internal-interfaces.md.
 */
#include "daemon/client_request.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/network.h"
#include "core/suspension.h"
#include "core/text.h"
#include "core/vm_state.h"
#include "core/wire.h"
#include "daemon/broadcast.h"
#include "daemon/cluster_task.h"
#include "daemon/hardware_report.h"
#include "daemon/health_query.h"
#include "daemon/online_verify.h"
#include "daemon/peer_fence.h"
#include "daemon/pending_request.h"
#include "daemon/qemu_binary.h"
#include "daemon/rebalance_request.h"
#include "daemon/replica_admin.h"
#include "daemon/resource_action.h"
#include "daemon/status.h"
#include "daemon/status_json.h"
#include "daemon/vm.h"
#include "state/recorder.h"

#define MOVE_TIMEOUT_MS 20000u
#define RESET_TIMEOUT_MS 10000u
#define SUSPEND_WIRE_VERSION 14

static void reply(struct kmr_ipc_client *client, int code, const char *error)
{
    kmr_ipc_reply(client, code, "", error);
}

/*
 * Returns true for the requests that can stop a guest or a node, start a domain
 * from a file, or override the ownership record, the cluster's decision on
 * which QEMU may run a guest.
 */
static bool needs_root(int argc, const char *const *argv)
{
    static const char *const privileged[] = {
        "resource",     "hardware", "takeover", "force-boot", "discard",
        "recording",    "evacuate", "upgrade",  "suspend",    "task",
        "move-standby", "reset",    "forget"
    };
    const char *command = argc > 0 ? argv[0] : "";

    for (size_t i = 0; i < sizeof(privileged) / sizeof(privileged[0]); i++) {
        if (strcmp(command, privileged[i]) == 0) {
            return true;
        }
    }
    if (strcmp(command, "verify") == 0) {
        return argc > 2 && strcmp(argv[2], "repair") == 0;
    }
    if (strcmp(command, "fence") != 0) {
        return false;
    }
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--list") == 0 ||
            strcmp(argv[i], "--status") == 0) {
            return false; /* These options only query. */
        }
    }
    return true;
}

/*
 * Stops every local instance, which hands the guests over. Pacemaker does this
 * before a node shuts down, except in maintenance mode, where libvirt would
 * kill the guests. The request fails while any QEMU remains.
 */
static void evacuate(struct kmr_daemon *daemon, struct kmr_ipc_client *client)
{
    char text[KMR_REASON_MAX] = "";

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];
        struct kmr_event event = { .type = KMR_EVENT_STOP,
                                   .stop.hand_over = true };

        if (!kmr_phase_has_qemu(vm->pair.phase)) {
            continue;
        }
        if (vm->pair.want != KMR_WANT_STOPPED) {
            kmr_vm_step(vm, &event);
        }
        kmr_text_add(text, sizeof(text),
                     text[0] ? " " : "still running on this node: ");
        kmr_text_add(text, sizeof(text), vm->pair.vm);
    }
    kmr_ipc_reply(client, text[0] ? 1 : 0, "", text);
}

/*
 * Writes the recent state machine events of all VMs to a file, and replies with
 * its path.
 */
static void save_recording(struct kmr_daemon *daemon,
                           struct kmr_ipc_client *client)
{
    int err = kmr_recorder_write(daemon->recorder, KMR_RECORDING);

    kmr_ipc_reply(client, err ? 1 : 0, err ? "" : KMR_RECORDING "\n",
                  err ? strerror(-err) : "");
}

/*
 * Moves the guest to its standby: by a handover, or by a forced takeover from
 * the last committed checkpoint. The reply waits for the change of owner. Such
 * a pending request has no target node, and ignores KMR_STUCK_SHUTDOWN.
 */
static void move_vm(struct kmr_daemon *daemon, struct kmr_ipc_client *client,
                    struct kmr_vm *vm, enum kmr_msg_type type)
{
    struct kmr_msg msg = { .type = type };
    const struct kmr_record *record = &vm->pair.consensus.record;
    char text[KMR_REASON_MAX + KMR_VM_MAX + KMR_NODE_MAX + 64];
    struct kmr_network_verdict network;
    struct kmr_status_view view;

    kmr_status_get_view(vm, &view);
    kmr_status_evaluate_network(&view, &network);
    /*
     * A move needs quorum and a standby in the ownership record (PAIRED). A
     * handover is also refused if the guest would lose its network. The request
     * is broadcast, since the QEMUs may be on other nodes.
     */
    if (!daemon->group.joined) {
        reply(client, 1, KMR_TEXT_NO_CLUSTER);
    } else if (!daemon->group.quorate) {
        reply(client, 1, KMR_TEXT_NO_QUORUM);
    } else if (record->mode != KMR_MODE_PAIRED) {
        /*
         * `best` is the owner's status, else the standby's, else this node's.
         */
        kmr_vm_state_explain_no_standby(vm->pair.vm,
                                        (enum kmr_phase)view.best->phase,
                                        view.node, view.best->reason_code,
                                        view.best->reason, text, sizeof(text));
        reply(client, 1, text);
    } else if (type == KMR_MSG_HANDOVER &&
               network.move == KMR_NETWORK_MOVE_REFUSED) {
        snprintf(text, sizeof(text),
                 "not moved: %s\nTo move it anyway: kemarictl takeover %s",
                 network.reason, vm->pair.vm);
        reply(client, 1, text);
    } else if (kmr_pending_request_add(client, vm, KMR_ACTION_HANDOVER,
                                       MOVE_TIMEOUT_MS, record->owner.id, "",
                                       KMR_STUCK_SHUTDOWN)) {
        kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
        kmr_text_set(msg.reason, sizeof(msg.reason), "by an operator");
        kmr_broadcast_message(daemon, &msg);
    }
}

/*
 * Asks the owner's node to suspend the protection for `duration` seconds, or to
 * resume it for "0". The client finds the result in the status.
 */
static void suspend_vm(struct kmr_daemon *daemon, struct kmr_ipc_client *client,
                       struct kmr_vm *vm, const char *duration)
{
    struct kmr_msg msg = { .type = KMR_MSG_SUSPEND };
    guint64 seconds;

    if (!g_ascii_string_to_unsigned(duration, 10, 0, KMR_SUSPENSION_MAX_S,
                                    &seconds, NULL)) {
        reply(client, 2, "usage: suspend VM SECONDS");
    } else if (!daemon->group.joined) {
        reply(client, 1, KMR_TEXT_NO_CLUSTER);
    } else if (kmr_group_wire_version(&daemon->group, KMR_WIRE_VERSION) <
               SUSPEND_WIRE_VERSION) {
        reply(client, 1, "a node has an older kemarid: update all nodes first");
    } else {
        kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
        msg.suspend_s = (uint32_t)seconds;
        kmr_broadcast_message(daemon, &msg);
        reply(client, 0, "");
    }
}

/* Resets a guest that runs on this node. The reply waits for QEMU's. */
static void reset_guest(struct kmr_ipc_client *client, struct kmr_vm *vm)
{
    const char *refusal = kmr_guest_fault_why_no_reset(&vm->pair);

    if (refusal) {
        reply(client, 1, refusal);
    } else if (kmr_pending_request_add(client, vm, KMR_ACTION_RESET,
                                       RESET_TIMEOUT_MS, "", "",
                                       KMR_STUCK_SHUTDOWN)) {
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_RESET });
    }
}

/* Replies with `json`, and frees it. NULL means out of memory. */
static void reply_json(struct kmr_ipc_client *client, char *json)
{
    kmr_ipc_reply(client, json ? 0 : 1, json ? json : "",
                  json ? "" : "out of memory");
    free(json);
}

void kmr_client_request_handle(struct kmr_ipc_client *client, int argc,
                               const char *const *argv, void *user)
{
    struct kmr_daemon *daemon = user;
    const char *command = argc > 0 ? argv[0] : "";
    const char *name = argc > 1 && argv[1][0] ? argv[1] : NULL;
    bool accepted = argc > 2 && strcmp(argv[2], "--accept-data-loss") == 0;
    struct kmr_vm *vm;

    if (!kmr_ipc_is_root(client) && needs_root(argc, argv)) {
        reply(client, 1,
              "permission denied: only root may run this command; "
              "members of " KMR_IPC_GROUP " may view the status and hand over");
        return;
    }
    if (strcmp(command, "resource") == 0 && argc >= 3) {
        kmr_resource_action_request(daemon, client, argv[1], argv[2], argc - 3,
                                    argv + 3);
        return;
    }
    if (strcmp(command, "fence") == 0) {
        kmr_peer_fence_request(daemon, client, argc - 1, argv + 1);
        return;
    }
    if (strcmp(command, "hardware") == 0) {
        kmr_hardware_report_request(daemon, client, argc - 1, argv + 1);
        return;
    }
    if (strcmp(command, "task") == 0 && argc == 2) {
        kmr_cluster_task_request(daemon, client, argv[1]);
        return;
    }
    if (strcmp(command, "forget") == 0 && name) {
        int err = kmr_vm_forget(daemon, name);

        reply(client, err ? 1 : 0, err ? strerror(-err) : "");
        return;
    }
    /* The remaining commands take a VM's name, which some of them require. */
    vm = name ? kmr_vm_lookup(daemon, name, false) : NULL;
    if (name && !vm) {
        char text[KMR_REASON_MAX];

        snprintf(text, sizeof(text), "no such VM: %.100s", name);
        reply(client, 1, text);
    } else if (strcmp(command, "status") == 0) {
        reply_json(client, kmr_status_json_pairs(daemon, name));
    } else if (strcmp(command, "events") == 0) {
        reply_json(client, kmr_status_json_events(daemon, name));
    } else if (strcmp(command, "health") == 0) {
        kmr_health_query_reply(daemon, client);
    } else if (strcmp(command, "doctor") == 0) {
        kmr_cluster_task_request(daemon, client, NULL);
    } else if (strcmp(command, "emulators") == 0) {
        kmr_status_send(daemon); /* This also rereads what is installed. */
        reply_json(client, kmr_qemu_binary_list(daemon));
    } else if (vm && argc == 3 && strcmp(command, "upgrade") == 0) {
        kmr_qemu_binary_upgrade(vm, kmr_release_parse(argv[2], NULL));
        reply(client, 0, "");
    } else if (strcmp(command, "rebalance") == 0) {
        kmr_rebalance_request_plan(daemon, client);
    } else if (vm && argc == 3 && strcmp(command, "move-standby") == 0) {
        kmr_rebalance_request_move(vm, client, argv[2]);
    } else if (strcmp(command, "evacuate") == 0) {
        evacuate(daemon, client);
    } else if (strcmp(command, "recording") == 0) {
        save_recording(daemon, client);
    } else if (vm && strcmp(command, "verify") == 0) {
        kmr_online_verify_request(client, vm, argc - 2, argv + 2);
    } else if (vm && strcmp(command, "handover") == 0) {
        move_vm(daemon, client, vm, KMR_MSG_HANDOVER);
    } else if (vm && strcmp(command, "takeover") == 0) {
        move_vm(daemon, client, vm, KMR_MSG_TAKEOVER);
    } else if (vm && strcmp(command, "reset") == 0) {
        reset_guest(client, vm);
    } else if (vm && strcmp(command, "force-boot") == 0) {
        kmr_replica_admin_force_boot(vm, client, accepted);
    } else if (vm && strcmp(command, "discard") == 0) {
        kmr_replica_admin_discard(vm, client, accepted);
    } else if (vm && strcmp(command, "suspend") == 0 && argc == 3) {
        suspend_vm(daemon, client, vm, argv[2]);
    } else if (vm && strcmp(command, "resync") == 0) {
        struct kmr_event event = { .type = KMR_EVENT_RESYNC };

        kmr_vm_step(vm, &event);
        reply(client, 0, "");
    } else {
        reply(client, 2, "unknown command");
    }
}
