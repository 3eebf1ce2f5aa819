/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_TRANSPORT_H
#define KMR_CORE_TRANSPORT_H

/* What carries a replication stream. See docs/experimental.md. */

#include <stdbool.h>
#include <stdint.h>

/* The position of a value is its number on the wire, so only append. */
enum kmr_transport {
    KMR_TRANSPORT_UNKNOWN, /* also if there is no stream */
    KMR_TRANSPORT_TCP,
    KMR_TRANSPORT_SMC_R
};

/* What holds a guest's output most. These numbers are sent, too. */
enum kmr_bottleneck {
    KMR_BOTTLENECK_NONE,
    KMR_BOTTLENECK_LINK,
    KMR_BOTTLENECK_DISK,
    KMR_BOTTLENECK_MEMORY,
    KMR_BOTTLENECK_COUNT
};

struct kmr_stream_load {
    uint8_t bottleneck; /* enum kmr_bottleneck */
    uint8_t percent;    /* its share of the delay */
    bool compressed;
    uint8_t period_ms; /* checkpoint_period_ms */
    uint32_t shadows_mib;
    bool shadows_exceeded; /* The guest writes more new memory than that. */
};

/* What the stream has cost between the last two polls of the engine. */
struct kmr_stream_cost {
    bool measured;
    uint64_t bytes_per_s;
    uint32_t link_mbit; /* 0 if it is unknown */
    uint16_t frozen_permille;
};

struct kmr_transport_status {
    uint8_t used;      /* enum kmr_transport */
    uint32_t fallback; /* Linux's reason why SMC fell back to TCP, or 0 */
};

#endif
