/* SPDX-License-Identifier: GPL-2.0-or-later */
/* UDP sockets and addresses that work with both IPv4 and IPv6. */
#include "cluster/udp_socket.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

int kmr_udp_socket_open(sa_family_t *ret_family)
{
    int fd = socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    int no = 0;

    *ret_family = AF_INET6;
    if (fd < 0) {
        *ret_family = AF_INET;
        fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    } else {
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &no, sizeof(no));
    }
    return fd;
}

bool kmr_udp_socket_address(sa_family_t family, uint16_t port, const char *text,
                            struct sockaddr_storage *ret_address)
{
    struct sockaddr_in6 *v6 = (void *)ret_address;
    struct sockaddr_in *v4 = (void *)ret_address;
    char mapped[80];

    memset(ret_address, 0, sizeof(*ret_address));
    ret_address->ss_family = family;
    if (family == AF_INET) {
        v4->sin_port = htons(port);
        return inet_pton(AF_INET, text, &v4->sin_addr) == 1;
    }
    snprintf(mapped, sizeof(mapped), "%s%s",
             strchr(text, ':') ? "" : "::ffff:", text);
    v6->sin6_port = htons(port);
    return inet_pton(AF_INET6, mapped, &v6->sin6_addr) == 1;
}

struct in6_addr kmr_udp_socket_host(const struct sockaddr_storage *address)
{
    const struct sockaddr_in6 *v6 = (const void *)address;
    const struct sockaddr_in *v4 = (const void *)address;
    /* This is the prefix of an IPv4-mapped address, ::ffff:0:0/96. */
    struct in6_addr host = { .s6_addr = { [10] = 0xff, 0xff } };

    if (address->ss_family == AF_INET6) {
        return v6->sin6_addr;
    }
    host.s6_addr32[3] = v4->sin_addr.s_addr;
    return host;
}

void kmr_udp_socket_text(const struct sockaddr_storage *address,
                         char ret_text[INET6_ADDRSTRLEN])
{
    struct in6_addr host = kmr_udp_socket_host(address);

    if (IN6_IS_ADDR_V4MAPPED(&host)) {
        inet_ntop(AF_INET, &host.s6_addr32[3], ret_text, INET6_ADDRSTRLEN);
    } else {
        inet_ntop(AF_INET6, &host, ret_text, INET6_ADDRSTRLEN);
    }
}

/* A PKTINFO control message selects the source address; see ip(7). */
void kmr_udp_socket_send(int fd, const struct sockaddr_storage *from,
                         struct sockaddr_storage to, struct iovec data)
{
    struct in6_pktinfo v6 = { .ipi6_addr = kmr_udp_socket_host(from) };
    struct in_pktinfo v4 = { .ipi_spec_dst = { v6.ipi6_addr.s6_addr32[3] } };
    bool is_v4 = IN6_IS_ADDR_V4MAPPED(&v6.ipi6_addr);
    size_t size = is_v4 ? sizeof(v4) : sizeof(v6);
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(v6))] = { 0 };
    struct cmsghdr header = { .cmsg_len = CMSG_LEN(size),
                              .cmsg_level = is_v4 ? IPPROTO_IP : IPPROTO_IPV6,
                              .cmsg_type = is_v4 ? IP_PKTINFO : IPV6_PKTINFO };
    struct msghdr message = { .msg_name = &to,
                              .msg_namelen = sizeof(to),
                              .msg_iov = &data,
                              .msg_iovlen = 1,
                              .msg_control = control,
                              .msg_controllen = CMSG_SPACE(size) };

    memcpy(control, &header, sizeof(header));
    memcpy(control + CMSG_LEN(0), is_v4 ? (void *)&v4 : (void *)&v6, size);
    sendmsg(fd, &message, MSG_DONTWAIT);
}
