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

int kmr_stream_address_probe(const char *host, uint16_t port)
{
    struct sockaddr_in v4 = { .sin_family = AF_INET, .sin_port = htons(port) };
    struct sockaddr_in6 v6 = { .sin6_family = AF_INET6,
                               .sin6_port = htons(port) };
    int fd = socket(is_ipv6(host) ? AF_INET6 : AF_INET,
                    SOCK_STREAM | SOCK_CLOEXEC, 0);
    int one = 1, err;

    if (fd < 0) {
        return -errno;
    }
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    err = is_ipv6(host) ? bind(fd, (struct sockaddr *)&v6, sizeof(v6))
                        : bind(fd, (struct sockaddr *)&v4, sizeof(v4));
    close(fd);
    return err ? -EADDRINUSE : 0;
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
