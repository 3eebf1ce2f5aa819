/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_HEARTBEAT_H
#define KMR_CORE_HEARTBEAT_H

/*
 * The failure detector for one other node. cluster/udp_channel.c feeds it.
 *
 * When half of the timeout has passed, the other nodes are asked for a newer
 * heartbeat, much like the indirect probes of SWIM (Das, Gupta and Motivala,
 * 2002). Nobody waits for their answers, and nobody has a newer heartbeat of a
 * dead node. So a dead node is missed no later than without them.
 */

#include "core/pair.h"

/* Corosync gives a node up long before this. */
#define KMR_HEARTBEAT_FORGET_MS 10000u

struct kmr_heartbeat {
    uint64_t boot;
    uint64_t time_ms; /* by the sender's monotonic clock */
};

/* It starts as zeroes. */
struct kmr_detector {
    enum kmr_reachability state;
    struct kmr_heartbeat last;
    bool received;       /* a heartbeat has come since the last tick */
    uint32_t quiet_ms;   /* since `last` came, counted in ticks */
    uint64_t relayed_ms; /* the time of the last relayed heartbeat, or 0 */
    uint32_t relayed_quiet_ms; /* `quiet_ms` when that one came */
};

/* Both ignore replayed heartbeats. `silent_ms` is the timeout. */
void kmr_heartbeat_received(struct kmr_detector *detector,
                            struct kmr_heartbeat heartbeat);
void kmr_heartbeat_relayed(struct kmr_detector *detector,
                           struct kmr_heartbeat heartbeat, uint32_t silent_ms);

/* Call it every `interval_ms` while any node is heard. Returns true if the
 * others are to be asked for a heartbeat after kmr_heartbeat_threshold(). */
bool kmr_heartbeat_tick(struct kmr_detector *detector, uint32_t interval_ms,
                        uint32_t silent_ms);

/* Only a heartbeat after this one shows that the node has lived on. */
struct kmr_heartbeat kmr_heartbeat_threshold(
    const struct kmr_detector *detector, uint32_t silent_ms);

static inline bool kmr_heartbeat_is_after(struct kmr_heartbeat a,
                                          struct kmr_heartbeat b)
{
    return a.boot == b.boot && a.time_ms > b.time_ms;
}

#endif
