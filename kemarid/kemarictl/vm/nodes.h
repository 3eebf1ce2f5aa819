/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_NODES_H
#define KMR_KEMARICTL_VM_NODES_H

/*
 * Runs a task on all nodes of the cluster, through their kemarids. The tasks
 * are listed in node_task.c. The functions block, and need root.
 */

#include <jansson.h>

/*
 * Runs `task` with `request` on each node whose kemarid is online, including
 * this one. Returns a new object that maps their names to their results. Prints
 * the reason and returns NULL unless all of them answer within a minute; the
 * task may then have run on some.
 */
json_t *kmr_ctl_nodes_run(const char *task, json_t *request);

/*
 * Returns a new object whose keys are the configured nodes that may host `vm`,
 * online or not. Prints the reason and returns NULL if Pacemaker does not
 * answer.
 */
json_t *kmr_ctl_nodes_hosts(const char *vm);

/* Returns this node's name, to g_free(), or NULL after an error message. */
char *kmr_ctl_nodes_local(void);

#endif
