/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_SELF_FENCE_H
#define KMR_DAEMON_SELF_FENCE_H

/*
 * This module is the target's side of fence_kemari(8): it fences this node at
 * another node's request. peer_fence.h is the other side.
 *
 * To self-fence, kemarid kills all local QEMUs and confirms that to the
 * requester. It then reboots or powers off the node. core/nodefence.h has the
 * protocol.
 */

#include "core/wire.h"
#include "daemon/context.h"

/* Allocates `daemon->self_fence`. Call it before any VM is loaded. */
void kmr_self_fence_start(struct kmr_daemon *daemon);

/* Frees `daemon->self_fence`. */
void kmr_self_fence_stop(struct kmr_daemon *daemon);

/*
 * At startup, continues the self-fence if this boot of the node was already
 * fenced. Returns 0, or -errno if that is unknown; then kemarid must not start.
 */
int kmr_self_fence_resume(struct kmr_daemon *daemon);

/*
 * Handles a message that targets this node: KMR_FENCE_REQUEST kills the QEMUs,
 * and KMR_FENCE_GO, the requester's acknowledgment, takes the node down.
 */
void kmr_self_fence_on_message(struct kmr_daemon *daemon,
                               const struct kmr_msg *msg);

/*
 * Continues a self-fence once the last QEMU is dead. Call it after each event
 * that a VM's state machine has handled.
 */
void kmr_self_fence_check(struct kmr_daemon *daemon);

#endif
