/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Passes the requests of kemari-qualify on; see qualify/README.md. */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "common/ipc.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/task.h"

/* kemarid ends a task after 60 s, which lies between these two. */
#define STEP_TIMEOUT_MS 55000u
#define REQUEST_WAIT_MS 65000

static int request_main(const struct kmr_ctl_args *)
{
    json_auto_t *words = json_loadf(stdin, 0, NULL);
    g_autofree char *out = NULL, *error = NULL;
    const char *argv[KMR_IPC_ARGS_MAX];
    size_t count = 0;

    for (; count < KMR_IPC_ARGS_MAX; count++) {
        argv[count] = json_string_value(json_array_get(words, count));
        if (!argv[count]) {
            break;
        }
    }
    if (count == 0 || count != json_array_size(words)) {
        fputs("kemarictl request: expected a JSON array of strings on stdin\n",
              stderr);
        return KMR_CTL_USAGE;
    }
    int code = kmr_ipc_call((int)count, argv, REQUEST_WAIT_MS, &out, &error);

    if (code != 0) {
        fprintf(stderr, "%s\n",
                code < 0 ? kmr_ctl_client_strerror(code) : error);
        return KMR_CTL_FAILED;
    }
    fputs(out, stdout);
    return KMR_CTL_SUCCESS;
}

/* This runs a step. kemari-qualify defines the other members, and the reply. */
#define QUALIFY_REQUEST(X, OPTIONAL) X(nodes, KEYS)
KMR_CTL_TASK(qualify, QUALIFY_REQUEST, KMR_CTL_NO_FIELDS, .name = "qualify");

static kmr_err qualify_run(const struct qualify_request *request,
                           struct qualify_reply *reply)
{
    g_autofree char *input = json_dumps(request->source, JSON_COMPACT);
    g_autofree char *out = NULL;

    /* Release 0.3 asks all nodes. */
    if (!kmr_info_contains(request->nodes, kmr_ctl_task_node())) {
        return 0;
    }
    TRY(kmr_ctl_program_run(KMR_ARGV("kemari-qualify", "--node-step"), input,
                            STEP_TIMEOUT_MS, &out));
    reply->source = kmr_ctl_keep_json(json_loads(out, 0, NULL));
    return reply->source ? 0 : kmr_ctl_fail(-EBADMSG, "the step has no result");
}

/*
 * This makes kemarid forget a throwaway VM. It is not a step, because a
 * vote-only node lacks kemari-qualify.
 */
#define FORGET_REQUEST(X, OPTIONAL) X(vm, TEXT)
KMR_CTL_TASK(qualify_forget, FORGET_REQUEST, KMR_CTL_NO_FIELDS,
             .name = "qualify-forget");

static kmr_err qualify_forget_run(const struct qualify_forget_request *request,
                                  struct qualify_forget_reply *)
{
    TRY(kmr_ctl_client_call(KMR_ARGV("forget", request->vm),
                            KMR_CTL_CLIENT_WAIT_MS, NULL));
    unlink(kmr_ctl_text(KMR_CTL_RUN_DIR "/%s.replica.lock", request->vm));
    return 0;
}

KMR_CTL_COMMAND(request) = {
    .name = "request",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Pass a request of kemari-qualify to kemarid",
    .unprivileged = true,
    .main = request_main,
};
