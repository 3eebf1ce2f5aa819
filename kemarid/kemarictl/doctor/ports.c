/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tries the paths that a standby's stream would take. See ports.h. */
#include "kemarictl/doctor/ports.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/tcp.h>

#include "cluster/links.h"
#include "kemarictl/doctor/survey.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/vm/task.h"

#define CONNECT_TIMEOUT_S 4 /* for three SYNs */

/* Returns true if an interface with a carrier has the address `wanted`. */
static bool is_running(const struct ifaddrs *all, const struct addrinfo *wanted)
{
    char own[NI_MAXHOST], text[NI_MAXHOST];

    if (getnameinfo(wanted->ai_addr, wanted->ai_addrlen, text, sizeof(text),
                    NULL, 0, NI_NUMERICHOST) != 0) {
        return false;
    }
    for (const struct ifaddrs *each = all; each; each = each->ifa_next) {
        if ((each->ifa_flags & IFF_RUNNING) && each->ifa_addr &&
            each->ifa_addr->sa_family == wanted->ai_family &&
            getnameinfo(each->ifa_addr, wanted->ai_addrlen, own, sizeof(own),
                        NULL, 0, NI_NUMERICHOST) == 0 &&
            strcmp(own, text) == 0) {
            return true;
        }
    }
    return false;
}

/*
 * A host name is not looked up, and counts as up. So does an empty list, with
 * which replication uses Corosync's links.
 */
bool kmr_ctl_ports_are_down(char **links)
{
    const struct addrinfo hints = { .ai_flags = AI_NUMERICHOST };
    struct ifaddrs *all = NULL;
    bool down = *links && getifaddrs(&all) == 0;

    for (char **link = links; down && *link; link++) {
        struct addrinfo *address;

        down = getaddrinfo(*link, NULL, &hints, &address) == 0;
        if (down) {
            down = !is_running(all, address);
            freeaddrinfo(address);
        }
    }
    freeifaddrs(all);
    return down;
}

/*
 * Returns true if a TCP reset has ended the connect(). An ICMP error also gives
 * ECONNREFUSED, but leaves an entry in the error queue.
 */
static bool was_reset(int fd, int error)
{
    return error == ECONNREFUSED && recv(fd, NULL, 0, MSG_ERRQUEUE) < 0;
}

/*
 * Returns true if a connection does not get through. If the port `listens`, any
 * failure counts. Otherwise the host's kernel answers with a reset, and only
 * ICMP or silence gives a firewall away. A name that does not resolve is left
 * to the row "name-unresolved".
 */
static bool is_blocked(const char *host, long long port, bool listens)
{
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    const struct timeval timeout = { .tv_sec = CONNECT_TIMEOUT_S };
    const struct linger reset = { .l_onoff = 1 };
    const int on = 1, off = 0;
    g_autofree char *service = g_strdup_printf("%lld", port);
    KMR_CTL_FD_AUTO int fd = -1;
    struct addrinfo *at;
    bool blocked = false;

    if (getaddrinfo(host, service, &hints, &at) != 0) {
        return false;
    }
    fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    setsockopt(fd, SOL_IP, IP_RECVERR, &on, sizeof(on));
    setsockopt(fd, SOL_IPV6, IPV6_RECVERR, &on, sizeof(on));
    /*
     * A standby's QEMU may just have taken the port, and must not accept this
     * connection. So the last ACK of the handshake is delayed, and the close
     * sends a reset in its place.
     */
    setsockopt(fd, SOL_TCP, TCP_QUICKACK, &off, sizeof(off));
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    if (fd >= 0 && connect(fd, at->ai_addr, at->ai_addrlen) != 0) {
        blocked = listens || !was_reset(fd, errno);
    }
    freeaddrinfo(at);
    return blocked;
}

/*
 * A standby can get any port of the range. So each of the `open_ports`, at
 * which the other kemarid listens for this test, has to pass.
 */
static bool has_blocked_port(const char *host,
                             const struct kmr_info_listener *listener)
{
    const json_t *port;
    size_t i;

    json_array_foreach(listener->open_ports, i, port) {
        if (is_blocked(host, json_integer_value(port), true)) {
            return true;
        }
    }
    /* Release 0.3 opens no port for this test. */
    return json_array_size(listener->open_ports) == 0 &&
           is_blocked(host, listener->port, false);
}

/* This thread returns its member if no address of it admits a stream. */
static void *try_member(void *data)
{
    const struct kmr_info_member *member = data;
    struct kmr_info_listener listener =
        kmr_info_listener_read(NULL,
                               json_object_get(member->survey, "listener"));
    g_auto(GStrv) links = kmr_links_split(listener.addresses);

    KMR_INFO_EACH(link, links) {
        /* getaddrinfo() takes an IPv6 address without its brackets. */
        if (!has_blocked_port(g_strstrip(g_strdelimit(link, "[]", ' ')),
                              &listener)) {
            return NULL;
        }
    }
    return *links ? data : NULL;
}

/* The tries run in parallel, because each blocked one takes seconds. */
const char **kmr_ctl_ports_list_blocked(const struct kmr_info_status *status)
{
    g_autoptr(GPtrArray) threads = g_ptr_array_new();
    const char **names = NULL;

    KMR_INFO_EACH(member, status->members) {
        if (!g_str_equal(member->name, status->node)) {
            g_ptr_array_add(threads, g_thread_new("port", try_member, member));
        }
    }
    for (size_t i = 0; i < threads->len; i++) {
        const struct kmr_info_member *member = g_thread_join(threads->pdata[i]);

        if (member) {
            KMR_CTL_APPEND(names, kmr_ctl_text("%s", member->name));
        }
    }
    return names;
}
