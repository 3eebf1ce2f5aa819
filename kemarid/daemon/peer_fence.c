/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file implements `kemarictl fence`, which the agent fence_kemari calls.
 * It asks the target's kemarid to kill its QEMUs and to reboot or power off.
 * The request succeeds only after the target has confirmed the kills and has
 * left the corosync membership. The protocol is in core/nodefence.h.
 */
#include "daemon/peer_fence.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/loop.h"
#include "core/nodefence.h"
#include "core/ownership_record.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/new_uuid.h"
#include "daemon/self_fence.h"

#define OPERATIONS_MAX 8 /* concurrent fencing operations */

/* This is one fencing operation that a local client is waiting for. */
struct kmr_peer_fence {
    struct kmr_daemon *daemon;
    struct kmr_ipc_client *client; /* NULL if the slot is free */
    char node[KMR_NODE_MAX];
    uint32_t nodeid;
    enum kmr_fence_action action;
    struct kmr_fencer fencer; /* the protocol's state machine */
    struct kmr_timer timer;
};

void kmr_peer_fence_start(struct kmr_daemon *daemon)
{
    daemon->peer_fences = g_new0(struct kmr_peer_fence, OPERATIONS_MAX);
}

void kmr_peer_fence_stop(struct kmr_daemon *daemon)
{
    for (unsigned i = 0; i < OPERATIONS_MAX; i++) {
        kmr_timer_stop(&daemon->peer_fences[i].timer);
    }
    g_clear_pointer(&daemon->peer_fences, g_free);
}

static void step_operation(struct kmr_peer_fence *op,
                           struct kmr_fencer_event *event);

static void on_timer(void *data)
{
    struct kmr_peer_fence *op = data;
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_TICK };

    step_operation(op, &event);
}

static void finish(struct kmr_peer_fence *op)
{
    bool fenced = op->fencer.phase == KMR_FENCER_VERIFIED;
    char text[KMR_REASON_MAX + KMR_NODE_MAX + 16];

    snprintf(text, sizeof(text), "%s: %s%s", op->node,
             fenced ? "" : "not fenced: ", op->fencer.reason);
    kmr_ipc_reply(op->client, fenced ? 0 : 1, fenced ? text : "",
                  fenced ? "" : text);
    op->client = NULL;
}

/* Runs the operation's state machine, and replies once it has finished. */
static void step_operation(struct kmr_peer_fence *op,
                           struct kmr_fencer_event *event)
{
    struct kmr_daemon *daemon = op->daemon;
    struct kmr_fencer *fencer = &op->fencer;
    enum kmr_fencer_phase before = fencer->phase;

    event->now_ms = kmr_now_ms();
    /*
     * The step returns true when the target has confirmed the kills. GO then
     * tells it to reboot or power off.
     */
    if (kmr_fencer_step(fencer, event)) {
        kmr_broadcast_fence(daemon, KMR_FENCE_GO, op->node, fencer->boot,
                            fencer->id, op->action, "");
    }
    if (fencer->phase != before) {
        qb_log(fencer->phase == KMR_FENCER_FAILED ? LOG_ERR : LOG_NOTICE,
               "fence %s: %s -> %s (%s)", op->node,
               kmr_fencer_phase_text(before),
               kmr_fencer_phase_text(fencer->phase), fencer->reason);
    }
    kmr_timer_stop(&op->timer);
    if (kmr_fencer_is_finished(fencer)) {
        finish(op);
        return;
    }
    kmr_timer_start(&op->timer,
                    fencer->deadline_ms > event->now_ms
                        ? fencer->deadline_ms - event->now_ms
                        : 1,
                    on_timer, op);
}

/* Passes `event` to each operation that targets `nodeid`, or to all for 0. */
static void step_operations(struct kmr_daemon *daemon, uint32_t nodeid,
                            const struct kmr_fencer_event *event)
{
    for (unsigned i = 0; i < OPERATIONS_MAX; i++) {
        struct kmr_peer_fence *op = &daemon->peer_fences[i];
        struct kmr_fencer_event copy = *event;

        if (op->client && (nodeid == 0 || op->nodeid == nodeid)) {
            step_operation(op, &copy);
        }
    }
}

