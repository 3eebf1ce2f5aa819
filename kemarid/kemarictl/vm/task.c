/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Sends and serves tasks. daemon/cluster_task.h describes the message. A result
 * is the task's reply, or {"code": N, "error": TEXT}.
 */
#include "kemarictl/vm/task.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"

#define WAIT_MS 65000 /* kemarid gives up first. */

const char *kmr_ctl_online_nodes[] = { NULL };

static GSList *tasks;
static const char *this_node = "";

void kmr_ctl_task_register(const struct kmr_ctl_task *task)
{
    tasks = g_slist_prepend(tasks, (void *)task);
}

const struct kmr_ctl_task *kmr_ctl_task_find(const char *name)
{
    for (const GSList *link = tasks; link; link = link->next) {
        const struct kmr_ctl_task *task = link->data;

        if (strcmp(task->name, name) == 0) {
            return task;
        }
    }
    return NULL;
}

const char *kmr_ctl_task_node(void)
{
    return this_node;
}

/* ---- The node that runs a task ---- */

/*
 * Returns true if the task is meant for this node. A kemarid of release 0.3
 * starts each task on all nodes.
 */
static bool is_addressed(const json_t *message)
{
    const json_t *to = json_object_get(message, "to");
    json_auto_t *name = json_string(this_node);

    /*
     * "wait_for" names the only node of a call. For the task "link", release
     * 0.3 names the other end only as the request's "peer".
     */
    if (json_object_get(message, "wait_for")) {
        return kmr_ctl_json_is(message, "wait_for", this_node) ||
               kmr_ctl_json_is(json_object_get(message, "request"), "peer",
                               this_node);
    }
    return !json_is_array(to) || kmr_ctl_json_contains(to, name);
}

static json_t *encode_reply(const struct kmr_ctl_task *task, json_t *reply)
{
    if (task->form == KMR_CTL_REPLY_IN_OUT) {
        g_autofree char *text = json_dumps(reply, JSON_COMPACT);

        return json_pack("{s:s}", "out", text);
    }
    if (task->form == KMR_CTL_REPLY_ITEMS) {
        return json_incref(json_object_get(reply, "items"));
    }
    return json_incref(reply);
}

static json_t *encode_error(int err)
{
    g_autofree char *text = g_utf8_make_valid(kmr_ctl_last_error(), -1);

    return json_pack("{s:i, s:s}", "code", err, "error", text);
}

int kmr_ctl_task_serve(const char *node, const json_t *message)
{
    const char *name = kmr_ctl_json_str(message, "task");
    const struct kmr_ctl_task *task = kmr_ctl_task_find(name);

    this_node = node;
    if (!is_addressed(message)) {
        fputs("{}", stdout);
        return KMR_CTL_SUCCESS;
    }
    /* An older caller could take any reply to a former task for a success. */
    if (!task) {
        fprintf(stderr,
                "kemarictl: this release has no task \"%s\"; upgrade all "
                "nodes to the same one\n",
                name);
        return KMR_CTL_USAGE;
    }

    json_auto_t *reply = NULL;
    int err = task->serve(json_object_get(message, "request"), &reply);

    if (task->local) {
        return kmr_ctl_error_report(err);
    }

    json_auto_t *result = err ? encode_error(err) : encode_reply(task, reply);

    return json_dumpf(result, stdout, JSON_COMPACT) == 0 ? KMR_CTL_SUCCESS
                                                         : KMR_CTL_FAILED;
}

/* ---- The caller ---- */

static json_t *decode_reply(const struct kmr_ctl_task *task, json_t *result)
{
    if (task->form == KMR_CTL_REPLY_IN_OUT) {
        return json_loads(kmr_ctl_json_str(result, "out"), 0, NULL);
    }
    if (task->form == KMR_CTL_REPLY_ITEMS) {
        return json_pack("{s:O}", "items", result);
    }
    return json_incref(result);
}

/* `result` is NULL for an offline node, and JSON null for a silent one. */
static struct kmr_ctl_task_answer *decode(const struct kmr_ctl_task *task,
                                          const char *node, json_t *result)
{
    struct kmr_ctl_task_answer *answer =
        KMR_CTL_NEW(struct kmr_ctl_task_answer);

    answer->node = kmr_ctl_text("%s", node);
    answer->error = "";
    answer->offline = !result;
    if (!result) {
        answer->err = -EHOSTDOWN;
        answer->error = kmr_ctl_text("%s or its kemarid is offline", node);
    } else if (json_is_null(result)) {
        answer->err = -ETIMEDOUT;
        answer->error =
            kmr_ctl_text("%s did not answer; see kemarid's log there", node);
    } else if (json_object_get(result, "error")) {
        int code = (int)kmr_ctl_json_int(result, "code");

        answer->err = code ? code : -EIO;
        answer->error = kmr_ctl_text("%s", kmr_ctl_json_str(result, "error"));
    } else {
        answer->reply = kmr_ctl_keep_json(decode_reply(task, result));
    }
    return answer;
}

