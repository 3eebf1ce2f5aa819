/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests the links to a peer. The route to each of the peer's addresses tells
 * which local address belongs to it, so directly cabled hosts need no map.
 */
#include "cluster/links.h"

#include <ifaddrs.h>
#include <netdb.h>

#include "cluster/mtu.h"
#include "common/file.h"
#include "common/loop.h"

/* The threads share it by a reference count. */
struct kmr_links {
    GStrv local, peer;
    int next;         /* atomic: the peer's address for the next thread */
    unsigned working; /* atomic: bit n is set if local[n] has got a reply. */
    unsigned mbit[KMR_LINKS_PER_NODE]; /* atomic: of each local one */
};

GStrv kmr_links_split(const char *list)
{
    g_auto(GStrv) words = g_strsplit_set(list, " \t,", -1);
    GStrv entries = g_new0(char *, KMR_LINKS_PER_NODE + 1);

    for (unsigned i = 0, n = 0; words[i] && n < KMR_LINKS_PER_NODE; i++) {
        if (words[i][0]) {
            entries[n++] = g_strdup(words[i]);
        }
    }
    return entries;
}

static void clear(void *data)
{
    struct kmr_links *links = data;

    g_strfreev(links->local);
    g_strfreev(links->peer);
}

void kmr_links_free(struct kmr_links *links)
{
    g_atomic_rc_box_release_full(links, clear);
}

static void *test_one(void *data)
{
    struct kmr_links *links = data;
    const char *peer = links->peer[g_atomic_int_add(&links->next, 1)];
    unsigned bytes;

    for (unsigned i = 0; links->local[i]; i++) {
        if (kmr_mtu_is_source(links->local[i], peer) &&
            kmr_mtu_test(peer, &bytes) == KMR_MTU_PASSES) {
            g_atomic_int_or(&links->working, 1u << i);
        }
    }
    kmr_links_free(links);
    return NULL;
}

static bool is_nic(const char *net_dir, const char *device)
{
    g_autofree char *path = g_strdup_printf("%s/%s/device", net_dir, device);

    return g_file_test(path, G_FILE_TEST_EXISTS);
}

static bool is_backup(const char *net_dir, const char *device)
{
    char state[16];

    return kmr_file_line(state, sizeof(state), "%s/%s/bonding_slave/state",
                         net_dir, device) &&
           strcmp(state, "backup") == 0;
}

/*
 * A stacked device's own speed misleads. A bridge reports its fastest port,
 * which may be a guest's. A bond reports the sum of its ports, but a connection
 * uses only one. The kernel limits the depth of a stack.
 */
static unsigned slowest_mbit(const char *net_dir, const char *device, bool top)
{
    g_auto(GStrv) files = kmr_file_list("%s/%s", net_dir, device);
    bool nic = is_nic(net_dir, device), stacked = false;
    unsigned slowest = 0;
    char speed[16];

    for (char **file = files; !nic && *file; file++) {
        if (g_str_has_prefix(*file, "lower_")) {
            const char *lower = *file + strlen("lower_");
            unsigned mbit = is_backup(net_dir, lower)
                                ? 0
                                : slowest_mbit(net_dir, lower, false);

            stacked = true;
            slowest = mbit && slowest ? MIN(mbit, slowest) : MAX(mbit, slowest);
        }
    }
    if ((nic || (top && !stacked)) &&
        kmr_file_line(speed, sizeof(speed), "%s/%s/speed", net_dir, device)) {
        return (unsigned)MAX(atoi(speed), 0);
    }
    return slowest;
}

unsigned kmr_links_interface_mbit(const char *net_dir, const char *interface)
{
    /* An address can have a label, such as "eth0:1". */
    g_autofree char *device = g_strndup(interface, strcspn(interface, ":"));

    return slowest_mbit(net_dir, device, true);
}

bool kmr_links_find_interface(const char *address, char ret_name[IF_NAMESIZE])
{
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *wanted = NULL;
    struct ifaddrs *all = NULL;
    bool found = false;

    if (getaddrinfo(address, NULL, &hints, &wanted) == 0 &&
        getifaddrs(&all) == 0) {
        for (const struct ifaddrs *ifa = all; ifa && !found;
             ifa = ifa->ifa_next) {
            char text[2][NI_MAXHOST];

            /* The addresses are compared as numeric text, for IPv4 and IPv6. */
            found = ifa->ifa_addr &&
                    ifa->ifa_addr->sa_family == wanted->ai_family &&
                    getnameinfo(ifa->ifa_addr, wanted->ai_addrlen, text[0],
                                NI_MAXHOST, NULL, 0, NI_NUMERICHOST) == 0 &&
                    getnameinfo(wanted->ai_addr, wanted->ai_addrlen, text[1],
                                NI_MAXHOST, NULL, 0, NI_NUMERICHOST) == 0 &&
                    strcmp(text[0], text[1]) == 0;
            if (found) {
                g_strlcpy(ret_name, ifa->ifa_name, IF_NAMESIZE);
            }
        }
    }
    freeifaddrs(all);
    if (wanted) {
        freeaddrinfo(wanted);
    }
    return found;
}

static void read_speed(struct kmr_links *links, const struct ifaddrs *nic)
{
    char address[NI_MAXHOST];

    if (!nic->ifa_addr ||
        getnameinfo(nic->ifa_addr, sizeof(struct sockaddr_in6), address,
                    sizeof(address), NULL, 0, NI_NUMERICHOST) != 0) {
        return;
    }
    for (unsigned i = 0; links->local[i]; i++) {
        if (kmr_mtu_is_source(address, links->local[i])) {
            g_atomic_int_set(&links->mbit[i],
                             kmr_links_interface_mbit("/sys/class/net",
                                                      nic->ifa_name));
        }
    }
}

static void *read_speeds(void *links)
{
    struct ifaddrs *all;

    if (getifaddrs(&all) == 0) {
        for (const struct ifaddrs *nic = all; nic; nic = nic->ifa_next) {
            read_speed(links, nic);
        }
        freeifaddrs(all);
    }
    kmr_links_free(links);
    return NULL;
}

static void start_thread(void *(*function)(void *), struct kmr_links *links)
{
    if (kmr_loop_thread(function, g_atomic_rc_box_acquire(links)) != 0) {
        kmr_links_free(links);
    }
}

struct kmr_links *kmr_links_test(const char *local, const char *peer)
{
    struct kmr_links *links = g_atomic_rc_box_new0(struct kmr_links);

    links->local = kmr_links_split(local);
    links->peer = kmr_links_split(peer);
    for (unsigned i = 0; links->local[1] && links->peer[i]; i++) {
        start_thread(test_one, links);
    }
    start_thread(read_speeds, links);
    return links;
}

const char *kmr_links_choose(const struct kmr_links *links, unsigned attempt)
{
    unsigned working = (unsigned)g_atomic_int_get(&links->working), count = 0;
    const char *order[KMR_LINKS_PER_NODE];

    for (int works = 1; works >= 0; works--) {
        for (unsigned i = 0; links->local[i]; i++) {
            if ((int)(working >> i & 1) == works) {
                order[count++] = links->local[i];
            }
        }
    }
    return count ? order[attempt % count] : "";
}

unsigned kmr_links_mbit(const struct kmr_links *links, const char *address)
{
    unsigned mbit = 0;

    for (unsigned i = 0; links->local[i]; i++) {
        if (strcmp(links->local[i], address) == 0) {
            mbit = (unsigned)g_atomic_int_get(&links->mbit[i]);
        }
    }
    return mbit;
}
