/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the path MTU with ICMP echo requests. */
#include "cluster/mtu.h"

#include <netdb.h>
#include <netinet/icmp6.h>
#include <netinet/ip6.h>
#include <netinet/ip_icmp.h>
#include <poll.h>
#include <stdbool.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"

#define TRIES 6u
#define TRY_MS 500u

enum size { SMALL, FULL, SIZES }; /* sent as the sequence number */

struct path {
    int fd;
    bool v6;
    uint16_t id;
    unsigned echoes[SIZES]; /* the number of replies of each size */
};

/* `bytes` excludes the IP header. ICMPv6 has the same layout as ICMP. */
static void send_echo(const struct path *path, enum size size, size_t bytes)
{
    g_autofree struct icmphdr *echo = g_malloc0(bytes);
    /* The Internet checksum (RFC 1071) adds up the header's 16-bit words. */
    uint32_t sum = (ICMP_ECHO << 8) + path->id + (uint32_t)size;

    echo->type = path->v6 ? ICMP6_ECHO_REQUEST : ICMP_ECHO;
    echo->un.echo.id = htons(path->id);
    echo->un.echo.sequence = htons((uint16_t)size);
    /* The payload is zeroes. For ICMPv6 the kernel computes the checksum. */
    if (!path->v6) {
        echo->checksum = htons((uint16_t) ~(sum + (sum >> 16)));
    }
    send(path->fd, echo, bytes, 0);
}

static void receive_echo(struct path *path)
{
    uint8_t packet[128];
    ssize_t len = recv(path->fd, packet, sizeof(packet), 0);
    /* Only IPv4 sockets deliver the IP header. */
    size_t at = path->v6 || len <= 0 ? 0 : (packet[0] & 0xfu) * 4;
    struct icmphdr echo;

    if (len < (ssize_t)(at + sizeof(echo))) {
        return;
    }
    memcpy(&echo, packet + at, sizeof(echo));
    if (echo.type == (path->v6 ? ICMP6_ECHO_REPLY : ICMP_ECHOREPLY) &&
        ntohs(echo.un.echo.id) == path->id &&
        ntohs(echo.un.echo.sequence) < SIZES) {
        path->echoes[ntohs(echo.un.echo.sequence)]++;
    }
}

/* Sends a full-sized request and then a small one. A reply to the small request
 * shows that the full-sized one had enough time. */
static void try_once(struct path *path, unsigned mtu)
{
    struct pollfd polled = { .fd = path->fd, .events = POLLIN };
    uint64_t now_ms = kmr_now_ms(), end_ms = now_ms + TRY_MS;

    send_echo(path, FULL,
              mtu - (path->v6 ? sizeof(struct ip6_hdr) : sizeof(struct iphdr)));
    send_echo(path, SMALL, sizeof(struct icmphdr));
    for (; now_ms < end_ms && !path->echoes[FULL]; now_ms = kmr_now_ms()) {
        if (poll(&polled, 1, (int)(end_ms - now_ms)) > 0) {
            receive_echo(path);
        }
    }
}

static bool sends_from(int fd, const struct addrinfo *address)
{
    struct sockaddr_storage from;
    socklen_t size = sizeof(from);
    char text[2][NI_MAXHOST];

    return getsockname(fd, (struct sockaddr *)&from, &size) == 0 &&
           getnameinfo((struct sockaddr *)&from, size, text[0], NI_MAXHOST,
                       NULL, 0, NI_NUMERICHOST) == 0 &&
           getnameinfo(address->ai_addr, address->ai_addrlen, text[1],
                       NI_MAXHOST, NULL, 0, NI_NUMERICHOST) == 0 &&
           strcmp(text[0], text[1]) == 0;
}

static enum kmr_mtu_result test_path(struct path *path,
                                     const struct addrinfo *to,
                                     unsigned *ret_bytes)
{
    unsigned mtu = 0;
    socklen_t size = sizeof(mtu);

    for (unsigned i = 0; i < TRIES && !path->echoes[FULL]; i++) {
        /* A router may have reported a smaller MTU since the last try. */
        if (connect(path->fd, to->ai_addr, to->ai_addrlen) != 0 ||
            getsockopt(path->fd, path->v6 ? IPPROTO_IPV6 : IPPROTO_IP,
                       path->v6 ? IPV6_MTU : IP_MTU, &mtu, &size) != 0) {
            return KMR_MTU_UNTESTED;
        }
        /* The kernel reaches a local address from that same address. */
        if (sends_from(path->fd, to)) {
            return KMR_MTU_LOCAL;
        }
        try_once(path, mtu);
    }
    /*
     * Lost full-sized packets indicate an MTU problem only if most of the small
     * ones got a reply. Otherwise the host may be down, or ICMP filtered.
     */
    if (!path->echoes[FULL] && path->echoes[SMALL] <= TRIES / 2) {
        return KMR_MTU_UNTESTED;
    }
    *ret_bytes = mtu;
    return path->echoes[FULL] ? KMR_MTU_PASSES : KMR_MTU_DROPPED;
}

enum kmr_mtu_result kmr_mtu_test(const char *host, unsigned *ret_bytes)
{
    struct addrinfo hints = { .ai_socktype = SOCK_RAW }, *to;
    struct path path = { .id = (uint16_t)g_random_int() };
    enum kmr_mtu_result result = KMR_MTU_UNTESTED;

    if (getaddrinfo(host, NULL, &hints, &to) != 0) {
        return result;
    }
    path.v6 = to->ai_family == AF_INET6;
    path.fd = socket(to->ai_family, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK,
                     path.v6 ? (int)IPPROTO_ICMPV6 : (int)IPPROTO_ICMP);
    if (path.fd >= 0) {
        result = test_path(&path, to, ret_bytes);
        close(path.fd);
    }
    freeaddrinfo(to);
    return result;
}

bool kmr_mtu_is_source(const char *local, const char *host)
{
    struct addrinfo hints = { .ai_socktype = SOCK_DGRAM }, *from, *to;
    bool found = false;
    int fd;

    /* Connecting a UDP socket sends nothing, so any port will do. */
    if (getaddrinfo(host, "9", &hints, &to) != 0) {
        return false;
    }
    hints.ai_family = to->ai_family;
    fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        if (connect(fd, to->ai_addr, to->ai_addrlen) == 0 &&
            getaddrinfo(local, NULL, &hints, &from) == 0) {
            found = sends_from(fd, from);
            freeaddrinfo(from);
        }
        close(fd);
    }
    freeaddrinfo(to);
    return found;
}