/* Refuses a call that is known to fail, so that it changes no node. */
static kmr_err check_nodes(const struct kmr_ctl_task *task, const char **nodes,
                           bool needs_all)
{
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;

    TRY(kmr_ctl_client_get_status(NULL, &status));
    KMR_INFO_EACH(node, nodes == kmr_ctl_online_nodes ? status->nodes : nodes) {
        const struct kmr_info_member *member =
            KMR_INFO_FIND(status->members, name, node);
        bool online = kmr_info_contains(status->nodes, node);

        if (!online && needs_all) {
            return kmr_ctl_fail(-EHOSTDOWN, "%s or its kemarid is offline",
                                node);
        }
        if (online && member && member->protocol < task->since) {
            return kmr_ctl_fail(-EPROTO,
                                "%s runs an older release of Kemari, which "
                                "cannot do this; upgrade it first",
                                node);
        }
    }
    return 0;
}

/* Gets a scratch object that maps each node to its result. */
static kmr_err send_task(const struct kmr_ctl_task *task, const char **nodes,
                         json_t *request, json_t **ret_results)
{
    const char *only = kmr_info_count(nodes) == 1 ? nodes[0] : NULL;
    json_t *to = nodes == kmr_ctl_online_nodes ? json_string("online")
                                               : kmr_info_write_texts(nodes);

    /* Release 0.3 ignores "to", and knows only "wait_for" and "node". */
    if (only) {
        json_object_set_new(request, "node", json_string(only));
    }

    json_auto_t *message =
        json_pack("{s:s, s:O, s:o, s:s*}", "task", task->name, "request",
                  request, "to", to, "wait_for", only);
    g_autofree char *text = json_dumps(message, JSON_COMPACT);
    json_auto_t *reply = NULL;

    /* Callers must not take kemarid's error for one of the task. */
    if (kmr_ctl_client_call(KMR_ARGV("task", text), WAIT_MS, &reply) != 0) {
        return kmr_ctl_error_prefix(-EIO, "cannot ask the nodes: ");
    }
    *ret_results =
        kmr_ctl_keep_json(json_incref(json_object_get(reply, "nodes")));
    return 0;
}

kmr_err kmr_ctl_task_call(const struct kmr_ctl_task *task, const char *node,
                          json_t *request, json_t **ret_reply)
{
    struct kmr_ctl_task_answer **answers = NULL;

    TRY(kmr_ctl_task_call_many(task, (const char *[]){ node, NULL }, false,
                               request, &answers));

    const struct kmr_ctl_task_answer *answer = answers[0];

    if (answer->err) {
        return kmr_ctl_fail(answer->err, "%s", answer->error);
    }
    *ret_reply = answer->reply;
    return 0;
}

const char *kmr_ctl_task_blame(const char *node, const char *error)
{
    /* The message about an absent node begins with its name. */
    if (g_str_has_prefix(error, kmr_ctl_text("%s ", node))) {
        return error;
    }
    return kmr_ctl_text("%s: %s", node, error);
}

static kmr_err require_success(struct kmr_ctl_task_answer **answers)
{
    KMR_INFO_EACH(answer, answers) {
        if (answer->err) {
            return kmr_ctl_fail(answer->err, "%s",
                                kmr_ctl_task_blame(answer->node,
                                                   answer->error));
        }
    }
    return 0;
}

/* A harmful task needs an approved effect of the caller (util/effect.h). */
static kmr_err pass_gate(const struct kmr_ctl_task *task, const json_t *request)
{
    const char *vm = json_string_value(json_object_get(request, "vm"));

    if (task->is_harmful && !task->is_harmful(request)) {
        return 0;
    }
    if (task->destroys) {
        return kmr_ctl_effect_begin(KMR_CTL_LOSES, vm);
    }
    if (task->stops) {
        return kmr_ctl_effect_begin(KMR_CTL_STOPS | KMR_CTL_RESET |
                                        KMR_CTL_RESTART,
                                    vm);
    }
    return 0;
}

kmr_err kmr_ctl_task_call_many(const struct kmr_ctl_task *task,
                               const char **nodes, bool needs_all,
                               json_t *request,
                               struct kmr_ctl_task_answer ***ret_answers)
{
    bool online = nodes == kmr_ctl_online_nodes;
    json_t *results = NULL;

    kmr_ctl_keep_json(request);
    /* NULL is the empty list. */
    if (!nodes) {
        *ret_answers = NULL;
        return 0;
    }
    TRY(pass_gate(task, request));
    if (task->since || (needs_all && !online)) {
        TRY(check_nodes(task, nodes, needs_all));
    }
    TRY(send_task(task, nodes, request, &results));
    if (online) {
        nodes = kmr_info_read_keys(kmr_ctl_list_pool(), results);
    }

    struct kmr_ctl_task_answer **answers = NULL;

    KMR_INFO_EACH(node, nodes) {
        struct kmr_ctl_task_answer *answer =
            decode(task, node, json_object_get(results, node));

        KMR_CTL_APPEND(answers, answer);
    }
    *ret_answers = answers;
    return needs_all ? require_success(answers) : 0;
}
