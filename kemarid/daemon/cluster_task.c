/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file runs a task of kemarictl across the cluster. The kemarid that gets
 * the request broadcasts it, and collects the results. Each kemarid runs the
 * task in a child process, because a task may hang.
 *
 * A UUID matches the results to their request. The doctor's messages have none;
 * their ID is "" here.
 */
#include "daemon/cluster_task.h"

#include <errno.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/loop.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/host_survey.h"
#include "daemon/new_uuid.h"

#define DOCTOR_TIMEOUT_MS 20000u /* libvirt's first reply can be slow. */
#define TASK_TIMEOUT_MS 60000u
#define DELIVERY_MS 2000u
#define TASKS_MAX 16 /* This leaves child processes for the VMs. */

/* An execution is a task that runs on this node. */
struct execution {
    char id[KMR_UUID_MAX]; /* This comes first, for find(). */
    struct kmr_daemon *daemon;
    struct kmr_child *child;
    bool encrypted;  /* The task was told that its result is encrypted. */
    bool provisions; /* It may create what the survey has missed. */
};

/* A call is a local client's request that waits for the nodes' results. */
struct call {
    char id[KMR_UUID_MAX]; /* This comes first, for find(). */
    struct kmr_daemon *daemon;
    struct kmr_ipc_client *client;
    json_t *results; /* by node name; null until the node has answered */
    bool answered;   /* At least one node has answered. */
    struct kmr_timer timer;
};

static void *find(const GQueue *queue, const char *id)
{
    for (const GList *link = queue->head; link; link = link->next) {
        if (strcmp(link->data, id) == 0) {
            return link->data;
        }
    }
    return NULL;
}

static uint32_t timeout_ms(const char *id)
{
    return id[0] ? TASK_TIMEOUT_MS : DOCTOR_TIMEOUT_MS;
}

bool kmr_cluster_task_only_reads(const char *request)
{
    json_auto_t *json = json_loads(request, 0, NULL);

    return g_strcmp0(json_string_value(json_object_get(json, "task")),
                     "streams") == 0;
}

/* ---- running a task on this node ---- */

static void on_executed(const struct kmr_child_result *result, void *user)
{
    g_autofree struct execution *execution = user;
    struct kmr_msg msg = { .type = execution->id[0] ? KMR_MSG_TASK_REPLY
                                                    : KMR_MSG_DOCTOR_REPLY };

    g_queue_remove(&execution->daemon->task_executions, execution);
    if (execution->provisions) {
        kmr_host_survey_repeat(execution->daemon);
    }
    if (result->end == KMR_CHILD_TIMEOUT || result->truncated ||
        result->out_len == 0) {
        qb_log(LOG_WARNING, "kemarictl %s failed: %s",
               execution->id[0] ? "node-task" : "doctor --here", result->err);
        return; /* The requesting node reports the missing result. */
    }
    kmr_text_set(msg.id, sizeof(msg.id), execution->id);
    msg.secret = execution->encrypted;
    msg.blob = result->out;
    msg.blob_len = (uint32_t)result->out_len;
    kmr_broadcast_message(execution->daemon, &msg);
}

static void execute(struct kmr_daemon *daemon, const char *id,
                    const char *request, bool encrypted)
{
    static const char *const doctor[] = { "kemarictl", "--output-as=json",
                                          "doctor", "--here", NULL };
    const char *const task[] = { "kemarictl", "node-task",
                                 daemon->config.node_name, NULL };
    const char *const env[] = { KMR_IPC_ENCRYPTED_ENV, "1", NULL };
    struct kmr_child_spec spec = {
        .argv = request ? task : doctor,
        .env = encrypted ? env : NULL,
        .input = request,
        .timeout_ms = timeout_ms(id),
        .out_max = request ? KMR_WIRE_TASK_MAX : KMR_WIRE_DOCTOR_MAX,
    };
    g_autofree struct execution *execution = g_new0(struct execution, 1);
    int err = -EAGAIN;

    if (find(&daemon->task_executions, id)) {
        return; /* The running doctor's result goes to all nodes. */
    }
    execution->daemon = daemon;
    execution->encrypted = encrypted;
    execution->provisions = request && (strstr(request, "\"provision\"") ||
                                        strstr(request, "\"copy\""));
    kmr_text_set(execution->id, sizeof(execution->id), id);
    /* The readers on all nodes must leave room for an administrator's task. */
    if (daemon->task_executions.length <
        (request && kmr_cluster_task_only_reads(request) ? TASKS_MAX / 2
                                                         : TASKS_MAX)) {
        err = kmr_child_start(&spec, on_executed, execution, &execution->child);
    }
    if (err < 0) {
        qb_log(LOG_WARNING, "cannot run kemarictl: %s", strerror(-err));
        return;
    }
    g_queue_push_tail(&daemon->task_executions, g_steal_pointer(&execution));
}

static void cancel_execution(void *data)
{
    g_autofree struct execution *execution = data;

    kmr_child_cancel(execution->child);
}

