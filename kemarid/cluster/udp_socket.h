/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_UDP_SOCKET_H
#define KMR_CLUSTER_UDP_SOCKET_H

/* Hides the differences between IPv4 and IPv6 from udp_channel.c. */

#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

/* Opens a dual-stack socket, or an IPv4 socket if IPv6 is disabled. Returns the
 * descriptor, or -1 and sets errno. */
int kmr_udp_socket_open(sa_family_t *ret_family);

/* Converts a numeric address for a socket of `family`. Returns false if `text`
 * is invalid, or is IPv6 for an IPv4 socket. */
bool kmr_udp_socket_address(sa_family_t family, uint16_t port, const char *text,
                            struct sockaddr_storage *ret_address);

/* Returns the host part of an address. IPv4 is returned in its mapped form. */
struct in6_addr kmr_udp_socket_host(const struct sockaddr_storage *address);

/* Formats that host as kmr_udp_socket_address() has got it. */
void kmr_udp_socket_text(const struct sockaddr_storage *address,
                         char ret_text[INET6_ADDRSTRLEN]);

/*
 * Sends a datagram without blocking, and ignores errors. The source address is
 * explicit because a receiver accepts only corosync's addresses, and the kernel
 * might choose another one.
 */
void kmr_udp_socket_send(int fd, const struct sockaddr_storage *from,
                         struct sockaddr_storage to, struct iovec data);

#endif
