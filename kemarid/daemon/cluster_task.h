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
 * Runs the JSON text `request`, or the doctor if that is NULL. Its members are:
 *
 *   task, request  These are for `kemarictl node-task`.
 *   to             This is an array of the nodes that run it, or "online".
 *   wait_for       This repeats a single such node, for release 0.3.
 *
 * Replies to `client` with {"nodes": {NAME: RESULT}} within 62 s, or 22 s for
 * the doctor. An offline node is left out, and one that does not answer has the
 * result null. If the task has no result, or its node fails meanwhile, the
 * result is {"code": -errno, "error": REASON}.
 *
 * A request of release 0.3 may name no node, and then runs on all. It gets null
 * in place of such a reason, and fails if no node answers.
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
