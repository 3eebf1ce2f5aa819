/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_PEER_MESSAGES_H
#define KMR_DAEMON_PEER_MESSAGES_H

/*
 * This module is the entry point for messages from the kemarids, including this
 * node's own. In all callbacks `user` is the daemon, `nodeid` is the sender's
 * corosync node ID, and the caller keeps `buf`.
 */

#include <stddef.h>
#include <stdint.h>

/*
 * Handles an authenticated CPG message. A malformed message, or one from a node
 * outside the group, is logged and dropped.
 */
void kmr_peer_messages_cpg(uint32_t nodeid, const uint8_t *buf, size_t len,
                           void *user);

/* Logs that process `pid` on a node sent a message without a valid HMAC. */
void kmr_peer_messages_unauthenticated(uint32_t nodeid, uint32_t pid,
                                       void *user);

/* Refuses a member that cannot answer the challenge because it is too old. */
void kmr_peer_messages_unverified(uint32_t nodeid, const uint8_t *buf,
                                  size_t len, void *user);

/*
 * Handles an authenticated datagram. Only consensus messages from a known boot
 * of a member are accepted.
 */
void kmr_peer_messages_udp(uint32_t nodeid, const uint8_t *buf, size_t len,
                           void *user);

#endif
