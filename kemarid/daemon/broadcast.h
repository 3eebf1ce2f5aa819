/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_BROADCAST_H
#define KMR_DAEMON_BROADCAST_H

/*
 * These functions send messages to all kemarids of the cluster. Corosync also
 * delivers each message to its sender (peer_messages.h).
 */

#include <stdint.h>

#include "core/nodefence.h"
#include "core/pair.h"
#include "core/wire.h"
#include "daemon/context.h"

/* Returns true if the cluster has a key. */
bool kmr_broadcast_can_encrypt(const struct kmr_daemon *daemon);

/*
 * Fills in the sender and protocol version of `msg`, and sends it. The caller
 * keeps `msg`. Errors are logged. Without a connection to corosync the message
 * is silently dropped. A message with a blob is encrypted if possible.
 */
void kmr_broadcast_message(struct kmr_daemon *daemon, struct kmr_msg *msg);

/*
 * Adds an entry to the history of every node (history.h). `vm` is "" for an
 * event about the node itself. `from` and `to` are the old and the new state,
 * or a subject and what happened to it, such as "disk" and "mismatch".
 */
void kmr_broadcast_event(struct kmr_daemon *daemon, const char *vm,
                         const char *from, const char *to, const char *reason);

/*
 * Sends one step of the fencing protocol (core/nodefence.h) for the request
 * `id`. `target` and `boot` identify the node that is being fenced, also in
 * that node's own replies.
 */
void kmr_broadcast_fence(struct kmr_daemon *daemon, enum kmr_fence_step step,
                         const char *target, uint64_t boot, const char *id,
                         enum kmr_fence_action action, const char *reason);

#endif
