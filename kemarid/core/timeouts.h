/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_TIMEOUTS_H
#define KMR_CORE_TIMEOUTS_H

/*
 * The [timeouts] section of kemari.conf(5). Safety never depends on these
 * values: a timeout only decides when a node tries something.
 *
 * The owner is the QEMU that runs the guest. It sends checkpoints to its
 * standby over a TCP connection, the stream, and is "degraded" without one.
 */

#include <stdint.h>

/* X(key without "_ms", minimum, default, maximum), in milliseconds */
#define KMR_TIMEOUTS(X)                                                      \
    /* After the stream breaks, the standby lets the owner act first. */     \
    /* If the owner continues degraded, no takeover is needed. */            \
    X(takeover_delay, 20, 40, 10000)                                         \
    /* A checkpoint stream that is silent for this long counts as broken. */ \
    X(stream, 100, 1000, 600000)                                             \
    /* A node without heartbeats for this long counts as unreachable. */     \
    X(heartbeat, 30, 60, 600000)                                             \
    /* A lost standby's node has this long to return before a rebuild. */    \
    X(rebuild_delay, 0, 600000, 86400000)                                    \
    /* It is not awaited if a rebuild is expected to take less than this. */ \
    X(node_return, 0, 300000, 86400000)                                      \
    /* An initial synchronization fails after this long without progress. */ \
    X(sync_stall, 10000, 900000, 86400000)                                   \
    /* A node keeps the memory of a QEMU that has ended for this long. */    \
    X(kept_memory, 0, 60000, 86400000)                                       \
    /* A handover is aborted after this time. */                             \
    X(handover, 1000, 15000, 600000)                                         \
    /* libvirt has this long to start a domain. */                           \
    X(qemu_start, 5000, 30000, 600000)                                       \
    /* An invited standby has this long to get ready for the stream. */      \
    X(standby_ready, 5000, 45000, 600000)                                    \
    /* A guest has at most this long to power off. */                        \
    X(shutdown, 1000, 3600000, 3600000)

struct kmr_timeouts {
#define X(name, min, preset, max) uint32_t name##_ms;
    KMR_TIMEOUTS(X)
#undef X
};

/* Returns the defaults from the table above. */
static inline struct kmr_timeouts kmr_timeouts_default(void)
{
    return (struct kmr_timeouts){
#define X(name, min, preset, max) .name##_ms = (preset),
        KMR_TIMEOUTS(X)
#undef X
    };
}

#endif
