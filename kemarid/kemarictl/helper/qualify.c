/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Passes the requests of kemari-qualify on; see qualify/README.md. */
#include "kemarictl/helper/qualify.h"

#include <stdio.h>
#include <unistd.h>

#include <glib.h>

#include "common/ipc.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"

/* kemarid ends a task after 60 s, which lies between these two. */
#define STEP_TIMEOUT_MS 55000u
#define REQUEST_WAIT_MS 65000

static int request_main(const struct kmr_ctl_args *args)
{
    json_auto_t *words = json_loadf(stdin, 0, NULL);
    g_autofree char *out = NULL, *error = NULL;
    const char *argv[KMR_IPC_ARGS_MAX];
    size_t count = 0;
    int code;

    (void)args;
    while (count < KMR_IPC_ARGS_MAX &&
           (argv[count] = json_string_value(json_array_get(words, count)))) {
        count++;
    }
    if (count == 0 || count != json_array_size(words)) {
        fputs("kemarictl request: expected a JSON array of strings on stdin\n",
              stderr);
        return KMR_CTL_USAGE;
    }
    code = kmr_ipc_call((int)count, argv, REQUEST_WAIT_MS, &out, &error);
    if (code != 0) {
        fprintf(stderr, "%s\n",
                code < 0 ? kmr_ctl_client_strerror(code) : error);
        return KMR_CTL_FAILED;
    }
    fputs(out, stdout);
    return KMR_CTL_SUCCESS;
}

json_t *kmr_ctl_qualify_node(const char *node, const json_t *request)
{
    g_autofree char *input = NULL, *out = NULL, *error = NULL;

    if (!json_object_get(json_object_get(request, "nodes"), node)) {
        return json_object();
    }
    input = json_dumps(request, JSON_COMPACT);
    if (CATCH(&error,
              kmr_ctl_program_run(KMR_ARGV("kemari-qualify", "--node-step"),
                                  input, STEP_TIMEOUT_MS, &out)) != 0) {
        return json_pack("{s:s}", "error", error);
    }
    return json_loads(out, 0, NULL);
}

json_t *kmr_ctl_qualify_forget(const char *node, const json_t *request)
{
    const char *vm = kmr_ctl_json_str(request, "vm");
    g_autofree char *out = NULL, *error = NULL, *lock = NULL;
    int code = kmr_ipc_call(2, KMR_ARGV("forget", vm), KMR_CTL_CLIENT_WAIT_MS,
                            &out, &error);

    (void)node;
    if (code != 0) {
        return json_pack("{s:s}", "error",
                         code < 0 ? kmr_ctl_client_strerror(code) : error);
    }
    /* A vote-only node has no kemari-qualify that would remove this file. */
    lock = g_strdup_printf(KMR_CTL_RUN_DIR "/%s.replica.lock", vm);
    unlink(lock);
    return json_object();
}

KMR_CTL_COMMAND(request) = {
    .name = "request",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Pass a request of kemari-qualify to kemarid",
    .unprivileged = true,
    .main = request_main,
};
