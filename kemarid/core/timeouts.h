/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_TIMEOUTS_H
#define KMR_CORE_TIMEOUTS_H

/* Deadlines that an operator may set: [timeouts] of kemari.conf. None of them
 * decides anything: they say when to try, or when to say something. */

#include <stdint.h>

/* key without its _ms, least, default, most: milliseconds */
#define KMR_TIMEOUTS(X)                                                       \
    /* The stream broke, the owner's node is there: its kemarid may reap    \
     * it, or go solo, which saves a synchronisation. */ \
    X(takeover_delay, 20, 40, 10000)                                          \
    /* A peer's QEMU is silent: its stream counts as broken. */               \
    X(stream, 100, 1000, 600000)                                              \
    /* A standby's node is missed, and others are heard: the guest goes on  \
     * without it if its output waits. With own or reserved disks, a   \
     * standby takes over from a primary that is silent for so long. */ \
    X(heartbeat, 30, 60, 600000)                                              \
    /* Own disks: no full copy to a third node while the last peer may  \
     * come back. */     \
    X(rebuild_delay, 0, 600000, 86400000)                                     \
    /* An initial synchronisation gets no further. */                         \
    X(sync_stall, 10000, 900000, 86400000)                                    \
    /* A handover that leads to nothing is given up. */                       \
    X(handover, 1000, 15000, 600000)                                          \
    /* libvirt starts a domain. */                                            \
    X(qemu_start, 5000, 30000, 600000)                                        \
    /* A standby gets ready, and gets its stream. */                          \
    X(standby_ready, 5000, 45000, 600000)                                     \
    /* for the guest to power off by its button, if Pacemaker gives more */   \
    X(shutdown, 1000, 3600000, 3600000)

struct kmr_timeouts {
#define X(name, least, preset, most) uint32_t name##_ms;
    KMR_TIMEOUTS(X)
#undef X
};

static inline struct kmr_timeouts kmr_timeouts_default(void)
{
    return (struct kmr_timeouts){
#define X(name, least, preset, most) .name##_ms = (preset),
        KMR_TIMEOUTS(X)
#undef X
    };
}

#endif
