/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <string.h>

#include <jansson.h>
#include <qb/qblog.h>

#include "core/text.h"

/* What is said to the group of the kemarids. */

void kmr_broadcast_message(struct kmr_daemon *shell, struct kmr_msg *msg)
{
    static uint8_t buf[KMR_WIRE_MAX];
    size_t len;
    int err;

    if (!shell->cpg) {
        return; /* fenced: this node has left for good */
    }
    kmr_text_set(msg->node, sizeof(msg->node), shell->config.node_name);
    msg->boot = shell->boot;
    msg->version = kmr_group_wire_version(&shell->group, KMR_WIRE_VERSION);
    len = kmr_wire_encode(msg, buf, KMR_WIRE_MAX);
    if (len == 0) {
        qb_log(LOG_ERR, "pair %s: a %s message is too large", msg->vm,
               kmr_msg_text(msg->type));
        return;
    }
    if (msg->type == KMR_MSG_PAXOS) {
        kmr_udp_channel_send(shell->direct, buf, len); /* and as always */
    }
    err = kmr_cpg_send(shell->cpg, buf, len);
    if (err && err != -ENOTCONN) {
        qb_log(LOG_ERR, "can't send a %s message: %s", kmr_msg_text(msg->type),
               strerror(-err));
    }
}

void kmr_broadcast_store_event(struct kmr_daemon *shell,
                               const struct kmr_msg *msg)
{
    struct kmr_transition t = { .time_us = msg->time_us,
                                .mono_us = msg->mono_us,
                                .reason_code = msg->reason_code };

    kmr_text_set(t.node, sizeof(t.node), msg->node);
    kmr_text_set(t.vm, sizeof(t.vm), msg->vm);
    kmr_text_set(t.from, sizeof(t.from), msg->from);
    kmr_text_set(t.to, sizeof(t.to), msg->to);
    kmr_text_set(t.reason, sizeof(t.reason), msg->reason);
    kmr_eventlog_add(shell->events, &t);
}

void kmr_broadcast_fence(struct kmr_daemon *shell, enum kmr_fence_step step,
                         const char *target, uint64_t boot, const char *id,
                         enum kmr_fence_action action, const char *reason)
{
    struct kmr_msg msg = { .type = KMR_MSG_FENCE };

    msg.step = step;
    msg.action = action;
    msg.target_boot = boot;
    msg.settle_ms = shell->config.watchdog_timeout_ms;
    kmr_text_set(msg.target, sizeof(msg.target), target);
    kmr_text_set(msg.id, sizeof(msg.id), id);
    kmr_text_set(msg.reason, sizeof(msg.reason), reason);
    kmr_broadcast_message(shell, &msg);
}

static void broadcast_event(struct kmr_daemon *shell, const char *vm,
                            const char *from, const char *to,
                            enum kmr_reason_code code, const char *reason)
{
    struct kmr_msg msg = { .type = KMR_MSG_EVENT, .reason_code = code };

    kmr_text_set(msg.vm, sizeof(msg.vm), vm);
    kmr_text_set(msg.from, sizeof(msg.from), from);
    kmr_text_set(msg.to, sizeof(msg.to), to);
    kmr_text_set(msg.reason, sizeof(msg.reason), reason);
    msg.time_us = kmr_wall_us();
    msg.mono_us = kmr_now_us();
    if (shell->group.joined) {
        kmr_broadcast_message(shell, &msg);
    } else {
        kmr_text_set(msg.node, sizeof(msg.node), shell->config.node_name);
        kmr_broadcast_store_event(shell, &msg);
    }
}

void kmr_broadcast_event(struct kmr_daemon *shell, const char *vm,
                         const char *from, const char *to, const char *reason)
{
    broadcast_event(shell, vm, from, to, KMR_REASON_OTHER, reason);
}

void kmr_broadcast_transition(struct kmr_daemon *shell, const char *vm,
                              const struct kmr_effect *effect)
{
    broadcast_event(shell, vm, kmr_phase_text(effect->from),
                    kmr_phase_text(effect->to), effect->reason_code,
                    effect->reason);
}

json_t *kmr_json_text(const char *value)
{
    json_t *string = json_string(value);

    return string ? string : json_string("(not UTF-8)");
}
