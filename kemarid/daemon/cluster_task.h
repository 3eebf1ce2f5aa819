/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_CLUSTER_TASK_H
#define KMR_DAEMON_CLUSTER_TASK_H

/*
 * This module lets kemarictl run a task on all nodes, without SSH. A task is
 * the check of `kemarictl doctor`, or a request for `kemarictl node-task`.
 */

#include "common/ipc.h"
#include "core/group.h"
#include "core/wire.h"
#include "daemon/context.h"

/* Kills the tasks that run on this node, and drops the waiting requests. */
void kmr_cluster_task_stop(struct kmr_daemon *daemon);

/*
 * Runs the JSON text `request` on all nodes, or the doctor if that is NULL.
 * Replies to `client` with {"nodes": {NAME: RESULT}} within 62 s, or 22 s for
 * the doctor. A node that does not answer has the result null. The request
 * fails if no node answers. With the member "wait_for", only that node is
 * awaited, since a node of an older release does not answer an unknown task.
 */
void kmr_cluster_task_request(struct kmr_daemon *daemon,
                              struct kmr_ipc_client *client,
                              const char *request);

/* Handles a request or a reply from `node`, which may be this node. */
void kmr_cluster_task_on_message(struct kmr_daemon *daemon,
                                 struct kmr_member *node,
                                 const struct kmr_msg *msg);

/* Returns true if the task changes nothing, and its result has no secret. */
bool kmr_cluster_task_only_reads(const char *request);

#endif
