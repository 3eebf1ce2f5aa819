/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_NODES_H
#define KMR_KEMARICTL_VM_NODES_H

/*
 * Runs a task on all nodes of the cluster, through their kemarids. The tasks
 * are listed in node_task.c. The functions block, need root, and follow
 * error.h.
 */

#include <stdbool.h>

#include <jansson.h>

#include "kemarictl/util/error.h"

/*
 * Runs `task` with `request` on each node whose kemarid is online, including
 * this one. Gets a new object that maps their names to their results. Fails
 * unless all of them answer within a minute; the task may then have run on
 * some.
 */
kmr_err kmr_ctl_nodes_run(const char *task, json_t *request,
                          json_t **ret_results);

/*
 * Runs a task that is for one node, and adds "node" to `request` for that.
 * Returns the task's own result, and its output in the optional `ret_out`.
 */
kmr_err kmr_ctl_nodes_run_on(const char *node, const char *task,
                             json_t *request, char **ret_out);

/* Runs virsh on `node`, like kmr_ctl_program_virsh(), for at most a minute. */
kmr_err kmr_ctl_nodes_virsh(const char *node, const char *const *args,
                            const char *input, char **ret_out);

/* Gives a task that was sent in the form of release 0.2 its present form. */
void kmr_ctl_nodes_unwrap(json_t *message);

/*
 * Gets a new object whose keys are the nodes that may host `vm`, online or not.
 */
kmr_err kmr_ctl_nodes_hosts(const char *vm, json_t **ret_hosts);

/* Returns true if `local` is the first by name of the online hosts of `vm`. */
bool kmr_ctl_nodes_is_first_host(const char *vm, const char *local);

#endif
