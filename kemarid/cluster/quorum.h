/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_QUORUM_H
#define KMR_CLUSTER_QUORUM_H

/* Corosync's quorum, its membership and its node list. */

#include <stdbool.h>
#include <stdint.h>

#define KMR_QUORUM_RETRY_MS 1000

#define KMR_QUORUM_NODES_MAX 32

struct kmr_quorum_ops {
    /* After every change: the nodes that are up, and how many corosync's node
     * list has (0: unknown). Without a connection nobody is up. */
    void (*quorum)(bool quorate, const uint32_t *nodeids, unsigned count,
                   unsigned listed, void *user);
    /* Before that, if the membership has changed. A node that left and is back
     * is in both lists. Without a connection both are empty. */
    void (*members)(const uint32_t *members, unsigned count,
                    const uint32_t *left, unsigned left_count, void *user);
};

/* Tracks, and connects again when corosync goes away. One in a process. */
void kmr_quorum_start(const struct kmr_quorum_ops *ops, void *user);
void kmr_quorum_stop(void);

#endif
