/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_CLUSTER_DOCTOR_H
#define KMR_DAEMON_CLUSTER_DOCTOR_H

/* This module collects the checks of `kemarictl doctor` from all nodes. */

#include "common/ipc.h"
#include "core/group.h"
#include "core/wire.h"
#include "daemon/context.h"

/* Allocates `daemon->doctor`. */
void kmr_cluster_doctor_start(struct kmr_daemon *daemon);

/* Kills a running check, and frees `daemon->doctor`. */
void kmr_cluster_doctor_stop(struct kmr_daemon *daemon);

/*
 * Replies to `client` with the results of all nodes as JSON, within 22 s. A
 * node that does not answer has the value null. Fails if another request is
 * running, or if no node answers.
 */
void kmr_cluster_doctor_request(struct kmr_daemon *daemon,
                                struct kmr_ipc_client *client);

/* Handles a doctor request or reply from `node`, which may be this node. */
void kmr_cluster_doctor_on_message(struct kmr_daemon *daemon,
                                   struct kmr_member *node,
                                   const struct kmr_msg *msg);

#endif
