/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_TRANSPORT_H
#define KMR_CORE_TRANSPORT_H

/* What carries a replication stream. See docs/install/rdma.md. */

#include <stdint.h>

/* The position of a value is its number on the wire, so only append. */
enum kmr_transport {
    KMR_TRANSPORT_UNKNOWN, /* also if there is no stream */
    KMR_TRANSPORT_TCP,
    KMR_TRANSPORT_SMC_R
};

struct kmr_transport_status {
    uint8_t used;      /* enum kmr_transport */
    uint32_t fallback; /* Linux's reason why SMC fell back to TCP, or 0 */
};

#endif
