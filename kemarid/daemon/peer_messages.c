/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file decodes the messages that arrive from corosync or by UDP, and
 * routes each one to a module or to a VM's state machine.
 */
#include "daemon/peer_messages.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <qb/qblog.h>

#include "common/clock.h"
#include "core/group.h"
#include "core/message.h"
#include "core/wire.h"
#include "daemon/cluster_task.h"
#include "daemon/domain_config.h"
#include "daemon/engine_driver.h"
#include "daemon/frame_relay.h"
#include "daemon/history.h"
#include "daemon/host_health.h"
#include "daemon/membership.h"
#include "daemon/move_request.h"
#include "daemon/node_load.h"
#include "daemon/notify.h"
#include "daemon/online_verify.h"
#include "daemon/peer_fence.h"
#include "daemon/qemu_binary.h"
#include "daemon/read_only_watch.h"
#include "daemon/replica_watch.h"
#include "daemon/vm.h"

#define IGNORED_LOG_INTERVAL_MS 60000u

static const char *replication_addresses(struct kmr_daemon *daemon,
                                         const char *node)
{
    const struct kmr_member *member = kmr_group_by_name(&daemon->group, node);
    const struct kmr_node_health *health =
        member
            ? kmr_host_health_get(daemon, (int)(member - daemon->group.members))
            : NULL;

    return health ? health->replication_address : "";
}

/* Handles a message about one VM, and adds the VM if it is unknown. */
static void route_vm_message(struct kmr_daemon *daemon,
                             const struct kmr_msg *msg)
{
    struct kmr_vm *vm = kmr_vm_lookup(daemon, msg->vm, true);
    struct kmr_event event;
    bool invited;

    if (!vm) {
        return;
    }
    if (msg->type == KMR_MSG_INPUT) {
        kmr_frame_relay_on_message(vm, msg);
        return;
    }
    if (msg->type == KMR_MSG_VERIFY) {
        kmr_online_verify_on_message(vm, msg);
        return;
    }
    if (msg->type == KMR_MSG_SUSPEND) {
        kmr_vm_step(vm,
                    &(struct kmr_event){ .type = KMR_EVENT_SUSPEND,
                                         .suspend.seconds = msg->suspend_s });
        return;
    }
    if (msg->type == KMR_MSG_MOVE) {
        kmr_move_request_on_message(vm, msg);
        return;
    }
    if (!kmr_message_to_event(msg, daemon->config.node_name, &event)) {
        return;
    }
    /*
     * A guest must not move to a deleted image, and a damaged image must not be
     * the source of a resync. FROZEN announces a handover, and READY a standby
     * that awaits its sync.
     */
    if (msg->type == KMR_MSG_FROZEN || msg->type == KMR_MSG_READY) {
        kmr_replica_watch_check(vm);
        kmr_read_only_watch_check(vm);
    }
    if (msg->type == KMR_MSG_INVITE) {
        kmr_domain_config_on_invite(vm, msg);
        kmr_engine_driver_on_invite(vm,
                                    replication_addresses(daemon, msg->node));
        event.invite.load = kmr_node_load_get(daemon);
    }
    /* A reply counts only from the QEMU that is being invited now. */
    invited = vm->pair.phase == KMR_PHASE_INVITING &&
              strcmp(vm->pair.peer, msg->id) == 0;
    if (msg->type == KMR_MSG_READY && invited) {
        kmr_engine_driver_on_ready(vm, msg);
    } else if (msg->type == KMR_MSG_REFUSE && event.invite_reply.busy &&
               (invited || strcmp(vm->pair.spare.choice.id, msg->id) == 0)) {
        kmr_qemu_binary_on_busy(vm);
    }
    kmr_vm_step(vm, &event);
}

/* Logs a dropped message. The rate is limited, since a flood is possible. */
static void log_ignored(struct kmr_daemon *daemon, uint32_t nodeid,
                        const char *reason, size_t len)
{
    uint64_t now_ms = kmr_now_ms();

    daemon->ignored_count++;
    if (now_ms < daemon->ignored_log_ms) {
        return;
    }
    daemon->ignored_log_ms = now_ms + IGNORED_LOG_INTERVAL_MS;
    qb_log(LOG_ERR,
           "ignored %" PRIu64 " messages so far, the last one from node %u: %s "
           "(%zu bytes)",
           daemon->ignored_count, nodeid, reason, len);
}

