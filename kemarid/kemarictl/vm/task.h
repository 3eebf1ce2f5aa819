/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_TASK_H
#define KMR_KEMARICTL_VM_TASK_H

/*
 * The one remote call. A task is a function that kemarid runs for a command on
 * other nodes, or on this one. It is declared beside its code, with a table for
 * its request and one for its reply (common/info_fields.h):
 *
 *   #define SIZE_REQUEST(X, OPTIONAL) X(path, TEXT)
 *   #define SIZE_REPLY(X, OPTIONAL) X(bytes, INT)
 *   KMR_CTL_TASK(size, SIZE_REQUEST, SIZE_REPLY, .name = "size");
 *
 *   static kmr_err size_run(const struct size_request *request,
 *                           struct size_reply *reply) { ... }
 *
 * A task runs within the limits of kemarid's systemd unit: /etc, /usr and /home
 * are read-only, and block devices can only be read. It must not print to
 * stdout. What its reply points to must outlive it; see util/scratch.h.
 *
 * The calls block, and need root. Their replies are scratch values. After a
 * failure, the task may still have run.
 */

#include "common/info_type.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/scratch.h"

/* This is the cluster protocol of release 0.4. */
#define KMR_CTL_SINCE_0_4 21

/* Release 0.3 does not send each reply as an object. */
enum kmr_ctl_reply_form {
    KMR_CTL_REPLY_OBJECT,
    KMR_CTL_REPLY_IN_OUT, /* The object is JSON text in the member "out". */
    KMR_CTL_REPLY_ITEMS,  /* Only the list "items" is sent. */
};

struct kmr_ctl_task {
    /* A task gets a new name if an older release would misread its tables. */
    const char *name;
    int since; /* A call is refused if a node has an older protocol. */
    enum kmr_ctl_reply_form form;
    bool destroys; /* It deletes or overwrites a guest's data. */
    bool stops;    /* It stops or resets a guest. */
    /* This optional test limits those two marks to some requests. */
    bool (*is_harmful)(const json_t *request);
    bool local; /* kemarid runs it for itself, and reads the exit status. */
    kmr_err (*serve)(const json_t *request, json_t **ret_reply);
};

/* This is the table of an empty request or reply. */
#define KMR_CTL_NO_FIELDS(X, OPTIONAL)

/* As a list of nodes, this means those that are online when the call begins. */
extern const char *kmr_ctl_online_nodes[];

/*
 * Runs the task `id` on `node`, and returns its result. Gets the optional
 * `struct id_reply`.
 */
#define KMR_CTL_CALL(id, node, request, ret_reply) \
    id##_call(node, request, ret_reply)

/*
 * Runs the task on each node of the list `nodes`. Fails with "NODE: REASON"
 * unless it succeeds on all, and before it runs anywhere if one is offline.
 * Gets an optional list of `struct id_answer`, for KMR_INFO_EACH().
 */
#define KMR_CTL_CALL_ALL(id, nodes, request, ret_answers) \
    id##_call_many(nodes, true, request, ret_answers)

/* Does the same, but leaves a node's failure or absence to its answer. */
#define KMR_CTL_CALL_EACH(id, nodes, request, ret_answers) \
    id##_call_many(nodes, false, request, ret_answers)

/* Returns "NODE: ERROR", unless the answer's error begins with its node. */
const char *kmr_ctl_task_blame(const char *node, const char *error);

/* Returns the name of the node on which this task runs. */
const char *kmr_ctl_task_node(void);

/* Returns the task with this name, or NULL. */
const struct kmr_ctl_task *kmr_ctl_task_find(const char *name);

/* Runs the task for `kemarictl node-task NODE`, and returns the exit status. */
int kmr_ctl_task_serve(const char *node, const json_t *message);

/* Declares a task. The last arguments are members of `struct kmr_ctl_task`. */
#define KMR_CTL_TASK(id, REQUEST, REPLY, ...) \
    KMR_CTL_TASK_DECLARE(id, REQUEST, REPLY); \
    KMR_CTL_TASK_DEFINE(id, __VA_ARGS__)

