/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_HEARTBEAT_H
#define KMR_CORE_HEARTBEAT_H

/*
 * The failure detector for one other node. cluster/udp_channel.c feeds it.
 *
 * The kemarids send each other heartbeats over UDP, to notice a failure sooner
 * than corosync does. A periodic tick adds up the time since the node's last
 * heartbeat. At the timeout the node counts as lost, unless a third node still
 * receives its heartbeats and has relayed one.
 *
 * When half of the timeout has passed, the other nodes are asked for a newer
 * heartbeat, much like the indirect probes of SWIM (Das, Gupta and Motivala,
 * 2002). Nobody waits for their answers, and nobody has a newer heartbeat of a
 * dead node. So a dead node is detected no later than without them.
 */

#include "core/pair.h"

/*
 * After this time the state is UNKNOWN again. Corosync has long dropped a dead
 * node by then.
 */
#define KMR_HEARTBEAT_FORGET_MS 10000u

struct kmr_heartbeat {
    uint64_t boot;    /* the boot ID of the sender's node */
    uint64_t time_ms; /* by the sender's monotonic clock */
};

/* The detector's state. Initialize it with zeros. */
struct kmr_detector {
    enum kmr_reachability state;
    struct kmr_heartbeat last;
    bool received;       /* A heartbeat has arrived since the last tick. */
    uint32_t quiet_ms;   /* the sum of the ticks since `last` arrived */
    uint64_t relayed_ms; /* the time of the last relayed heartbeat, or 0 */
    uint32_t relayed_quiet_ms; /* `quiet_ms` at that relayed heartbeat */
};

/* Handles a heartbeat from the node itself. A replayed one is ignored. */
void kmr_heartbeat_received(struct kmr_detector *detector,
                            struct kmr_heartbeat heartbeat);

/* Handles a heartbeat that a third node has relayed, unless it is too old. */
void kmr_heartbeat_relayed(struct kmr_detector *detector,
                           struct kmr_heartbeat heartbeat, uint32_t timeout_ms);

/*
 * Updates `state`. Call it every `interval_ms` while any node is reachable.
 * Returns true if the other nodes should be asked for a heartbeat that is newer
 * than kmr_heartbeat_threshold().
 */
bool kmr_heartbeat_tick(struct kmr_detector *detector, uint32_t interval_ms,
                        uint32_t timeout_ms);

/* Returns the point after which a relayed heartbeat shows the node alive. */
struct kmr_heartbeat kmr_heartbeat_threshold(
    const struct kmr_detector *detector, uint32_t timeout_ms);

/* Returns true if `a` was sent after `b`, in the same boot. */
static inline bool kmr_heartbeat_is_after(struct kmr_heartbeat a,
                                          struct kmr_heartbeat b)
{
    return a.boot == b.boot && a.time_ms > b.time_ms;
}

#endif