void kmr_peer_messages_unauthenticated(uint32_t nodeid, uint32_t pid,
                                       void *user)
{
    char text[128];

    snprintf(text, sizeof(text),
             "process %u does not have the cluster's key "
             "(/etc/corosync/authkey)",
             pid);
    log_ignored(user, nodeid, text, 0);
}

void kmr_peer_messages_unverified(uint32_t nodeid, const uint8_t *buf,
                                  size_t len, void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_member *node = kmr_group_by_id(&daemon->group, nodeid);
    struct kmr_msg header;

    /* A replay must not void the status of the node's real kemarid. */
    if (node && !node->reported && kmr_wire_is_too_old(buf, len, &header)) {
        kmr_membership_refuse(daemon, node, &header);
    }
}

void kmr_peer_messages_cpg(uint32_t nodeid, const uint8_t *buf, size_t len,
                           void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_member *node = kmr_group_by_id(&daemon->group, nodeid);
    static struct kmr_node_health health; /* too large for the stack */
    struct kmr_pair_status *pairs;
    struct kmr_msg msg;

    pairs = calloc(KMR_WIRE_PAIRS_MAX, sizeof(*pairs));
    if (!pairs) {
        return;
    }
    /* The decoder needs these buffers for STATUS and HEALTH messages. */
    msg.pairs = pairs;
    msg.health = &health;
    if (!node || !node->present) {
        log_ignored(daemon, nodeid, "the sender is not a group member", len);
    } else if (kmr_wire_is_too_old(buf, len, &msg)) {
        kmr_membership_refuse(daemon, node, &msg);
    } else if (!kmr_wire_decode(buf, len, &msg)) {
        log_ignored(daemon, nodeid,
                    "malformed, or unsupported protocol version", len);
    } else {
        /* Any message shows that the sender is alive under this boot ID. */
        kmr_peer_fence_on_node_seen(daemon, node, msg.boot);
        if (msg.type == KMR_MSG_FENCE) {
            kmr_peer_fence_on_message(daemon, node, &msg);
        } else if (msg.type == KMR_MSG_STATUS) {
            kmr_membership_on_status(daemon, node, &msg);
        } else if (msg.type == KMR_MSG_HEALTH || msg.type == KMR_MSG_MOVING) {
            kmr_host_health_on_message(daemon, node, &msg);
        } else if (msg.type == KMR_MSG_TASK_REPLY &&
                   strcmp(msg.id, KMR_HISTORY_TASK_ID) == 0) {
            kmr_history_on_message(daemon, node, &msg);
            kmr_notify_on_message(daemon, node, &msg);
        } else if (kmr_read_only_watch_is_report(&msg)) {
            kmr_read_only_watch_on_report(daemon, node, &msg);
        } else if (msg.type == KMR_MSG_DOCTOR_REQUEST ||
                   msg.type == KMR_MSG_DOCTOR_REPLY ||
                   msg.type == KMR_MSG_TASK_REQUEST ||
                   msg.type == KMR_MSG_TASK_REPLY) {
            kmr_cluster_task_on_message(daemon, node, &msg);
        } else if (msg.type != KMR_MSG_UNUSED) {
            route_vm_message(daemon, &msg);
        }
    }
    free(pairs);
}

void kmr_peer_messages_udp(uint32_t nodeid, const uint8_t *buf, size_t len,
                           void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_member *node = kmr_group_by_id(&daemon->group, nodeid);
    struct kmr_msg msg = { .pairs = NULL };

    /* Corosync delivers these messages, too, so a drop is safe. */
    if (kmr_wire_decode(buf, len, &msg) && kmr_msg_is_urgent(msg.type) &&
        kmr_group_accepts_datagram(node, msg.boot)) {
        route_vm_message(daemon, &msg);
    }
}
