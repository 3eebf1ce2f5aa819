/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lists the tasks that a command can run on all nodes. A task runs as a child
 * of kemarid, and so within the limits of its systemd unit: /etc, /usr and
 * /home are read-only, and block devices can only be read.
 */
#include "kemarictl/helper/node_task.h"

#include <stdio.h>

#include <glib.h>

#include "kemarictl/util/json.h"
#include "kemarictl/helper/prepare_tpm.h"
#include "kemarictl/define/provision_node.h"
#include "kemarictl/helper/qualify.h"
#include "kemarictl/operate/reset.h"
#include "kemarictl/monitor/streams.h"
#include "kemarictl/operate/upgrade_node.h"

/* A task gets this node's name, and returns a new object or array. */
static const struct {
    const char *name;
    json_t *(*run)(const char *node, const json_t *request);
} tasks[] = {
    { "provision", kmr_ctl_provision_node },
    { "probe-emulator", kmr_ctl_upgrade_node_probe },
    { "qualify", kmr_ctl_qualify_node },
    { "qualify-forget", kmr_ctl_qualify_forget },
    { "read-tpm", kmr_ctl_prepare_tpm_node },
    { "reset", kmr_ctl_reset_node },
    { "select-emulator", kmr_ctl_upgrade_node_select },
    { "streams", kmr_ctl_streams_node },
};

int kmr_ctl_node_task_run(const struct kmr_ctl_args *args)
{
    json_auto_t *message = json_loadf(stdin, 0, NULL);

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
    fputs("kemarictl node-task: expected a known task as JSON on stdin\n",
          stderr);
    return KMR_CTL_USAGE;
}
