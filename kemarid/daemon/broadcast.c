/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file encodes messages (core/wire.h) and multicasts them to the kemarids
 * through corosync's closed process group (CPG).
 */
#include "daemon/broadcast.h"

#include <errno.h>
#include <string.h>

#include <qb/qblog.h>

#include "cluster/cpg.h"
#include "cluster/udp_channel.h"
#include "core/group.h"
#include "core/text.h"

bool kmr_broadcast_can_encrypt(const struct kmr_daemon *daemon)
{
    return kmr_cpg_keys(daemon->cpg)->present;
}

void kmr_broadcast_message(struct kmr_daemon *daemon, struct kmr_msg *msg)
{
    static uint8_t buf[KMR_WIRE_MAX];
    size_t len;
    int err;

    if (!daemon->cpg) {
        return; /* This node was fenced and has left the group. */
    }
    kmr_text_set(msg->node, sizeof(msg->node), daemon->config.node_name);
    msg->boot = daemon->boot;
    msg->version = kmr_group_wire_version(&daemon->group, KMR_WIRE_VERSION);
    len = kmr_wire_encode(msg, buf, KMR_WIRE_MAX);
    if (len == 0) {
        qb_log(LOG_ERR, "pair %s: cannot send %s message: too large", msg->vm,
               kmr_msg_text(msg->type));
        return;
    }
    if (kmr_msg_is_urgent(msg->type)) {
        kmr_udp_channel_send(daemon->udp, buf, len);
    }
    if (msg->secret || (msg->blob && kmr_broadcast_can_encrypt(daemon))) {
        err = kmr_cpg_send_encrypted(daemon->cpg, buf, len);
    } else {
        err = kmr_cpg_send(daemon->cpg, buf, len);
    }
    if (err && err != -ENOTCONN) {
        qb_log(LOG_ERR, "cannot send %s message to the cluster: %s",
               kmr_msg_text(msg->type), strerror(-err));
    }
}

void kmr_broadcast_fence(struct kmr_daemon *daemon, enum kmr_fence_step step,
                         const char *target, uint64_t boot, const char *id,
                         enum kmr_fence_action action, const char *reason)
{
    struct kmr_msg msg = { .type = KMR_MSG_FENCE };

    msg.step = step;
    msg.action = action;
    msg.target_boot = boot;
    /* If this node is the target, the fencer must wait for its watchdog. */
    msg.settle_ms = daemon->config.watchdog_timeout_ms;
    kmr_text_set(msg.target, sizeof(msg.target), target);
    kmr_text_set(msg.id, sizeof(msg.id), id);
    kmr_text_set(msg.reason, sizeof(msg.reason), reason);
    kmr_broadcast_message(daemon, &msg);
}

void kmr_broadcast_event(struct kmr_daemon *daemon, const char *vm,
                         const char *from, const char *to, const char *reason)
{
    daemon->hooks->record(daemon, vm, from, to, "", reason);
}