void kmr_peer_fence_on_message(struct kmr_daemon *daemon,
                               struct kmr_member *node,
                               const struct kmr_msg *msg)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_MESSAGE,
                                      .step = msg->step,
                                      .id = msg->id,
                                      .boot = msg->target_boot,
                                      .settle_ms = msg->settle_ms,
                                      .reason = msg->reason };
    bool for_this_node = strcmp(msg->target, daemon->config.node_name) == 0;

    /* DONE and REFUSE are a target's replies. The rest goes to a target. */
    if (msg->step == KMR_FENCE_DONE || msg->step == KMR_FENCE_REFUSE) {
        step_operations(daemon, node->nodeid, &event);
    } else if (for_this_node && node->nodeid != daemon->group.nodeid) {
        kmr_self_fence_on_message(daemon, msg);
    }
}

void kmr_peer_fence_on_node_seen(struct kmr_daemon *daemon,
                                 struct kmr_member *node, uint64_t boot)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_SEEN,
                                      .boot = boot };

    step_operations(daemon, node->nodeid, &event);
}

void kmr_peer_fence_on_member_left(struct kmr_daemon *daemon,
                                   struct kmr_member *node)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_QUIT };

    step_operations(daemon, node->nodeid, &event);
}

void kmr_peer_fence_on_corosync_lost(struct kmr_daemon *daemon)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_LOST };

    step_operations(daemon, 0, &event);
}

static bool contains(const uint32_t *list, unsigned count, uint32_t nodeid)
{
    for (unsigned i = 0; i < count; i++) {
        if (list[i] == nodeid) {
            return true;
        }
    }
    return false;
}

void kmr_peer_fence_on_members(const uint32_t *members, unsigned count,
                               const uint32_t *left, unsigned left_count,
                               void *user)
{
    struct kmr_daemon *daemon = user;

    /* The membership is empty only without a connection to corosync. */
    if (count == 0) {
        kmr_peer_fence_on_corosync_lost(daemon);
        return;
    }
    for (unsigned i = 0; i < OPERATIONS_MAX; i++) {
        struct kmr_peer_fence *op = &daemon->peer_fences[i];
        struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_LEFT };

        if (!op->client) {
            continue;
        }
        /*
         * A target that left and came back within one change is in both lists,
         * and counts as LEFT. Any other member is reported as REJOINED.
         */
        event.present = contains(members, count, op->nodeid);
        if (!contains(left, left_count, op->nodeid) && event.present) {
            event.type = KMR_FENCER_EVENT_REJOINED;
        }
        step_operation(op, &event);
    }
}

/* ---- kemarictl fence ---- */

/* Returns why this node cannot fence `node`, or NULL if it can. */
static const char *find_obstacle(struct kmr_daemon *daemon,
                                 const struct kmr_member *node)
{
    if (daemon->starts_inhibited) {
        return "this node has itself been fenced";
    }
    if (!daemon->group.joined) {
        return "no connection to corosync";
    }
    if (!node || !node->name[0]) {
        return "unknown node: no kemarid has reported under that name";
    }
    if (!node->present || !node->reported) {
        return "kemarid on the target is offline";
    }
    if (!node->up) {
        return "the target is not a corosync member";
    }
    return NULL;
}

/*
 * Replies with the power status of the node `name`, or of all nodes for NULL.
 * The status is never "off", because an unreachable node may still be running.
 */
static void reply_status(struct kmr_daemon *daemon,
                         struct kmr_ipc_client *client, const char *name)
{
    /*
     * `reason` fails the request. A list fails only outside the group. A query
     * for one node also fails if that node is unknown or cannot be fenced.
     */
    const char *reason =
        daemon->group.joined ? NULL : find_obstacle(daemon, NULL);
    json_t *root = json_object();
    char *text;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &daemon->group.members[i];

        if (node->nodeid != 0 && node->name[0] &&
            (!name || strcmp(node->name, name) == 0)) {
            const char *obstacle = find_obstacle(daemon, node);

            json_object_set_new(root, node->name,
                                json_string(obstacle ? "unknown" : "on"));
            reason = name ? obstacle : reason;
        }
    }
    if (!reason && name && json_object_size(root) == 0) {
        reason = find_obstacle(daemon, NULL);
    }
    text = json_dumps(root, JSON_COMPACT);
    kmr_ipc_reply(client, reason || !text ? 1 : 0, !reason && text ? text : "",
                  reason ? reason : "");
    free(text);
    json_decref(root);
}

