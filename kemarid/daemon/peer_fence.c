/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>
#include <qb/qblog.h>

#include "core/text.h"

/* `kemarictl fence`: we ask the kemarid of another node to put its node down,
 * and wait until that is certain. core/nodefence.c decides. */

#define KMR_ASKS_MAX 8 /* requests at a time */

/* A request of ours that somebody waits for. */
struct kmr_ask {
    struct kmr_daemon *shell;
    struct kmr_ipc_client *client; /* NULL: free */
    char node[KMR_NODE_MAX];
    uint32_t nodeid;
    enum kmr_fence_action action;
    struct kmr_fencer fencer;
    struct kmr_timer timer;
};

static struct kmr_ask asks[KMR_ASKS_MAX];

static void ask_step(struct kmr_ask *ask, struct kmr_fencer_event *event);

static void on_ask_timer(void *data)
{
    struct kmr_ask *ask = data;
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_TICK };

    ask_step(ask, &event);
}

static void finish(struct kmr_ask *ask)
{
    bool gone = ask->fencer.phase == KMR_FENCER_VERIFIED;
    char text[KMR_REASON_MAX + KMR_NODE_MAX + 16];

    snprintf(text, sizeof(text), "%s: %s%s", ask->node,
             gone ? "" : "not fenced: ", ask->fencer.reason);
    kmr_ipc_reply(ask->client, gone ? 0 : 1, gone ? text : "",
                  gone ? "" : text);
    ask->client = NULL;
}

static void ask_step(struct kmr_ask *ask, struct kmr_fencer_event *event)
{
    struct kmr_daemon *shell = ask->shell;
    struct kmr_fencer *fencer = &ask->fencer;
    enum kmr_fencer_phase before = fencer->phase;

    event->now_ms = kmr_now_ms();
    if (kmr_fencer_step(fencer, event)) {
        kmr_broadcast_fence(shell, KMR_FENCE_GO, ask->node, fencer->boot,
                            fencer->id, ask->action, "");
    }
    if (fencer->phase != before) {
        qb_log(fencer->phase == KMR_FENCER_FAILED ? LOG_ERR : LOG_NOTICE,
               "fence %s: %s -> %s (%s)", ask->node,
               kmr_fencer_phase_text(before),
               kmr_fencer_phase_text(fencer->phase), fencer->reason);
    }
    kmr_timer_stop(&ask->timer);
    if (kmr_fencer_is_finished(fencer)) {
        finish(ask);
        return;
    }
    kmr_timer_start(&ask->timer,
                    fencer->deadline_ms > event->now_ms
                        ? fencer->deadline_ms - event->now_ms
                        : 1,
                    on_ask_timer, ask);
}

/* Every request that waits; nodeid 0: of any node. */
static void each(uint32_t nodeid, const struct kmr_fencer_event *event)
{
    for (unsigned i = 0; i < KMR_ASKS_MAX; i++) {
        struct kmr_ask *ask = &asks[i];
        struct kmr_fencer_event copy = *event;

        if (ask->client && (nodeid == 0 || ask->nodeid == nodeid)) {
            ask_step(ask, &copy);
        }
    }
}

void kmr_peer_fence_on_message(struct kmr_daemon *shell,
                               struct kmr_member *node,
                               const struct kmr_msg *msg)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_MESSAGE,
                                      .step = msg->step,
                                      .id = msg->id,
                                      .boot = msg->target_boot,
                                      .settle_ms = msg->settle_ms,
                                      .reason = msg->reason };
    bool ours = strcmp(msg->target, shell->config.node_name) == 0;

    if (msg->step == KMR_FENCE_DONE || msg->step == KMR_FENCE_REFUSE) {
        each(node->nodeid, &event);
    } else if (ours && node->nodeid != shell->group.nodeid) {
        kmr_self_fence_on_message(shell, msg);
    }
}

void kmr_peer_fence_on_node_seen(struct kmr_member *node, uint64_t boot)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_SEEN,
                                      .boot = boot };

    each(node->nodeid, &event);
}

void kmr_peer_fence_on_member_left(struct kmr_member *node)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_QUIT };

    each(node->nodeid, &event);
}

void kmr_peer_fence_on_corosync_lost(void)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_LOST };

    each(0, &event);
}

static bool in(const uint32_t *list, unsigned count, uint32_t nodeid)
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
    (void)user;
    if (count == 0) {
        kmr_peer_fence_on_corosync_lost();
        return;
    }
    for (unsigned i = 0; i < KMR_ASKS_MAX; i++) {
        struct kmr_ask *ask = &asks[i];
        struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_LEFT };

        if (!ask->client) {
            continue;
        }
        event.present = in(members, count, ask->nodeid);
        if (!in(left, left_count, ask->nodeid) && event.present) {
            event.type = KMR_FENCER_EVENT_REJOINED;
        }
        ask_step(ask, &event);
    }
}

/* ---- kemarictl fence ---- */

