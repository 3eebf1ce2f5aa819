/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_PEER_FENCE_H
#define KMR_DAEMON_PEER_FENCE_H

/*
 * This module is the requesting side of fence_kemari(8): it asks another node's
 * kemarid to self-fence. self_fence.h is the other side.
 */

#include <stdint.h>

#include "common/ipc.h"
#include "core/group.h"
#include "core/wire.h"
#include "daemon/context.h"

/* Allocates `daemon->peer_fences`. */
void kmr_peer_fence_start(struct kmr_daemon *daemon);

/* Abandons the running operations, and frees `daemon->peer_fences`. */
void kmr_peer_fence_stop(struct kmr_daemon *daemon);

/*
 * Handles `kemarictl fence`. `argv` is "--list", or a node name with "--status"
 * or with the optional action=, confirm-ms= and leave-ms=. These two are the
 * target's timeouts to confirm that its QEMUs are dead, and to leave corosync.
 * The reply may come later. Its status is 0 for success, 1 for failure, and 2
 * for a usage error.
 */
void kmr_peer_fence_request(struct kmr_daemon *daemon,
                            struct kmr_ipc_client *client, int argc,
                            const char *const *argv);

/* Handles a KMR_MSG_FENCE. A request for this node goes to self_fence.c. */
void kmr_peer_fence_on_message(struct kmr_daemon *daemon,
                               struct kmr_member *node,
                               const struct kmr_msg *msg);

/* Records that some message has arrived from the boot `boot` of `node`. */
void kmr_peer_fence_on_node_seen(struct kmr_daemon *daemon,
                                 struct kmr_member *node, uint64_t boot);

/* Records that the kemarid on `node` has left the process group. */
void kmr_peer_fence_on_member_left(struct kmr_daemon *daemon,
                                   struct kmr_member *node);

/* Tells all running operations that the connection to corosync is lost. */
void kmr_peer_fence_on_corosync_lost(struct kmr_daemon *daemon);

/*
 * Handles a corosync membership change (kmr_quorum_ops). `user` is the daemon.
 */
void kmr_peer_fence_on_members(const uint32_t *members, unsigned count,
                               const uint32_t *left, unsigned left_count,
                               void *user);

#endif