static bool parse_timeout(const char *text, uint32_t *ret_ms)
{
    char *end;
    unsigned long ms = strtoul(text, &end, 10);

    if (text[0] < '0' || text[0] > '9' || *end || ms == 0 ||
        ms > KMR_FENCE_TIMEOUT_MAX_MS) {
        return false;
    }
    *ret_ms = (uint32_t)ms;
    return true;
}

static void start_operation(struct kmr_daemon *daemon,
                            struct kmr_ipc_client *client,
                            const struct kmr_member *node,
                            enum kmr_fence_action action, uint32_t confirm_ms,
                            uint32_t leave_ms)
{
    char id[KMR_UUID_MAX];
    struct kmr_peer_fence *op = daemon->peer_fences;
    struct kmr_peer_fence *end = op + OPERATIONS_MAX;

    while (op < end && op->client) {
        op++;
    }
    if (op == end) {
        kmr_ipc_reply(client, 1, "", "too many nodes are being fenced");
        return;
    }
    memset(op, 0, sizeof(*op));
    op->daemon = daemon;
    op->client = client;
    op->nodeid = node->nodeid;
    op->action = action;
    kmr_text_set(op->node, sizeof(op->node), node->name);
    kmr_new_uuid(id);
    kmr_fencer_start(&op->fencer, id, node->boot, confirm_ms, leave_ms,
                     daemon->config.watchdog_timeout_ms, kmr_now_ms());
    qb_log(LOG_NOTICE,
           "fence %s: requesting that the node kill its QEMUs and "
           "self-fence (%s)",
           op->node, kmr_fence_action_text(action));
    kmr_broadcast_fence(daemon, KMR_FENCE_REQUEST, op->node, node->boot, id,
                        action, "");
    kmr_timer_start(&op->timer, confirm_ms, on_timer, op);
}

void kmr_peer_fence_request(struct kmr_daemon *daemon,
                            struct kmr_ipc_client *client, int argc,
                            const char *const *argv)
{
    uint32_t confirm_ms = KMR_FENCE_CONFIRM_MS;
    uint32_t leave_ms = KMR_FENCE_LEAVE_MS;
    enum kmr_fence_action action = KMR_FENCE_ACTION_REBOOT;
    bool list = false, status = false, valid = true;
    const char *name = NULL, *reason;
    const struct kmr_member *node;

    for (int i = 0; i < argc; i++) {
        const char *arg = argv[i];

        if (strcmp(arg, "--list") == 0) {
            list = true;
        } else if (strcmp(arg, "--status") == 0) {
            status = true;
        } else if (strncmp(arg, "action=", 7) == 0) {
            valid = valid && kmr_fence_action_parse(arg + 7, &action);
        } else if (strncmp(arg, "confirm-ms=", 11) == 0) {
            valid = valid && parse_timeout(arg + 11, &confirm_ms);
        } else if (strncmp(arg, "leave-ms=", 9) == 0) {
            valid = valid && parse_timeout(arg + 9, &leave_ms);
        } else {
            valid = valid && !name;
            name = arg;
        }
    }
    /* The valid forms are "--list", "--status NODE" and "NODE". */
    if (!valid || (list && (status || name)) || (!list && !name)) {
        kmr_ipc_reply(client, 2, "",
                      "fence: invalid arguments; see kemarictl(8)");
        return;
    }
    if (list || status) {
        reply_status(daemon, client, name);
        return;
    }
    node = kmr_group_by_name(&daemon->group, name);
    reason = find_obstacle(daemon, node);
    if (!reason && node->nodeid == daemon->group.nodeid) {
        reason = "a node cannot confirm its own fencing";
    }
    if (reason) {
        char text[KMR_REASON_MAX];

        snprintf(text, sizeof(text), "%.64s: not fenced: %s", name, reason);
        qb_log(LOG_ERR, "fence %s", text);
        kmr_ipc_reply(client, 1, "", text);
        return;
    }
    start_operation(daemon, client, node, action, confirm_ms, leave_ms);
}