/* If other files call the task, its header has this half. */
#define KMR_CTL_TASK_DECLARE(id, REQUEST, REPLY)                         \
    KMR_INFO_LOCAL_STRUCT(id##_request, REQUEST)                         \
    KMR_INFO_LOCAL_STRUCT(id##_reply, REPLY)                             \
    struct id##_answer {                                                 \
        const char *node;                                                \
        int err;           /* the task's result, or why there is none */ \
        const char *error; /* the message for `err`, or "" */            \
        bool offline;      /* The task has not reached the node. */      \
        struct id##_reply reply;                                         \
    };                                                                   \
    extern const struct kmr_ctl_task kmr_ctl_##id##_task;                \
    KMR_CTL_TASK_CLIENT(id)                                              \
    struct id##_answer

#define KMR_CTL_TASK_DEFINE(id, ...)                                       \
    KMR_CTL_TASK_SERVER(id)                                                \
    const struct kmr_ctl_task kmr_ctl_##id##_task = { .serve = id##_serve, \
                                                      __VA_ARGS__ }

/* ---- Only KMR_CTL_TASK() uses the rest. ---- */

struct kmr_ctl_task_answer {
    const char *node;
    int err;
    const char *error;
    bool offline;
    json_t *reply;
};

void kmr_ctl_task_register(const struct kmr_ctl_task *task);

/* These two take over `request`. */
kmr_err kmr_ctl_task_call(const struct kmr_ctl_task *task, const char *node,
                          json_t *request, json_t **ret_reply);
kmr_err kmr_ctl_task_call_many(const struct kmr_ctl_task *task,
                               const char **nodes, bool needs_all,
                               json_t *request,
                               struct kmr_ctl_task_answer ***ret_answers);

#define KMR_CTL_TASK_SERVER(id)                                       \
    static kmr_err id##_run(const struct id##_request *request,       \
                            struct id##_reply *reply);                \
                                                                      \
    static kmr_err id##_serve(const json_t *json, json_t **ret_reply) \
    {                                                                 \
        struct id##_request request =                                 \
            id##_request_read(kmr_ctl_list_pool(), json);             \
        struct id##_reply reply = { 0 };                              \
                                                                      \
        TRY(id##_run(&request, &reply));                              \
        *ret_reply = id##_reply_write(&reply);                        \
        return 0;                                                     \
    }                                                                 \
                                                                      \
    __attribute__((constructor)) static void id##_register(void)      \
    {                                                                 \
        kmr_ctl_task_register(&kmr_ctl_##id##_task);                  \
    }

#define KMR_CTL_TASK_CLIENT(id)                                                \
    G_GNUC_UNUSED static kmr_err id##_call(const char *node,                   \
                                           const struct id##_request *request, \
                                           struct id##_reply *ret_reply)       \
    {                                                                          \
        json_t *reply = NULL;                                                  \
                                                                               \
        TRY(kmr_ctl_task_call(&kmr_ctl_##id##_task, node,                      \
                              id##_request_write(request), &reply));           \
        if (ret_reply) {                                                       \
            *ret_reply = id##_reply_read(kmr_ctl_list_pool(), reply);          \
        }                                                                      \
        return 0;                                                              \
    }                                                                          \
                                                                               \
    G_GNUC_UNUSED static kmr_err id##_call_many(                               \
        const char **nodes, bool needs_all,                                    \
        const struct id##_request *request, struct id##_answer ***ret_answers) \
    {                                                                          \
        struct kmr_ctl_task_answer **untyped = NULL;                           \
        struct id##_answer **answers = NULL;                                   \
                                                                               \
        TRY(kmr_ctl_task_call_many(&kmr_ctl_##id##_task, nodes, needs_all,     \
                                   id##_request_write(request), &untyped));    \
        KMR_INFO_EACH(each, untyped) {                                         \
            struct id##_answer answer = {                                      \
                each->node,                                                    \
                each->err,                                                     \
                each->error,                                                   \
                each->offline,                                                 \
                id##_reply_read(kmr_ctl_list_pool(), each->reply),             \
            };                                                                 \
                                                                               \
            KMR_CTL_APPEND_COPY(answers, answer);                              \
        }                                                                      \
        if (ret_answers) {                                                     \
            *ret_answers = answers;                                            \
        }                                                                      \
        return 0;                                                              \
    }

#endif