/* ---- collecting the results ---- */

static void free_call(void *data)
{
    g_autofree struct call *call = data;

    kmr_timer_stop(&call->timer);
    json_decref(call->results);
}

/* Replies to the client, once all nodes have answered or at the timeout. */
static void finish(void *data)
{
    struct call *call = data;
    json_auto_t *root = json_pack("{s:O}", "nodes", call->results);
    g_autofree char *text = json_dumps(root, JSON_COMPACT);

    if (call->answered) {
        kmr_ipc_reply(call->client, text ? 0 : 1, text ? text : "", "");
    } else {
        /* The doctor then examines this node, and may find the cause. */
        kmr_ipc_reply(call->client, 1, "", "no node answers through corosync");
    }
    g_queue_remove(&call->daemon->task_calls, call);
    free_call(call);
}

/* A kemarid that never sent a status is skipped. The other nodes report it. */
static bool takes_part(const struct kmr_member *node)
{
    return node->nodeid != 0 && node->present && node->reported;
}

static bool all_answered(const struct call *call)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &call->daemon->group.members[i];

        if (takes_part(node) &&
            json_is_null(json_object_get(call->results, node->name))) {
            return false;
        }
    }
    return true;
}

/* Returns why no task can run now, or NULL. */
static const char *refusal(const struct kmr_daemon *daemon)
{
    if (!daemon->group.joined) {
        return KMR_TEXT_NO_CLUSTER;
    }
    if (daemon->task_calls.length >= TASKS_MAX) {
        return "too many commands run on this node: try again soon";
    }
    return NULL;
}

void kmr_cluster_task_request(struct kmr_daemon *daemon,
                              struct kmr_ipc_client *client,
                              const char *request)
{
    const char *error = refusal(daemon);
    struct kmr_msg msg = { .type = KMR_MSG_DOCTOR_REQUEST };
    json_auto_t *json = json_loads(request, 0, NULL);
    const char *only = json_string_value(json_object_get(json, "wait_for"));
    struct call *call;

    if (error) {
        kmr_ipc_reply(client, 1, "", error);
        return;
    }
    if (request) {
        msg.type = KMR_MSG_TASK_REQUEST;
        msg.blob = request;
        msg.blob_len = (uint32_t)strlen(request);
        kmr_new_uuid(msg.id);
    }
    call = g_new0(struct call, 1);
    kmr_text_set(call->id, sizeof(call->id), msg.id);
    call->daemon = daemon;
    call->client = client;
    call->results = json_object();
    KMR_GROUP_EACH(node, &daemon->group) {
        if (takes_part(node) && (!only || strcmp(only, node->name) == 0)) {
            json_object_set_new(call->results, node->name, json_null());
        }
    }
    g_queue_push_tail(&daemon->task_calls, call);
    kmr_timer_start(&call->timer, timeout_ms(call->id) + DELIVERY_MS, finish,
                    call);
    kmr_broadcast_message(daemon, &msg);
}

static void collect(struct call *call, const struct kmr_member *node,
                    const struct kmr_msg *msg)
{
    json_t *result = json_loadb(msg->blob, msg->blob_len, 0, NULL);

    if (!result) {
        return;
    }
    if (msg->type == KMR_MSG_DOCTOR_REPLY) {
        /* The doctor derives the sender's clock offset from this time. */
        json_object_set_new(result, "received_s",
                            json_integer(
                                (json_int_t)(kmr_wall_us() / 1000000)));
    }
    json_object_set_new(call->results, node->name, result);
    call->answered = true;
    if (all_answered(call)) {
        finish(call);
    }
}

void kmr_cluster_task_on_message(struct kmr_daemon *daemon,
                                 struct kmr_member *node,
                                 const struct kmr_msg *msg)
{
    if (msg->type == KMR_MSG_DOCTOR_REQUEST) {
        execute(daemon, "", NULL, false);
    } else if (msg->type == KMR_MSG_TASK_REQUEST) {
        g_autofree char *request =
            g_strndup(msg->blob_len ? msg->blob : "", msg->blob_len);

        execute(daemon, msg->id, request, kmr_broadcast_can_encrypt(daemon));
    } else if (msg->type != KMR_MSG_TASK_REPLY ||
               !kmr_host_survey_on_message(daemon, node, msg)) {
        const char *id = msg->type == KMR_MSG_TASK_REPLY ? msg->id : "";

        /* Doctors share the reports, so that a reader's cannot block root's. */
        for (GList *link = daemon->task_calls.head, *next; link; link = next) {
            struct call *call = link->data;

            next = link->next;
            if (strcmp(call->id, id) == 0) {
                collect(call, node, msg);
            }
        }
    }
}

void kmr_cluster_task_stop(struct kmr_daemon *daemon)
{
    g_queue_clear_full(&daemon->task_executions, cancel_execution);
    g_queue_clear_full(&daemon->task_calls, free_call);
}
