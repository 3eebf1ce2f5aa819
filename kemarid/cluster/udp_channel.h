/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_UDP_CHANNEL_H
#define KMR_CLUSTER_UDP_CHANNEL_H

/*
 * A UDP channel between the kemarids that bypasses corosync.
 *
 * When a node dies, CPG delivery stalls for seconds, until corosync has formed
 * a new membership. This channel carries what cannot wait: heartbeats, which
 * detect the failure within milliseconds, and copies of the consensus votes.
 *
 * Safety must not depend on a datagram, which can be lost, delayed or
 * duplicated. Each one has an HMAC, and is accepted only from a corosync
 * address of its sender. Without a cluster key, nothing is sent.
 *
 * The votes decide which node may run a guest (core/consensus.h), so a failover
 * waits for them.
 */

#include <netinet/in.h>
#include <stddef.h>
#include <stdint.h>

#include "core/pair.h"
#include "cluster/hmac.h"

#define KMR_UDP_CHANNEL_MESSAGE_MAX 8192u /* bytes of a message */
#define KMR_UDP_CHANNEL_LINKS 2u /* Only corosync's first links are used. */

struct kmr_udp_channel;

struct kmr_udp_channel_ops {
    void (*message)(uint32_t nodeid, const uint8_t *buf, size_t len,
                    void *user);
    /* A member's reachability has changed (see core/heartbeat.h). This is not
     * called before the member's first heartbeat. */
    void (*reachability)(uint32_t nodeid, enum kmr_reachability state,
                         void *user);
};

/*
 * Binds `port`. `port` and `interval_ms` must be equal on all nodes. `boot` is
 * this node's boot ID. `ops` is copied, and its callbacks run in the event
 * loop. Returns 0 or -errno.
 */
int kmr_udp_channel_open(unsigned port, uint64_t boot, uint32_t interval_ms,
                         uint32_t timeout_ms,
                         const struct kmr_udp_channel_ops *ops, void *user,
                         struct kmr_udp_channel **ret_channel);

/*
 * Starts the thread that sends heartbeats and receives, unless it runs already
 * or `channel` is NULL. A process can have only one. Returns 0 or -errno.
 */
int kmr_udp_channel_start(struct kmr_udp_channel *channel);

/*
 * An idle channel reports all members as UNKNOWN. It stops its heartbeats a few
 * seconds later, when the other nodes are idle, too. `channel` may be NULL.
 */
void kmr_udp_channel_set_idle(struct kmr_udp_channel *channel, bool idle);

/* Changes the timeout of the failure detectors. `channel` may be NULL. */
void kmr_udp_channel_set_timeout(struct kmr_udp_channel *channel,
                                 uint32_t timeout_ms);

/* Stops the thread and frees the channel. NULL is allowed. */
void kmr_udp_channel_close(struct kmr_udp_channel *channel);

/* Gets up to `max` numeric addresses of a node, and returns their number. */
typedef unsigned (*kmr_udp_channel_address_fn)(uint32_t nodeid, char (*ret)[64],
                                               unsigned max, void *user);

/*
 * Copies the current keys and members into the channel, which may be NULL. Call
 * this after each membership change, and periodically to pick up new keys and
 * addresses. `address` gets `user`, and is used only during the call.
 */
void kmr_udp_channel_set_members(struct kmr_udp_channel *channel,
                                 const struct kmr_hmac_keys *keys,
                                 uint32_t self, const uint32_t *nodeids,
                                 unsigned count,
                                 kmr_udp_channel_address_fn address,
                                 void *user);

struct kmr_udp_channel_link {
    char address[INET6_ADDRSTRLEN]; /* of the other node */
    /* No heartbeat has come for so long, while the channel was not idle. */
    uint64_t silent_ms;
};

/*
 * Gets the links on which another member's heartbeats should arrive, and
 * returns their number. `channel` may be NULL.
 */
unsigned kmr_udp_channel_links(
    struct kmr_udp_channel *channel, uint32_t nodeid,
    struct kmr_udp_channel_link ret_links[KMR_UDP_CHANNEL_LINKS]);

/* Sends a message to all members, including this node, without blocking. Errors
 * are ignored. `channel` may be NULL. */
void kmr_udp_channel_send(struct kmr_udp_channel *channel, const uint8_t *buf,
                          size_t len);

#endif
