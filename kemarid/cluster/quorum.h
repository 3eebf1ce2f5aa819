/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_QUORUM_H
#define KMR_CLUSTER_QUORUM_H

/* Tracks quorum and cluster membership through corosync's libquorum. */

#include <stdbool.h>
#include <stdint.h>

#define KMR_QUORUM_RETRY_MS 1000

#define KMR_QUORUM_NODES_MAX 32

struct kmr_quorum_ops {
    /*
     * Reports the online nodes after each change. `listed` is the length of
     * corosync's node list, or 0 if unknown. When the connection to corosync is
     * lost, no node is online.
     */
    void (*quorum)(bool quorate, const uint32_t *nodeids, unsigned count,
                   unsigned listed, void *user);
    /* Precedes `quorum` if the membership has changed. A node that left and
     * rejoined is in both lists. Without a connection, both lists are empty. */
    void (*members)(const uint32_t *members, unsigned count,
                    const uint32_t *left, unsigned left_count, void *user);
};

/* Starts the process's only tracker, which reconnects when corosync restarts.
 * `ops` must stay valid until kmr_quorum_stop(). */
void kmr_quorum_start(const struct kmr_quorum_ops *ops, void *user);

/* Disconnects and discards pending notifications. */
void kmr_quorum_stop(void);

#endif
