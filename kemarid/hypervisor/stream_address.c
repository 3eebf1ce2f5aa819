/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Probes and formats the TCP address at which a standby QEMU listens. */
#include "hypervisor/stream_address.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static bool is_ipv6(const char *host)
{
    return strchr(host, ':') != NULL;
}

/* Returns a socket for all addresses, or -errno. AF_INET6 includes IPv4. */
static int bind_any(int family, uint16_t port)
{
    struct sockaddr_in v4 = { .sin_family = AF_INET, .sin_port = htons(port) };
    struct sockaddr_in6 v6 = { .sin6_family = AF_INET6,
                               .sin6_port = htons(port) };
    int fd = socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    int one = 1, zero = 0, err;

    if (fd < 0) {
        return -errno;
    }
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &zero, sizeof(zero));
    err = family == AF_INET6 ? bind(fd, (struct sockaddr *)&v6, sizeof(v6))
                             : bind(fd, (struct sockaddr *)&v4, sizeof(v4));
    if (err) {
        close(fd);
        return -EADDRINUSE;
    }
    return fd;
}

int kmr_stream_address_probe(const char *host, uint16_t port)
{
    int fd = bind_any(is_ipv6(host) ? AF_INET6 : AF_INET, port);

    if (fd < 0) {
        return fd;
    }
    close(fd);
    return 0;
}

int kmr_stream_address_listen(uint16_t port, int backlog)
{
    int fd = bind_any(AF_INET6, port);

    if (fd == -EAFNOSUPPORT) {
        fd = bind_any(AF_INET, port);
    }
    if (fd >= 0 && listen(fd, backlog) != 0) {
        close(fd);
        return -EADDRINUSE;
    }
    return fd;
}

unsigned kmr_stream_address_last_free(const char *host, unsigned first,
                                      unsigned last)
{
    while (last > first &&
           kmr_stream_address_probe(host, (uint16_t)last) != 0) {
        last--;
    }
    return last;
}

int kmr_stream_address_uri(const char *host, uint16_t port, char *ret_uri,
                           size_t size)
{
    bool needs_brackets = host[0] != '[' && is_ipv6(host);
    int len =
        snprintf(ret_uri, size, needs_brackets ? "tcp:[%s]:%d" : "tcp:%s:%d",
                 host, port);

    return (size_t)len < size ? 0 : -ENAMETOOLONG;
}
