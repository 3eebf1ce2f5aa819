/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_CPG_H
#define KMR_CLUSTER_CPG_H

/*
 * The corosync process group (CPG) that all kemarids join. It provides
 * membership and messages, each authenticated by an HMAC. They are totally
 * ordered, except that a new member's first ones are delayed by a round trip.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cluster/hmac.h"

#define KMR_CPG_RETRY_MS 1000 /* between attempts to connect */
#define KMR_CPG_FLUSH_MS 5    /* retry delay when corosync is busy */
#define KMR_CPG_QUEUE_MAX 256 /* messages waiting to be sent */
#define KMR_CPG_NODES_MAX 32
#define KMR_CPG_OLD_KEY_MS 30000 /* grace period of a replaced key */

struct kmr_cpg;

struct kmr_cpg_ops {
    /* This node has joined the group (`up`), or has lost corosync. */
    void (*connected)(bool up, uint32_t nodeid, void *user);
    /* The membership has changed. The list is complete, with this node. */
    void (*members)(const uint32_t *nodeids, unsigned count, void *user);
    /* A message has arrived. `buf` is valid during the callback. */
    void (*message)(uint32_t nodeid, const uint8_t *buf, size_t len,
                    void *user);
    /* A message had an invalid HMAC and was dropped. Its sender is not a
     * kemarid, or uses a different key. */
    void (*unauthenticated)(uint32_t nodeid, uint32_t pid, void *user);
    /* A message is held until its sender answers the challenge, which it may
     * never do. The HMAC is valid, but the message may be a replay. */
    void (*unverified)(uint32_t nodeid, const uint8_t *buf, size_t len,
                       void *user);
};

/* Joins `group`, and rejoins whenever corosync restarts. `ops` is copied.
 * `connected` may run before this call returns, but after `*ret_cpg` is set. */
void kmr_cpg_start(const char *group, const struct kmr_cpg_ops *ops, void *user,
                   struct kmr_cpg **ret_cpg);

/* Leaves the group and discards unsent messages. NULL is allowed. */
void kmr_cpg_stop(struct kmr_cpg *cpg);

/* Sends a message to all members, including this node, without blocking.
 * Returns 0, -ENOTCONN, or -ENOBUFS if the send queue is full. */
int kmr_cpg_send(struct kmr_cpg *cpg, const uint8_t *buf, size_t len);

/* Does the same with encryption, or returns -ENOKEY. */
int kmr_cpg_send_encrypted(struct kmr_cpg *cpg, const uint8_t *buf, size_t len);

/*
 * Looks for a new cluster key, and lets the previous one expire. Call it every
 * few seconds, with kmr_now_ms().
 *
 * The key file reaches the nodes one by one. So a node at first only accepts a
 * new key, and announces it with an empty message. It signs with that key once
 * all members have announced it, or one of them has begun to use it.
 */
void kmr_cpg_check_key(struct kmr_cpg *cpg, uint64_t now_ms);

/* Returns the currently valid keys, which belong to `cpg`. */
const struct kmr_hmac_keys *kmr_cpg_keys(const struct kmr_cpg *cpg);

/* Returns true if the key file has a key that some node still lacks. */
bool kmr_cpg_awaits_key(const struct kmr_cpg *cpg);

/* Calls kmr_hmac_stream_key() with the current key. */
bool kmr_cpg_stream_key(const struct kmr_cpg *cpg, const char *instance,
                        uint8_t ret_key[KMR_HMAC_KEY_BYTES]);

#endif
