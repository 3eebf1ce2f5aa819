/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file runs a task of kemarictl across the cluster. The kemarid that gets
 * the request broadcasts it, and collects the results. Each addressed kemarid
 * runs the task in a child process, because a task may hang.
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
#define WATCH_MS 250u /* A call looks this often for nodes that have left. */
#define PROTOCOL_0_3 20
#define STDERR_SHOWN 400
#define TASKS_MAX 16 /* This leaves child processes for the VMs. */

/* An execution is a task that runs on this node. */
struct execution {
    char id[KMR_UUID_MAX]; /* This comes first, for find(). */
    struct kmr_daemon *daemon;
    struct kmr_child *child;
    bool encrypted;  /* The task was told that its result is encrypted. */
    bool provisions; /* It may create what the survey has missed. */
    bool explains;   /* The caller understands the reply for a failure. */
};

/* A call is a local client's request that waits for the nodes' results. */
struct call {
    char id[KMR_UUID_MAX]; /* This comes first, for find(). */
    struct kmr_daemon *daemon;
    struct kmr_ipc_client *client;
    json_t *results; /* by node name; null until the node has answered */
    bool answered;   /* At least one node has answered. */
    bool explains;   /* The client understands the result for a failure. */
    uint64_t began_ms;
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

static bool has_text(const json_t *message, const char *key, const char *text)
{
    return g_strcmp0(json_string_value(json_object_get(message, key)), text) ==
           0;
}

bool kmr_cluster_task_only_reads(const char *request)
{
    json_auto_t *message = json_loads(request, 0, NULL);

    return has_text(message, "task", "streams");
}

static bool is_addressed(const json_t *message, const char *node)
{
    const json_t *to = json_object_get(message, "to");

    if (json_object_get(message, "wait_for")) {
        return has_text(message, "wait_for", node);
    }
    for (size_t i = 0; i < json_array_size(to); i++) {
        if (g_strcmp0(json_string_value(json_array_get(to, i)), node) == 0) {
            return true;
        }
    }
    return !json_is_array(to);
}

/* Release 0.3 takes some broadcast tasks' failures for an empty success. */
static bool understands_failure(const json_t *message)
{
    return json_object_get(message, "to") ||
           json_object_get(message, "wait_for");
}

static json_t *failure(int code, const char *reason)
{
    g_autofree char *text = g_utf8_make_valid(reason, -1);

    return json_pack("{s:i, s:s}", "code", code, "error", text);
}

/* ---- running a task on this node ---- */

static void reply(const struct execution *execution, const char *result)
{
    struct kmr_msg msg = {
        .type = execution->id[0] ? KMR_MSG_TASK_REPLY : KMR_MSG_DOCTOR_REPLY,
        .secret = execution->encrypted,
        .blob = result,
        .blob_len = (uint32_t)strlen(result),
    };

    kmr_text_set(msg.id, sizeof(msg.id), execution->id);
    kmr_broadcast_message(execution->daemon, &msg);
}

/* The code is never the cause's, which a caller could take for the task's. */
static void reply_failure(const struct execution *execution, const char *cause,
                          const char *detail)
{
    g_autofree char *reason =
        g_strdup_printf("kemarictl %s%s%.*s", cause, *detail ? ": " : "",
                        STDERR_SHOWN, detail);

    qb_log(LOG_WARNING, "a task for a command has failed: %s", reason);
    if (execution->explains) {
        json_auto_t *result = failure(-EIO, reason);
        g_autofree char *text = json_dumps(result, JSON_COMPACT);

        reply(execution, text);
    }
}

/* Returns why the child has no result, to g_free(), or NULL. */
static char *find_failure(const struct execution *execution,
                          const struct kmr_child_result *result)
{
    if (result->end == KMR_CHILD_TIMEOUT) {
        return g_strdup_printf("did not end within %u s",
                               timeout_ms(execution->id) / 1000);
    }
    if (result->end == KMR_CHILD_SIGNALED) {
        return g_strdup_printf("was killed by signal %d", result->code);
    }
    if (result->truncated) {
        return g_strdup("has printed too much");
    }

    json_auto_t *json = json_loadb(result->out, result->out_len, 0, NULL);

    return json ? NULL
                : g_strdup_printf("has exited with %d, and without a result",
                                  result->code);
}

static void on_executed(const struct kmr_child_result *result, void *user)
{
    g_autofree struct execution *execution = user;
    g_autofree char *cause = find_failure(execution, result);

    g_queue_remove(&execution->daemon->task_executions, execution);
    if (execution->provisions) {
        kmr_host_survey_repeat(execution->daemon);
    }
    if (cause) {
        reply_failure(execution, cause, result->err);
    } else {
        reply(execution, result->out);
    }
}

static void execute(struct kmr_daemon *daemon, const char *id,
                    const char *request, const json_t *message)
{
    static const char *const doctor[] = { "kemarictl", "--output-as=json",
                                          "doctor", "--here", NULL };
    const char *const task[] = { "kemarictl", "node-task",
                                 daemon->config.node_name, NULL };
    const char *const env[] = { KMR_IPC_ENCRYPTED_ENV, "1", NULL };
    bool encrypted = request && kmr_broadcast_can_encrypt(daemon);
    struct kmr_child_spec spec = {
        .argv = request ? task : doctor,
        .env = encrypted ? env : NULL,
        .input = request,
        .timeout_ms = timeout_ms(id),
        .out_max = request ? KMR_WIRE_TASK_MAX : KMR_WIRE_DOCTOR_MAX,
    };
    g_autofree struct execution *execution = g_new0(struct execution, 1);
    /* The readers on all nodes must leave room for an administrator's task. */
    unsigned limit = request && kmr_cluster_task_only_reads(request)
                         ? TASKS_MAX / 2
                         : TASKS_MAX;

    if (find(&daemon->task_executions, id)) {
        return; /* The running doctor's result goes to all nodes. */
    }
    execution->daemon = daemon;
    execution->encrypted = encrypted;
    execution->explains = understands_failure(message);
    execution->provisions = has_text(message, "task", "provision") ||
                            has_text(message, "task", "copy");
    kmr_text_set(execution->id, sizeof(execution->id), id);
    if (daemon->task_executions.length >= limit) {
        reply_failure(execution, "cannot start",
                      "too many tasks run; try again soon");
        return;
    }

    int err = kmr_child_start(&spec, on_executed, execution, &execution->child);

    if (err < 0) {
        reply_failure(execution, "cannot start", strerror(-err));
        return;
    }
    g_queue_push_tail(&daemon->task_executions, g_steal_pointer(&execution));
}

static void on_request(struct kmr_daemon *daemon,
                       const struct kmr_member *sender,
                       const struct kmr_msg *msg)
{
    g_autofree char *request =
        g_strndup(msg->blob_len ? msg->blob : "", msg->blob_len);
    json_auto_t *message = json_loads(request, 0, NULL);
    const char *node = daemon->config.node_name;
    /* Release 0.3 ignores "to". kemarictl then replies without the task. */
    bool awaits_all =
        sender->latest <= PROTOCOL_0_3 && !json_object_get(message, "wait_for");
    /* It names only one of the two ends of the task "link". */
    bool is_peer = has_text(json_object_get(message, "request"), "peer", node);

    if (awaits_all || is_peer || is_addressed(message, node)) {
        execute(daemon, msg->id, request, message);
    }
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

/* A kemarid that never sent a status is skipped. The other nodes report it. */
static bool takes_part(const struct kmr_member *node)
{
    return node->nodeid != 0 && node->present && node->reported;
}

/* A kemarid that has restarted has lost the task. */
static bool has_left(const struct call *call, const char *name)
{
    const struct kmr_member *node =
        kmr_group_by_name(&call->daemon->group, name);

    return !node || !node->present || node->joined_ms > call->began_ms;
}

static bool awaits_a_node(const struct call *call)
{
    const char *name;
    json_t *result;

    json_object_foreach(call->results, name, result) {
        if (json_is_null(result) && !has_left(call, name)) {
            return true;
        }
    }
    return false;
}

static void explain_missing(struct call *call)
{
    const char *name;
    json_t *result;

    json_object_foreach(call->results, name, result) {
        if (json_is_null(result) && has_left(call, name)) {
            g_autofree char *reason =
                g_strdup_printf("%s or its kemarid has gone offline meanwhile",
                                name);

            json_object_set_new(call->results, name,
                                failure(-ECONNRESET, reason));
        }
    }
}

static void finish(struct call *call)
{
    if (call->explains) {
        explain_missing(call);
    }

    json_auto_t *root = json_pack("{s:O}", "nodes", call->results);
    g_autofree char *text = json_dumps(root, JSON_COMPACT);

    if (call->answered || call->explains) {
        kmr_ipc_reply(call->client, text ? 0 : 1, text ? text : "", "");
    } else {
        /* The doctor then examines this node, and may find the cause. */
        kmr_ipc_reply(call->client, 1, "", "no node answers through corosync");
    }
    g_queue_remove(&call->daemon->task_calls, call);
    free_call(call);
}

/* Replies to the client once no more result can come, or at the timeout. */
static void watch(void *data)
{
    struct call *call = data;
    uint64_t due_ms = call->began_ms + timeout_ms(call->id) + DELIVERY_MS;

    if (awaits_a_node(call) && kmr_now_ms() < due_ms) {
        kmr_timer_start(&call->timer, WATCH_MS, watch, call);
    } else {
        finish(call);
    }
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
    json_auto_t *message = json_loads(request, 0, NULL);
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
    call->explains = understands_failure(message);
    call->began_ms = kmr_now_ms();
    call->results = json_object();
    KMR_GROUP_EACH(node, &daemon->group) {
        if (takes_part(node) && is_addressed(message, node->name)) {
            json_object_set_new(call->results, node->name, json_null());
        }
    }
    g_queue_push_tail(&daemon->task_calls, call);
    kmr_timer_start(&call->timer, WATCH_MS, watch, call);
    kmr_broadcast_message(daemon, &msg);
}

static void collect(struct call *call, const struct kmr_member *node,
                    const struct kmr_msg *msg)
{
    json_auto_t *result = json_loadb(msg->blob, msg->blob_len, 0, NULL);

    /* A node of release 0.3 also replies if it is not addressed. */
    if (!result || !json_object_get(call->results, node->name)) {
        return;
    }
    if (msg->type == KMR_MSG_DOCTOR_REPLY) {
        /* The doctor derives the sender's clock offset from this time. */
        json_object_set_new(result, "received_s",
                            json_integer(
                                (json_int_t)(kmr_wall_us() / 1000000)));
    }
    json_object_set(call->results, node->name, result);
    call->answered = true;
    if (!awaits_a_node(call)) {
        finish(call);
    }
}

void kmr_cluster_task_on_message(struct kmr_daemon *daemon,
                                 struct kmr_member *node,
                                 const struct kmr_msg *msg)
{
    if (msg->type == KMR_MSG_DOCTOR_REQUEST) {
        execute(daemon, "", NULL, NULL);
    } else if (msg->type == KMR_MSG_TASK_REQUEST) {
        on_request(daemon, node, msg);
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