/* Why the node can't be fenced from here, or NULL. */
static const char *obstacle(struct kmr_daemon *shell,
                            const struct kmr_member *node)
{
    if (shell->barred) {
        return "this node was fenced itself";
    }
    if (!shell->group.joined) {
        return "no connection to corosync";
    }
    if (!node || !node->name[0]) {
        return "no kemarid of such a node was ever heard";
    }
    if (!node->present || !node->reported) {
        return "its kemarid is not in the group";
    }
    if (!node->up) {
        return "it is not in corosync's membership";
    }
    return NULL;
}

static void show(struct kmr_daemon *shell, struct kmr_ipc_client *client,
                 const char *name)
{
    const char *why = shell->group.joined ? NULL : obstacle(shell, NULL);
    json_t *root = json_object();
    char *text;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &shell->group.members[i];

        if (node->nodeid != 0 && node->name[0] &&
            (!name || strcmp(node->name, name) == 0)) {
            const char *bad = obstacle(shell, node);

            json_object_set_new(root, node->name,
                                json_string(bad ? "unknown" : "on"));
            why = name ? bad : why;
        }
    }
    if (!why && name && json_object_size(root) == 0) {
        why = obstacle(shell, NULL);
    }
    text = json_dumps(root, JSON_COMPACT);
    kmr_ipc_reply(client, why || !text ? 1 : 0, !why && text ? text : "",
                  why ? why : "");
    free(text);
    json_decref(root);
}

static bool read_ms(const char *text, uint32_t *ret_ms)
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

static void start_ask(struct kmr_daemon *shell, struct kmr_ipc_client *client,
                      const struct kmr_member *node,
                      enum kmr_fence_action action, uint32_t confirm_ms,
                      uint32_t leave_ms)
{
    char id[KMR_UUID_MAX];
    struct kmr_ask *ask = asks;
    struct kmr_ask *end = ask + KMR_ASKS_MAX;

    while (ask < end && ask->client) {
        ask++;
    }
    if (ask == end) {
        kmr_ipc_reply(client, 1, "", "too many nodes are being fenced");
        return;
    }
    memset(ask, 0, sizeof(*ask));
    ask->shell = shell;
    ask->client = client;
    ask->nodeid = node->nodeid;
    ask->action = action;
    kmr_text_set(ask->node, sizeof(ask->node), node->name);
    kmr_new_uuid(id);
    kmr_fencer_start(&ask->fencer, id, node->boot, confirm_ms, leave_ms,
                     shell->config.watchdog_timeout_ms, kmr_now_ms());
    qb_log(LOG_NOTICE,
           "fence %s: its kemarid is asked to end its QEMUs and "
           "to go down (%s)",
           ask->node, kmr_fence_action_text(action));
    kmr_broadcast_fence(shell, KMR_FENCE_REQUEST, ask->node, node->boot, id,
                        action, "");
    kmr_timer_start(&ask->timer, confirm_ms, on_ask_timer, ask);
}

void kmr_peer_fence_request(struct kmr_daemon *shell,
                            struct kmr_ipc_client *client, int argc,
                            const char *const *argv)
{
    uint32_t confirm_ms = KMR_FENCE_CONFIRM_MS;
    uint32_t leave_ms = KMR_FENCE_LEAVE_MS;
    enum kmr_fence_action action = KMR_FENCE_ACTION_REBOOT;
    bool list = false, status = false, good = true;
    const char *name = NULL, *why;
    const struct kmr_member *node;

    for (int i = 0; i < argc; i++) {
        const char *word = argv[i];

        if (strcmp(word, "--list") == 0) {
            list = true;
        } else if (strcmp(word, "--status") == 0) {
            status = true;
        } else if (strncmp(word, "action=", 7) == 0) {
            good = good && kmr_fence_action_parse(word + 7, &action);
        } else if (strncmp(word, "confirm-ms=", 11) == 0) {
            good = good && read_ms(word + 11, &confirm_ms);
        } else if (strncmp(word, "leave-ms=", 9) == 0) {
            good = good && read_ms(word + 9, &leave_ms);
        } else {
            good = good && !name;
            name = word;
        }
    }
    if (!good || (list && (status || name)) || (!list && !name)) {
        kmr_ipc_reply(client, 2, "", "fence: which node, and how?");
        return;
    }
    if (list || status) {
        show(shell, client, name);
        return;
    }
    node = kmr_group_by_name(&shell->group, name);
    why = obstacle(shell, node);
    if (!why && node->nodeid == shell->group.nodeid) {
        why = "a node can't verify its own end";
    }
    if (why) {
        char text[KMR_REASON_MAX];

        snprintf(text, sizeof(text), "%.64s: not fenced: %s", name, why);
        qb_log(LOG_ERR, "fence %s", text);
        kmr_ipc_reply(client, 1, "", text);
        return;
    }
    start_ask(shell, client, node, action, confirm_ms, leave_ms);
}
