/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs a task (vm/task.h) for kemarid. */
#include <stdio.h>

#include "kemarictl/doctor/survey.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/task.h"

static int node_task_main(const struct kmr_ctl_args *args)
{
    json_auto_t *message = json_loadf(stdin, 0, NULL);

    /* kemarid's survey of its own node is plain JSON. */
    if (kmr_ctl_json_is(message, "task", "survey")) {
        json_auto_t *survey =
            kmr_ctl_survey_node(args->operands[0],
                                json_object_get(message, "request"));

        return json_dumpf(survey, stdout, JSON_COMPACT) == 0 ? KMR_CTL_SUCCESS
                                                             : KMR_CTL_FAILED;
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
