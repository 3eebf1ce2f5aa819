/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_NOTIFY_H
#define KMR_DAEMON_NOTIFY_H

/*
 * Schedules `kemarictl send-notifications`, which derives the messages from the
 * history, runs notify_command, and records each delivery there. So any node
 * can continue the work of one that has died, or whose command fails.
 *
 * Each node with a command tries after new events, but they take turns. The
 * first claim in corosync's order wins, and lasts while its node repeats it.
 */

#include "common/ipc.h"
#include "core/wire.h"
#include "daemon/context.h"

/* Starts the module, or applies reloaded settings. */
void kmr_notify_configure(struct kmr_daemon *daemon);

void kmr_notify_stop(struct kmr_daemon *daemon);

/* Reports that the history has new events. */
void kmr_notify_on_history(struct kmr_daemon *daemon);

/* Handles a message with KMR_HISTORY_TASK_ID, if it is about the turns. */
void kmr_notify_on_message(struct kmr_daemon *daemon,
                           const struct kmr_member *node,
                           const struct kmr_msg *msg);

/* Sends a test message, and replies with the result. */
void kmr_notify_test(struct kmr_daemon *daemon, struct kmr_ipc_client *client);

/* Returns how the command has last failed here, without its output, or "". */
const char *kmr_notify_error(const struct kmr_daemon *daemon);

#endif
