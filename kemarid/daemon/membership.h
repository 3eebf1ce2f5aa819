/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_MEMBERSHIP_H
#define KMR_DAEMON_MEMBERSHIP_H

/*
 * This module tracks the other nodes: corosync membership and quorum, the
 * kemarids in the process group, their heartbeats, and Pacemaker's fencing
 * results. In all callbacks `user` is the daemon.
 */

#include <stdbool.h>
#include <stdint.h>

#include "cluster/fencewatch.h"
#include "core/group.h"
#include "core/wire.h"
#include "daemon/vm.h"

/* Gives a newly added VM the current state and health of every node. */
void kmr_membership_replay(struct kmr_vm *vm);

/*
 * Handles a KMR_MSG_STATUS from `member`, which may be this node. VMs that are
 * unknown here are added.
 */
void kmr_membership_on_status(struct kmr_daemon *daemon,
                              struct kmr_member *member,
                              const struct kmr_msg *msg);

/* Handles the `header` of a message that is refused for its version. */
void kmr_membership_refuse(struct kmr_daemon *daemon, struct kmr_member *member,
                           const struct kmr_msg *header);

/*
 * Handles a quorum change; see struct kmr_quorum_ops. `listed` is the size of
 * corosync's node list, or 0 if unknown.
 */
void kmr_membership_on_quorum(bool quorate, const uint32_t *nodeids,
                              unsigned count, unsigned listed, void *user);

/* Handles a gained or lost connection to corosync; see struct kmr_cpg_ops. */
void kmr_membership_on_cpg_connected(bool up, uint32_t nodeid, void *user);

/* Sets the corosync node IDs of the kemarids that are in the group. */
void kmr_membership_on_cpg_members(const uint32_t *ids, unsigned count,
                                   void *user);

/* Handles a change in the reception of a node's heartbeats. */
void kmr_membership_on_reachability(uint32_t nodeid,
                                    enum kmr_reachability reachability,
                                    void *user);

/*
 * Records whether Pacemaker's fencer is connected; if not, `reason` says why.
 */
void kmr_membership_on_fencer_connected(bool up, const char *reason,
                                        void *user);

/*
 * Records that Pacemaker is fencing `node`. `earlier` means that the operation
 * may have started some time before this notification.
 */
void kmr_membership_on_fencing_started(const char *node, bool earlier,
                                       void *user);

/*
 * Handles the result of a fencing operation. Only successful power fencing
 * proves that the target's QEMUs are dead.
 */
void kmr_membership_on_fencing_result(const struct kmr_fence_event *event,
                                      void *user);

/*
 * Gives the UDP channel the current members, addresses and HMAC keys, and
 * starts its heartbeats. It does nothing before the first VM: a node that has
 * never sent a heartbeat is not missed.
 */
void kmr_membership_update_udp(struct kmr_daemon *daemon);

#endif
