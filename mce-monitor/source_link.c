/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Watches the carrier of network interfaces, over rtnetlink. */
#include "mce-monitor/source_link.h"
#include "common/clock.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <linux/if_link.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>

#include <glib.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "cluster/links.h"
#include "common/loop.h"

#define BUFFER 32768 /* bytes for one netlink datagram */
#define READS_MAX 32 /* most datagrams per event loop iteration */

/* The parsed content of an RTM_NEWLINK or RTM_DELLINK message. */
struct update {
    int index;
    unsigned flags;
    bool removed;
    bool has_carrier, carrier; /* whether IFLA_CARRIER is present; its value */
    char name[IF_NAMESIZE];
    char kind[16], slave[16]; /* link types of the interface and its master */
};

struct iface {
    int index; /* ifindex; 0 if the interface has disappeared */
    bool watched;
    bool recheck;  /* `watched` must be evaluated again. */
    bool physical; /* This is a physical NIC. */
    bool up;       /* The interface is administratively up. */
    bool carrier;
    bool down; /* The last record reported "no carrier". */
    char name[IF_NAMESIZE];
};

struct kmr_link {
    void (*cb)(const struct kmr_hw_record *record, void *user);
    void *user;
    int fd;
    char names[512];            /* " eth0 eth1 " */
    char replication_nics[512]; /* likewise */
    struct iface ifaces[KMR_LINKS_MAX];
    unsigned count;
};

/* Reports a fault if `carrier` is false, and otherwise clears it. */
static void report_carrier(struct kmr_link *link, struct iface *iface,
                           bool carrier)
{
    struct kmr_hw_record record;

    iface->down = !carrier;
    memset(&record, 0, sizeof(record));
    record.event = KMR_HW_LINK;
    record.time_us = kmr_now_us();
    /* Each *_AT is an index into `number`; `have` marks the valid ones. */
    record.have = 1u << KMR_HW_IFINDEX_AT | 1u << KMR_HW_UP_AT;
    record.number[KMR_HW_IFINDEX_AT] = (uint64_t)iface->index;
    record.number[KMR_HW_UP_AT] = carrier;
    snprintf(record.text, sizeof(record.text), "%s", iface->name);
    link->cb(&record, link->user);
}

/* Returns true if a list of interfaces has `name`. */
static bool listed(const char *names, const char *name)
{
    char word[IF_NAMESIZE + 2];

    snprintf(word, sizeof(word), " %s ", name);
    return strstr(names, word) != NULL;
}

static bool is_physical(const char *name)
{
    char path[64];

    snprintf(path, sizeof(path), "/sys/class/net/%s/device", name);
    return access(path, F_OK) == 0;
}

/*
 * Selects the listed interfaces. Without a list, selects bridge ports except
 * for TAP devices, the replication NICs, and physical NICs.
 */
static bool should_watch(const struct kmr_link *link,
                         const struct update *update)
{
    if (link->names[0]) {
        return listed(link->names, update->name);
    }
    if ((update->flags & IFF_LOOPBACK) || strcmp(update->kind, "tun") == 0) {
        return false;
    }
    return strcmp(update->slave, "bridge") == 0 ||
           listed(link->replication_nics, update->name) ||
           is_physical(update->name);
}

/*
 * Handles the removal of an interface. That is a failure only for a physical or
 * listed one, whose entry then stays until it returns.
 */
static void handle_removal(struct kmr_link *link, struct iface *iface)
{
    bool is_failure = iface->physical || listed(link->names, iface->name);

    if (iface->watched && is_failure && iface->carrier) {
        report_carrier(link, iface, false);
    } else if (iface->down && !is_failure) {
        report_carrier(link, iface, true); /* This clears the fault. */
    }
    if (iface->down) {
        iface->index = 0;
        iface->up = iface->carrier = false;
    } else {
        *iface = link->ifaces[--link->count];
    }
}

/*
 * Returns the entry for a message by its ifindex, or NULL. A removed interface
 * that returns is matched by its name. udev may assign that name after the
 * ifindex is already known; the two entries are merged then.
 */
