/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_MTU_H
#define KMR_CLUSTER_MTU_H

/* Finds paths that silently drop packets of full size. */

#include <stdbool.h>

enum kmr_mtu_result {
    KMR_MTU_UNTESTED, /* no echo at all, no route, or no CAP_NET_RAW */
    KMR_MTU_LOCAL,    /* the address is one of this host's */
    KMR_MTU_PASSES,
    KMR_MTU_DROPPED /* small packets pass, and full-sized ones never do */
};

/*
 * Sends ICMP echo requests to `host`, a name or an IPv4 or IPv6 address. With
 * PASSES and DROPPED, `ret_bytes` is the path MTU that the kernel assumes.
 * Blocks for the name's resolution and up to 3 s.
 * Several threads may call it at once.
 */
enum kmr_mtu_result kmr_mtu_test(const char *host, unsigned *ret_bytes);

/*
 * Returns true if packets to `host` leave from the address `local`. Blocks for
 * the resolution of both names.
 */
bool kmr_mtu_is_source(const char *local, const char *host);

#endif
