/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_STREAM_ADDRESS_H
#define KMR_HYPERVISOR_STREAM_ADDRESS_H

/*
 * The TCP address at which a standby QEMU listens for the replication stream.
 * `host` is a name, an IPv4 address, or an IPv6 address with or without
 * brackets. No name is resolved, so nothing blocks.
 */

#include <stddef.h>
#include <stdint.h>

/*
 * Tests whether `port` is free in the address family of `host`; a name counts
 * as IPv4. Returns 0, -EADDRINUSE or another -errno.
 */
int kmr_stream_address_probe(const char *host, uint16_t port);

/* Returns a non-blocking socket that listens on all addresses, or -errno. */
int kmr_stream_address_listen(uint16_t port, int backlog);

/* Returns the highest port above `first` that is free, or else `first`. */
unsigned kmr_stream_address_last_free(const char *host, unsigned first,
                                      unsigned last);

/* Formats QEMU's migration URI. Returns 0 or -ENAMETOOLONG. */
int kmr_stream_address_uri(const char *host, uint16_t port, char *ret_uri,
                           size_t size);

#endif