static struct iface *find(struct kmr_link *link, const struct update *update)
{
    struct iface *iface = NULL, *returned = NULL;

    for (unsigned i = 0; i < link->count; i++) {
        struct iface *at = &link->ifaces[i];

        if (at->index == update->index) {
            iface = at;
        } else if (at->index == 0 && strcmp(at->name, update->name) == 0) {
            returned = at;
        }
    }
    if (!returned || update->removed) {
        return iface;
    }
    returned->index = update->index;
    returned->recheck = true;
    if (!iface) {
        return returned;
    }
    if (iface->down) {
        report_carrier(link, iface,
                       true); /* This clears the fault of the old name. */
    }
    /*
     * Merge into `iface`, and fill the freed slot with the last entry. If that
     * entry is `iface` itself, it has thereby moved to `returned`.
     */
    *iface = *returned;
    *returned = link->ifaces[--link->count];
    return iface == &link->ifaces[link->count] ? returned : iface;
}

/*
 * Updates an interface's entry, and reports a change of its carrier.
 *
 * `is_new` means that watching begins with this update. The local `recheck`
 * means that an already watched interface was evaluated again. Until the end,
 * `iface->up` and `iface->carrier` hold the previous state.
 */
static void apply_update(struct kmr_link *link, const struct update *update)
{
    struct iface *iface = find(link, update);
    bool is_new = false, recheck = false, up = update->flags & IFF_UP;
    bool carrier = update->has_carrier ? update->carrier
                                       : (update->flags & IFF_RUNNING) != 0;

    if (update->removed) {
        if (iface) {
            handle_removal(link, iface);
        }
        return;
    }
    if (!iface) {
        if (link->count == KMR_LINKS_MAX) {
            return;
        }
        iface = &link->ifaces[link->count++];
        memset(iface, 0, sizeof(*iface));
        iface->index = update->index;
        is_new = true;
    }
    snprintf(iface->name, sizeof(iface->name), "%s", update->name);
    /* After a reload or its return, the interface may no longer be selected. */
    if (iface->recheck) {
        iface->recheck = false;
        recheck = iface->watched;
        iface->watched = iface->watched && should_watch(link, update);
        if (iface->down && !iface->watched) {
            report_carrier(link, iface, true); /* This clears the fault. */
        }
    }
    if (!iface->watched && should_watch(link, update)) {
        iface->watched = true;
        iface->physical = is_physical(iface->name);
        is_new = true;
    }
    if (!iface->watched) {
        return;
    }
    if (!up) {
        /* An administratively down interface has no fault. */
        if (!is_new && iface->up && !iface->carrier) {
            report_carrier(link, iface, true);
        }
    } else if (is_new || !iface->up) {
        /*
         * The interface is new or was just enabled, so it has lost no carrier.
         */
        if (!carrier && is_new && listed(link->names, iface->name)) {
            report_carrier(link, iface, false);
        } else if (carrier && iface->down) {
            report_carrier(link, iface,
                           true); /* A removed interface has returned. */
        }
    } else if (carrier != iface->carrier ||
               (recheck && !carrier && !iface->down &&
                listed(link->names, iface->name))) {
        /*
         * The carrier has changed, or a reload has listed an interface whose
         * missing carrier was not a fault before.
         */
        report_carrier(link, iface, carrier);
    }
    /*
     * The kernel takes an interface down before it removes it, so the last
     * carrier state from before that is kept.
     */
    if (up || is_new) {
        iface->carrier = carrier;
    }
    iface->up = up;
}

static void copy_attribute(char *to, size_t size, const struct rtattr *attr)
{
    size_t len = RTA_PAYLOAD(attr);

    if (len >= size) {
        len = size - 1;
    }
    memcpy(to, RTA_DATA(attr), len);
    to[len] = '\0';
}

static void parse_link_info(struct update *update, struct rtattr *info)
{
    struct rtattr *attr = RTA_DATA(info);
    int len = (int)RTA_PAYLOAD(info);

    for (; RTA_OK(attr, len); attr = RTA_NEXT(attr, len)) {
        if (attr->rta_type == IFLA_INFO_KIND) {
            copy_attribute(update->kind, sizeof(update->kind), attr);
        } else if (attr->rta_type == IFLA_INFO_SLAVE_KIND) {
            copy_attribute(update->slave, sizeof(update->slave), attr);
        }
    }
}

