/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lets the nodes take turns in sending notifications. See notify.h. */
#include "daemon/notify.h"

#include <string.h>

#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "core/text.h"
#include "daemon/history.h"

#define TICK_MS 1000u
#define TURN_MS 15000u /* A hung kemarid loses its turn after this time. */
#define PENDING_MS 5000u
#define RETRY_MIN_MS 5000u
#define RETRY_MAX_MS 300000u
#define ENABLED_INTERVAL_MS (UINT64_C(24) * 3600 * 1000)
#define OUTPUT_MAX 4096u

struct kmr_notify {
    char command[KMR_CONFIG_TEXT_MAX];
    struct kmr_timer timer, enabled_timer;
    bool wanted; /* A message may be due. */
    uint64_t not_before_ms;
    uint32_t retry_ms;
    uint32_t holder; /* the node whose turn it is, or 0 */
    uint64_t holder_until_ms;
    struct kmr_child *child, *test;
    struct kmr_ipc_client *tester;
    char error[128];
};

static void on_tick(void *data);

static void tick_soon(struct kmr_daemon *daemon)
{
    if (daemon->notify->timer.due_ms == 0) {
        kmr_timer_start(&daemon->notify->timer, TICK_MS, on_tick, daemon);
    }
}

void kmr_notify_on_history(struct kmr_daemon *daemon)
{
    if (daemon->notify && daemon->notify->command[0]) {
        daemon->notify->wanted = true;
        tick_soon(daemon);
    }
}

/*
 * The helper prints "sent" and "pending", or why the command has failed. Its
 * errors are the command's output. Returns true after a success.
 */
static bool note_result(struct kmr_notify *state,
                        const struct kmr_child_result *result)
{
    char error[sizeof(state->error)];

    if (result->end == KMR_CHILD_EXITED && result->code == 0) {
        if (strstr(result->out, "sent")) {
            state->error[0] = '\0';
        }
        state->retry_ms = 0;
        return true;
    }
    kmr_text_set(error, sizeof(error),
                 result->out[0] ? result->out : "kemarictl has failed");
    if (strcmp(g_strchomp(error), state->error) != 0) {
        qb_log(LOG_ERR, "notify_command fails: %s: %s", error, result->err);
    }
    kmr_text_set(state->error, sizeof(state->error), error);
    return false;
}

static void end_turn(struct kmr_daemon *daemon, uint32_t again_ms)
{
    kmr_history_send(daemon, "release", "", 0);
    if (again_ms != 0) {
        daemon->notify->not_before_ms = kmr_now_ms() + again_ms;
        kmr_notify_on_history(daemon);
    }
}

static void on_sent(const struct kmr_child_result *result, void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_notify *state = daemon->notify;

    state->child = NULL;
    if (note_result(state, result)) {
        end_turn(daemon, strstr(result->out, "pending") ? PENDING_MS : 0);
    } else {
        state->retry_ms =
            CLAMP(2 * state->retry_ms, RETRY_MIN_MS, RETRY_MAX_MS);
        end_turn(daemon, state->retry_ms);
    }
}

/* The command may contain a secret, so it is no argument of the helper. */
static int start_helper(struct kmr_daemon *daemon, bool test, kmr_child_cb cb,
                        struct kmr_child **ret_child)
{
    const char *const argv[] = { "kemarictl", "send-notifications",
                                 daemon->config.node_name,
                                 test ? "--test" : NULL, NULL };
    const struct kmr_child_spec spec = {
        .argv = argv,
        .input = daemon->notify->command,
        .timeout_ms = KMR_CHILD_DEADLINE_MAX_MS,
        .out_max = OUTPUT_MAX,
    };

    return kmr_child_start(&spec, cb, daemon, ret_child);
}

static void take_turn(struct kmr_daemon *daemon)
{
    struct kmr_notify *state = daemon->notify;

    if (state->child) {
        return;
    }
    if (!state->wanted) {
        end_turn(daemon, 0);
    } else if (start_helper(daemon, false, on_sent, &state->child) != 0) {
        end_turn(daemon, RETRY_MIN_MS);
    } else {
        state->wanted = false;
        tick_soon(daemon);
    }
}

