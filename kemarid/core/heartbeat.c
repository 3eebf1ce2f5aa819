/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The failure detector: decides whether another node is reachable, from its own
 * heartbeats and from those that a third node relays. See heartbeat.h.
 */
#include "core/heartbeat.h"

void kmr_heartbeat_received(struct kmr_detector *detector,
                            struct kmr_heartbeat heartbeat)
{
    if (heartbeat.boot != detector->last.boot ||
        kmr_heartbeat_is_after(heartbeat, detector->last)) {
        detector->last = heartbeat;
        detector->received = true;
    }
}

struct kmr_heartbeat kmr_heartbeat_threshold(
    const struct kmr_detector *detector, uint32_t timeout_ms)
{
    struct kmr_heartbeat threshold = detector->last;

    /* The last heartbeat of a dying node may reach only some of the others. */
    threshold.time_ms += timeout_ms / 2;
    /* The same relayed heartbeat must not count twice. */
    if (detector->relayed_ms > threshold.time_ms) {
        threshold.time_ms = detector->relayed_ms;
    }
    return threshold;
}

void kmr_heartbeat_relayed(struct kmr_detector *detector,
                           struct kmr_heartbeat heartbeat, uint32_t timeout_ms)
{
    if (kmr_heartbeat_is_after(heartbeat,
                               kmr_heartbeat_threshold(detector, timeout_ms))) {
        detector->relayed_ms = heartbeat.time_ms;
        detector->relayed_quiet_ms = detector->quiet_ms;
    }
}

bool kmr_heartbeat_tick(struct kmr_detector *detector, uint32_t interval_ms,
                        uint32_t timeout_ms)
{
    if (detector->received) {
        *detector = (struct kmr_detector){ .state = KMR_REACH_DIRECT,
                                           .last = detector->last };
        return false;
    }
    if (detector->state == KMR_REACH_UNKNOWN) {
        return false;
    }
    detector->quiet_ms += interval_ms;
    /* Corosync has dropped a dead node by now, so stop judging it. */
    if (detector->quiet_ms > KMR_HEARTBEAT_FORGET_MS + timeout_ms) {
        detector->state = KMR_REACH_UNKNOWN;
        return false;
    }
    /* No heartbeat, direct or relayed, has arrived within the timeout. */
    if (detector->quiet_ms - detector->relayed_quiet_ms > timeout_ms) {
        detector->state = KMR_REACH_LOST;
        return false;
    }
    /* Only relayed ones have: the node lives, but its link to us is broken. */
    if (detector->quiet_ms > timeout_ms) {
        detector->state = KMR_REACH_INDIRECT;
    }
    /* Ask the other nodes early, so that they answer before the timeout. */
    return detector->quiet_ms >= timeout_ms / 2;
}
