/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lists the tasks that a command can run on all nodes. A task runs as a child
 * of kemarid, and so within the limits of its systemd unit: /etc, /usr and
 * /home are read-only, and block devices can only be read.
 */
#include <stdio.h>

#include <glib.h>

#include "kemarictl/define/checksum.h"
#include "kemarictl/define/file_copy_node.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/define/provision_node.h"
#include "kemarictl/define/references.h"
#include "kemarictl/define/storage_removal.h"
#include "kemarictl/doctor/survey.h"
#include "kemarictl/estimate/link_probe.h"
#include "kemarictl/helper/prepare_tpm.h"
#include "kemarictl/helper/qualify.h"
#include "kemarictl/operate/move_disk_node.h"
#include "kemarictl/operate/upgrade_node.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/forward.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/nvram.h"
#include "kemarictl/vm/nvram_copy.h"
#include "kemarictl/vm/task.h"

#define VIRSH_TIMEOUT_MS 55000u /* kemarid kills a task after a minute. */

/* Returns a result for kmr_ctl_nodes_run_on(). */
static json_t *result_of(int code, const char *out, const char *error)
{
    return json_pack("{s:i, s:s*, s:s*}", "code", code, "out", out, "error",
                     error);
}

/* Sends kemarid `word`, the request's "vm", and the optional `argument`. */
static json_t *relay(const char *word, const json_t *request,
                     const char *argument)
{
    g_autofree char *error = NULL;
    int code =
        CATCH(&error,
              kmr_ctl_client_call(
                  KMR_ARGV(word, kmr_ctl_json_str(request, "vm"), argument),
                  KMR_CTL_CLIENT_WAIT_MS, NULL));

    return result_of(code, NULL, error);
}

static json_t *forward(const char *node, const json_t *request)
{
    g_autofree char *out = NULL, *error = NULL;
    int code = kmr_ctl_json_is(request, "node", node)
                   ? CATCH(&error, kmr_ctl_forward_node(request, &out))
                   : 0;

    return result_of(code, out, error);
}

static json_t *destroy(const char *node, const json_t *request)
{
    return kmr_ctl_json_is(request, "node", node)
               ? relay("destroy", request, NULL)
               : json_object();
}

static json_t *measure(const char *node, const json_t *request)
{
    g_autofree char *sizes = NULL, *error = NULL;
    int code =
        kmr_ctl_json_is(request, "node", node)
            ? CATCH(&error,
                    kmr_ctl_provision_measure(kmr_ctl_json_str(request, "xml"),
                                              &sizes))
            : 0;

    return result_of(code, sizes, error);
}

static json_t *move_disk(const char *node, const json_t *request)
{
    g_autofree char *out = NULL, *error = NULL;
    int code = kmr_ctl_json_is(request, "node", node)
                   ? CATCH(&error, kmr_ctl_move_disk_node(request, &out))
                   : 0;

    return result_of(code, out, error);
}

static json_t *reset(const char *node, const json_t *request)
{
    return kmr_ctl_json_is(request, "node", node)
               ? relay("reset", request, NULL)
               : json_object();
}

static json_t *resync(const char *node, const json_t *request)
{
    return kmr_ctl_json_is(request, "node", node)
               ? relay("resync", request, NULL)
               : json_object();
}

static json_t *select_emulator(const char *node, const json_t *request)
{
    (void)node;
    return relay("upgrade", request, kmr_ctl_json_str(request, "release"));
}

static json_t *virsh(const char *node, const json_t *request)
{
    const json_t *words = json_object_get(request, "args");
    const char *args[KMR_CTL_ARGS_MAX + 1] = { 0 };
    g_autofree char *out = NULL, *error = NULL;
    int code = 0;

    for (size_t i = 0; i < KMR_CTL_ARGS_MAX; i++) {
        args[i] = json_string_value(json_array_get(words, i));
    }
    if (kmr_ctl_json_is(request, "node", node)) {
        code = CATCH(&error,
                     kmr_ctl_program_virsh(args,
                                           kmr_ctl_json_str(request, "input"),
                                           VIRSH_TIMEOUT_MS, &out));
    }
    return result_of(code, out, error);
}

/* A task gets this node's name, and returns a new object or array. */
static const struct {
    const char *name;
    json_t *(*run)(const char *node, const json_t *request);
} tasks[] = {
    { "checksum", kmr_ctl_checksum_node },
    { "copy", kmr_ctl_file_copy_node },
    { "forward", forward },
    { "link", kmr_ctl_link_probe_node },
    { "destroy", destroy },
    { "measure", measure },
    { "move-disk", move_disk },
    { "nvram", kmr_ctl_nvram_copy_node },
    { "provision", kmr_ctl_provision_node },
    { "probe-emulator", kmr_ctl_upgrade_node_probe },
    { "qualify", kmr_ctl_qualify_node },
    { "qualify-forget", kmr_ctl_qualify_forget },
    { "read-tpm", kmr_ctl_prepare_tpm_node },
    { "references", kmr_ctl_references_node },
    { "reset", reset },
    { "resync", resync },
    { "select-emulator", select_emulator },
    { "storage", kmr_ctl_storage_removal_node },
    { "survey", kmr_ctl_survey_node },
    { "virsh", virsh },
};

/* kemarid runs these on its own node, and reads only the exit status. */
static const struct {
    const char *name;
    kmr_err (*run)(const char *node, const json_t *request);
} local_tasks[] = {
    { "boot-nvram", kmr_ctl_nvram_boot },
    { "publish-nvram", kmr_ctl_nvram_publish },
};

static int node_task_main(const struct kmr_ctl_args *args)
{
    json_auto_t *message = json_loadf(stdin, 0, NULL);

    kmr_ctl_nodes_unwrap(message);
    for (size_t i = 0; i < G_N_ELEMENTS(tasks); i++) {
        if (kmr_ctl_json_is(message, "task", tasks[i].name)) {
            json_auto_t *result =
                tasks[i].run(args->operands[0],
                             json_object_get(message, "request"));

            return json_dumpf(result, stdout, JSON_COMPACT) == 0
                       ? KMR_CTL_SUCCESS
                       : KMR_CTL_FAILED;
        }
    }
    for (size_t i = 0; i < G_N_ELEMENTS(local_tasks); i++) {
        if (kmr_ctl_json_is(message, "task", local_tasks[i].name)) {
            return kmr_ctl_error_report(
                local_tasks[i].run(args->operands[0],
                                   json_object_get(message, "request")));
        }
    }
    return kmr_ctl_task_serve(args->operands[0], message);
}

KMR_CTL_COMMAND(node_task) = {
    .name = "node-task",
    .operands = "NODE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Run this node's part of a cluster-wide command",
    .unprivileged = true,
    .main = node_task_main,
};
