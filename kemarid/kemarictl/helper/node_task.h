/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_NODE_TASK_H
#define KMR_KEMARICTL_HELPER_NODE_TASK_H

/* `kemarictl node-task`, one node's part of kmr_ctl_nodes_run() (nodes.h). */

#include "kemarictl/util/command.h"

/*
 * Reads {"task": NAME, "request": VALUE} from stdin, runs that task, and prints
 * its result as JSON. Returns the exit status.
 */
int kmr_ctl_node_task_run(const struct kmr_ctl_args *args);

#endif