static bool is_taken(struct kmr_daemon *daemon)
{
    const struct kmr_member *holder =
        kmr_group_by_id(&daemon->group, daemon->notify->holder);

    return holder && holder->present &&
           kmr_now_ms() < daemon->notify->holder_until_ms;
}

static void on_tick(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_notify *state = daemon->notify;

    if (state->child || state->wanted) {
        tick_soon(daemon);
    }
    if (state->child) {
        kmr_history_send(daemon, "busy", "", 0);
    } else if (!state->wanted || kmr_now_ms() < state->not_before_ms ||
               is_taken(daemon) || !kmr_history_is_settled(daemon)) {
        return;
    } else if (daemon->group.joined) {
        kmr_history_send(daemon, "claim", "", 0);
    } else {
        take_turn(daemon);
    }
}

static bool says(const struct kmr_msg *msg, const char *text)
{
    return msg->blob_len == strlen(text) &&
           memcmp(msg->blob, text, msg->blob_len) == 0;
}

void kmr_notify_on_message(struct kmr_daemon *daemon,
                           const struct kmr_member *node,
                           const struct kmr_msg *msg)
{
    struct kmr_notify *state = daemon->notify;
    bool wins = says(msg, "claim\n") && !is_taken(daemon);

    if (wins || says(msg, "busy\n")) {
        state->holder = node->nodeid;
        state->holder_until_ms = kmr_now_ms() + TURN_MS;
    } else if (says(msg, "release\n") && state->holder == node->nodeid) {
        state->holder = 0;
    }
    if (wins && node->nodeid == daemon->group.nodeid) {
        take_turn(daemon);
    }
}

static void on_tested(const struct kmr_child_result *result, void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_notify *state = daemon->notify;
    bool ok = note_result(state, result);
    g_autofree char *error =
        g_strdup_printf("notify_command has failed: %s%s%s", state->error,
                        result->err[0] ? "\n" : "", result->err);

    state->test = NULL;
    kmr_ipc_reply(g_steal_pointer(&state->tester), !ok, "", ok ? "" : error);
    if (ok) {
        state->not_before_ms = 0;
    }
}

void kmr_notify_test(struct kmr_daemon *daemon, struct kmr_ipc_client *client)
{
    struct kmr_notify *state = daemon->notify;

    if (!state->command[0]) {
        kmr_ipc_reply(client, 1, "",
                      "set notify_command in the section [cluster] of "
                      "kemari.conf, and run: systemctl reload kemarid");
    } else if (state->test ||
               start_helper(daemon, true, on_tested, &state->test) != 0) {
        kmr_ipc_reply(client, 1, "", "kemarid is busy; try again soon");
    } else {
        state->tester = client;
    }
}

const char *kmr_notify_error(const struct kmr_daemon *daemon)
{
    return daemon->notify->error;
}

/* What has happened before any node had a command is not sent. */
static void record_enabled(void *data)
{
    struct kmr_daemon *daemon = data;

    kmr_timer_start(&daemon->notify->enabled_timer, ENABLED_INTERVAL_MS,
                    record_enabled, daemon);
    kmr_history_add(daemon, "", "notify", "enabled", "",
                    "notify_command is set");
}

void kmr_notify_configure(struct kmr_daemon *daemon)
{
    struct kmr_notify *state;

    if (!daemon->notify) {
        daemon->notify = g_new0(struct kmr_notify, 1);
    }
    state = daemon->notify;
    if (strcmp(state->command, daemon->config.notify_command) == 0) {
        return;
    }
    kmr_text_set(state->command, sizeof(state->command),
                 daemon->config.notify_command);
    state->error[0] = '\0';
    state->wanted = false;
    state->not_before_ms = 0;
    state->retry_ms = 0;
    kmr_timer_stop(&state->enabled_timer);
    if (state->command[0]) {
        record_enabled(daemon);
        kmr_notify_on_history(daemon);
    }
}

void kmr_notify_stop(struct kmr_daemon *daemon)
{
    g_autofree struct kmr_notify *state = g_steal_pointer(&daemon->notify);

    kmr_timer_stop(&state->timer);
    kmr_timer_stop(&state->enabled_timer);
    kmr_child_cancel(state->child);
    kmr_child_cancel(state->test);
    if (state->tester) {
        kmr_ipc_reply(state->tester, 1, "", "kemarid is stopping");
    }
}