static void parse_message(struct kmr_link *link, const struct nlmsghdr *header)
{
    const struct ifinfomsg *info = NLMSG_DATA(header);
    struct update update = { .removed = header->nlmsg_type == RTM_DELLINK };
    struct rtattr *attr;
    int len;

    if ((header->nlmsg_type != RTM_NEWLINK && !update.removed) ||
        header->nlmsg_len < NLMSG_LENGTH(sizeof(*info)) ||
        info->ifi_family == AF_BRIDGE) {
        return; /* AF_BRIDGE messages describe bridge ports, not links. */
    }
    update.index = info->ifi_index;
    update.flags = info->ifi_flags;
    attr = IFLA_RTA(info);
    len = (int)(header->nlmsg_len - NLMSG_LENGTH(sizeof(*info)));
    for (; RTA_OK(attr, len); attr = RTA_NEXT(attr, len)) {
        if (attr->rta_type == IFLA_IFNAME) {
            copy_attribute(update.name, sizeof(update.name), attr);
        } else if (attr->rta_type == IFLA_CARRIER && RTA_PAYLOAD(attr) >= 1) {
            update.has_carrier = true;
            update.carrier = *(const unsigned char *)RTA_DATA(attr) != 0;
        } else if ((attr->rta_type & NLA_TYPE_MASK) == IFLA_LINKINFO) {
            parse_link_info(&update, attr);
        }
    }
    if (update.index > 0 && update.name[0]) {
        apply_update(link, &update);
    }
}

/* Requests a dump of all interfaces. Returns 0 or -errno. */
static int request_dump(const struct kmr_link *link)
{
    struct {
        struct nlmsghdr header;
        struct ifinfomsg info;
    } request;

    memset(&request, 0, sizeof(request));
    request.header.nlmsg_len = sizeof(request);
    request.header.nlmsg_type = RTM_GETLINK;
    request.header.nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP;
    return send(link->fd, &request, sizeof(request), 0) < 0 ? -errno : 0;
}

/* Makes up for lost messages. A dump does not mention removed interfaces. */
static void recover_from_overflow(struct kmr_link *link)
{
    char name[IF_NAMESIZE];

    for (unsigned i = link->count; i-- > 0;) {
        struct iface *iface = &link->ifaces[i];

        if (iface->index != 0 &&
            !if_indextoname((unsigned)iface->index, name) && errno == ENXIO) {
            handle_removal(link, iface);
        }
    }
    request_dump(link);
}

/*
 * After an overflow, the kernel silently drops all notifications until the
 * socket is empty. So it is drained regardless of READS_MAX before recovering.
 */
static int32_t on_readable(int32_t fd, int32_t events, void *data)
{
    static _Alignas(struct nlmsghdr) char buf[BUFFER];
    struct kmr_link *link = data;
    bool overflowed = false;

    (void)events;
    for (int turn = 0; turn < READS_MAX; turn += !overflowed) {
        struct sockaddr_nl from = { 0 };
        socklen_t from_len = sizeof(from);
        ssize_t got = recvfrom(fd, buf, sizeof(buf), MSG_DONTWAIT,
                               (struct sockaddr *)&from, &from_len);
        unsigned len = got > 0 ? (unsigned)got : 0;

        if (got < 0 && errno == ENOBUFS) {
            overflowed = true;
            continue;
        }
        if (got <= 0 && overflowed) {
            overflowed = false;
            recover_from_overflow(link);
            continue;
        }
        if (got <= 0) {
            return 0;
        }
        if (from.nl_pid != 0) {
            continue; /* Only the kernel is trusted. */
        }
        for (struct nlmsghdr *header = (void *)buf; NLMSG_OK(header, len);
             header = NLMSG_NEXT(header, len)) {
            parse_message(link, header);
        }
    }
    return 0;
}

