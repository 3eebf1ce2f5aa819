/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_CPG_H
#define KMR_CLUSTER_CPG_H

/* The group of the kemarids: ordered messages and membership. */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KMR_CPG_RETRY_MS 1000 /* between attempts to connect */
#define KMR_CPG_FLUSH_MS 5    /* corosync's queue was full */
#define KMR_CPG_QUEUE_MAX 256 /* messages that wait */
#define KMR_CPG_NODES_MAX 32
#define KMR_CPG_OLD_KEY_MS 30000 /* a replaced key stays valid for so long */

struct kmr_cpg;
struct kmr_hmac_keys;

struct kmr_cpg_ops {
    /* We joined (`up`), or lost corosync. */
    void (*connected)(bool up, uint32_t nodeid, void *user);
    /* The whole list, after every change; ours included. */
    void (*members)(const uint32_t *nodeids, unsigned count, void *user);
    void (*message)(uint32_t nodeid, const uint8_t *buf, size_t len,
                    void *user);
    /* A message has no valid seal (seal.h): its sender is no kemarid, or has
     * another key. */
    void (*unauthenticated)(uint32_t nodeid, uint32_t pid, void *user);
};

/* `connected` may be called at once, after `ret_cpg` is set. */
void kmr_cpg_start(const char *group, const struct kmr_cpg_ops *ops, void *user,
                   struct kmr_cpg **ret_cpg);
void kmr_cpg_stop(struct kmr_cpg *cpg); /* NULL is allowed */

/* Sent in order. 0, -ENOTCONN, -ENOBUFS. Never blocks. */
int kmr_cpg_send(struct kmr_cpg *cpg, const uint8_t *buf, size_t len);

/*
 * Looks for a new cluster key, and lets the previous one expire. Call it every
 * few seconds, with kmr_now_ms().
 *
 * The key file reaches the nodes one by one. So a node at first only accepts a
 * new key, and announces it with an empty message. It signs with that key once
 * all members have announced it, or one of them has begun to use it.
 */
void kmr_cpg_check_key(struct kmr_cpg *cpg, uint64_t now_ms);

/* The keys that are valid now. */
const struct kmr_hmac_keys *kmr_cpg_keys(const struct kmr_cpg *cpg);

/* kmr_hmac_stream_key() with the key that is in use now. */
bool kmr_cpg_stream_key(const struct kmr_cpg *cpg, const char *instance,
                        uint8_t *ret_key);

#endif
