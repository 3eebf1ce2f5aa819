/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_UDP_CHANNEL_H
#define KMR_CLUSTER_UDP_CHANNEL_H

/*
 * From kemarid to kemarid by datagrams. When a node dies the messages of the
 * group stand still until corosync has given it up, which takes seconds. What
 * can't wait for that goes this way, too: votes; and beats, by which a node is
 * missed within ms.
 *
 * Nothing may rest on a datagram: it can be lost, late, or doubled. Each is
 * sealed with the cluster's key; where there is none, nothing is sent. It is
 * accepted only from one of corosync's addresses of its sender.
 */

#include <stddef.h>
#include <stdint.h>

#include "core/pair.h"
#include "cluster/hmac.h"

#define KMR_UDP_CHANNEL_MESSAGE_MAX 8192u /* bytes of a message */

struct kmr_udp_channel;

struct kmr_udp_channel_ops {
    void (*message)(uint32_t nodeid, const uint8_t *buf, size_t len,
                    void *user);
    /* A member is heard, or missed. NONE: it was missed for so long that the
     * cause may be another. Not called before a member's first beat. */
    void (*reachability)(uint32_t nodeid, enum kmr_reachability beats,
                         void *user);
};

/* `port` and `beat_ms` are the same on all nodes. `boot`: of this node.
 * Returns 0 or -errno. */
int kmr_udp_channel_start(unsigned port, uint64_t boot, uint32_t beat_ms,
                          uint32_t silent_ms,
                          const struct kmr_udp_channel_ops *ops, void *user,
                          struct kmr_udp_channel **ret_direct);
void kmr_udp_channel_stop(struct kmr_udp_channel *direct); /* NULL is allowed */

/* Who is in the group, after each change and now and then; `own`: this node.
 * `address` gives the numeric addresses of a node: how many of `most`. */
typedef unsigned (*kmr_udp_channel_address_fn)(uint32_t nodeid, char (*ret)[64],
                                               unsigned most);
void kmr_udp_channel_set_members(struct kmr_udp_channel *direct,
                                 const struct kmr_hmac_keys *seal, uint32_t own,
                                 const uint32_t *nodeids, unsigned count,
                                 kmr_udp_channel_address_fn address);

/* To every member, and to ourselves, as the group does it. Never blocks. */
void kmr_udp_channel_send(struct kmr_udp_channel *direct, const uint8_t *buf,
                          size_t len);

#endif