static bool has_address(const struct ifaddrs *nic, const struct addrinfo *info)
{
    char own[NI_MAXHOST], wanted[NI_MAXHOST];

    return nic->ifa_addr && nic->ifa_addr->sa_family == info->ai_family &&
           getnameinfo(nic->ifa_addr, info->ai_addrlen, own, sizeof(own), NULL,
                       0, NI_NUMERICHOST) == 0 &&
           getnameinfo(info->ai_addr, info->ai_addrlen, wanted, sizeof(wanted),
                       NULL, 0, NI_NUMERICHOST) == 0 &&
           strcmp(own, wanted) == 0;
}

/* Resolving a name may block, but this runs only at a start or a reload. */
static void find_replication_nics(struct kmr_link *link, const char *addresses)
{
    g_auto(GStrv) hosts = kmr_links_split(addresses);
    g_autoptr(GString) names = g_string_new(" ");
    struct ifaddrs *all;

    if (getifaddrs(&all) != 0) {
        return;
    }
    for (char **host = hosts; *host; host++) {
        struct addrinfo *info;

        if (getaddrinfo(*host, NULL, NULL, &info) != 0) {
            continue;
        }
        for (struct ifaddrs *nic = all; nic; nic = nic->ifa_next) {
            if (has_address(nic, info)) {
                g_string_append_printf(names, "%s ", nic->ifa_name);
            }
        }
        freeaddrinfo(info);
    }
    freeifaddrs(all);
    g_strlcpy(link->replication_nics, names->str,
              sizeof(link->replication_nics));
}

static void set_selection(struct kmr_link *link, const char *names,
                          const char *address)
{
    link->names[0] = link->replication_nics[0] = '\0';
    if (names[strspn(names, " ,")]) {
        snprintf(link->names, sizeof(link->names), " %s ", names);
        for (char *at = link->names; *at; at++) {
            *at = *at == ',' || *at == '\t' ? ' ' : *at;
        }
    }
    find_replication_nics(link, address);
}

int kmr_link_set(struct kmr_link *link, const char *names, const char *address)
{
    on_readable(link->fd, 0, link); /* A pending dump must be read first. */
    set_selection(link, names, address);
    for (unsigned i = link->count; i-- > 0;) {
        struct iface *iface = &link->ifaces[i];

        iface->recheck = true;
        /*
         * The dump will not include a removed interface. Clear its fault here,
         * unless it is still selected: by the list, or as a physical NIC if
         * there is no list.
         */
        if (iface->index == 0 && !listed(link->names, iface->name) &&
            (link->names[0] || !iface->physical)) {
            report_carrier(link, iface, true);
            *iface = link->ifaces[--link->count];
        }
    }
    return request_dump(link);
}

int kmr_link_start(const char *names, const char *address,
                   void (*cb)(const struct kmr_hw_record *record, void *user),
                   void *user, struct kmr_link **ret_link)
{
    struct sockaddr_nl local = { .nl_family = AF_NETLINK,
                                 .nl_groups = RTMGRP_LINK };
    struct kmr_link *link = g_new0(struct kmr_link, 1);
    int err = 0;

    link->cb = cb;
    link->user = user;
    set_selection(link, names, address);
    link->fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK,
                      NETLINK_ROUTE);
    if (link->fd < 0 ||
        bind(link->fd, (struct sockaddr *)&local, sizeof(local)) != 0) {
        err = -errno;
    } else if ((err = request_dump(link)) == 0) {
        err = qb_loop_poll_add(kmr_loop(), QB_LOOP_HIGH, link->fd, POLLIN, link,
                               on_readable);
    }
    if (err) {
        if (link->fd >= 0) {
            close(link->fd);
        }
        g_free(link);
        return err;
    }
    *ret_link = link;
    return 0;
}

void kmr_link_stop(struct kmr_link *link)
{
    if (link) {
        qb_loop_poll_del(kmr_loop(), link->fd);
        close(link->fd);
        g_free(link);
    }
}

unsigned kmr_link_count(const struct kmr_link *link)
{
    unsigned count = 0;

    for (unsigned i = 0; i < link->count; i++) {
        count += link->ifaces[i].watched && link->ifaces[i].index != 0;
    }
    return count;
}
