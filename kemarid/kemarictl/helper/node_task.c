/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs a task (vm/task.h) for kemarid. */
#include <stdio.h>

#include "kemarictl/util/command.h"
#include "kemarictl/vm/task.h"

static int node_task_main(const struct kmr_ctl_args *args)
{
    json_auto_t *message = json_loadf(stdin, 0, NULL);

    return kmr_ctl_task_serve(args->operands[0], message);
}

KMR_CTL_COMMAND(node_task) = {
    .name = "node-task",
    .operands = "NODE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Run this node's part of a cluster-wide command",
    .unprivileged = true,
    .main = node_task_main,
    .exempt = true,
};
