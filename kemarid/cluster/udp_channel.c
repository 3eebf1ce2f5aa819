/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sends and receives datagrams between kemarids, without corosync. */
#include "cluster/udp_channel.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qblog.h>

#include "core/heartbeat.h"
#include "common/loop.h"
#include "common/clock.h"

/*
 *   u32 node, a message or a beat (BEAT, u64 boot, u64 count), the seal
 *
 * QUERY and RELAY have the form of a heartbeat, followed by a u32 node. QUERY
 * asks for a later heartbeat of that node, and RELAY has one. An older kemarid
 * takes them for malformed messages, and ignores them.
 *
 * A thread of its own sends and hears the beats, before all that the node's
 * other processes want: one that came late would cost a guest its standby.
 */

#define BEAT "KMRB"
#define BEAT_BYTES 20u
#define QUERY "KMRQ"
#define RELAY "KMRR"
#define INDIRECT_BYTES (BEAT_BYTES + 4u)
#define HEAD_BYTES 4u
#define ROOM (HEAD_BYTES + KMR_UDP_CHANNEL_MESSAGE_MAX + KMR_HMAC_BYTES)
#define MEMBERS 32u
#define LINKS 2u      /* of corosync's that are used */
#define AT_ONCE 1000u /* datagrams, before a beat is due again */

struct member {
    uint32_t nodeid;
    unsigned join; /* counts: it may leave and come back between two beats */
    bool there[LINKS];
    struct sockaddr_storage at[LINKS];
    struct kmr_detector detector; /* the thread's */
};

struct group {
    struct kmr_hmac_keys seal;
    uint32_t own;
    unsigned count;
    struct member list[MEMBERS];
};

struct kmr_udp_channel {
    struct kmr_udp_channel_ops ops;
    void *user;
    uint64_t boot;
    uint32_t beat_ms, silent_ms;
    uint16_t port;
    sa_family_t family;
    int fd;         /* hears all */
    int out[LINKS]; /* one for each: a link that is dead fills its own queue */
    int end[2];
    pthread_t thread;
    GMutex lock; /* for what follows */
    struct group group;
    unsigned changes, joins;
};

struct letter {
    uint32_t nodeid;
    enum kmr_reachability beats;
    size_t len; /* 0: about beats */
    uint8_t data[];
};

static void put_be(uint8_t *at, uint64_t value, unsigned bytes)
{
    while (bytes-- > 0) {
        at[bytes] = (uint8_t)value;
        value >>= 8;
    }
}

static uint64_t get_be(const uint8_t *at, unsigned bytes)
{
    uint64_t value = 0;

    while (bytes-- > 0) {
        value = value << 8 | *at++;
    }
    return value;
}

/* ---- to the loop ---- */

static void take_letter(void *owner, void *data)
{
    struct kmr_udp_channel *direct = owner;
    struct letter *letter = data;

    if (letter->len > 0) {
        direct->ops.message(letter->nodeid, letter->data, letter->len,
                            direct->user);
    } else {
        direct->ops.reachability(letter->nodeid, letter->beats, direct->user);
    }
}

static void tell(struct kmr_udp_channel *direct, const struct member *member,
                 const uint8_t *data, size_t len)
{
    struct letter *letter = g_malloc(sizeof(*letter) + len);

    *letter = (struct letter){ member->nodeid, member->detector.state, len };
    if (len > 0) {
        memcpy(letter->data, data, len);
    }
    kmr_loop_post(direct, take_letter, letter);
}

/* ---- datagrams ---- */

/* Returns the node's place in the list, or `group->count`. */
static unsigned find_member(const struct group *group, uint32_t nodeid)
{
    unsigned i = 0;

    while (i < group->count && group->list[i].nodeid != nodeid) {
        i++;
    }
    return i;
}

/* IPv4 addresses are returned in their mapped form. */
static struct in6_addr host_of(const struct sockaddr_storage *address)
{
    const struct sockaddr_in6 *v6 = (const void *)address;
    const struct sockaddr_in *v4 = (const void *)address;
    struct in6_addr host = { .s6_addr = { [10] = 0xff, 0xff } };

    if (address->ss_family == AF_INET6) {
        return v6->sin6_addr;
    }
    host.s6_addr32[3] = v4->sin_addr.s_addr;
    return host;
}

static bool has_address(const struct member *member,
                        const struct sockaddr_storage *address)
{
    struct in6_addr host = host_of(address);

    for (unsigned i = 0; i < LINKS; i++) {
        struct in6_addr link = host_of(&member->at[i]);

        if (member->there[i] && memcmp(&host, &link, sizeof(host)) == 0) {
            return true;
        }
    }
    return false;
}

/* The receiver knows only corosync's addresses, and the kernel might choose
 * another one of this node as the source. */
static void send_from(int fd, const struct sockaddr_storage *from,
                      struct sockaddr_storage to, struct iovec data)
{
    struct in6_pktinfo v6 = { .ipi6_addr = host_of(from) };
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

static void send_to(struct kmr_udp_channel *direct, const struct group *group,
                    bool ourselves, const uint8_t *data, size_t len)
{
    unsigned own = find_member(group, group->own);
    uint8_t buf[ROOM];
    struct iovec datagram = { buf, HEAD_BYTES + len + KMR_HMAC_BYTES };

    if (!group->seal.there || len > KMR_UDP_CHANNEL_MESSAGE_MAX ||
        own == group->count) {
        return;
    }
    put_be(buf, group->own, HEAD_BYTES);
    memcpy(buf + HEAD_BYTES, data, len);
    /* pid 0: no message of the group has that seal */
    kmr_hmac_sign(&group->seal, group->own, 0, data, len,
                  buf + HEAD_BYTES + len);
    for (unsigned i = 0; i < group->count; i++) {
        const struct member *member = &group->list[i];

        for (unsigned j = 0; j < LINKS; j++) {
            if (member->there[j] && group->list[own].there[j] &&
                (ourselves || member->nodeid != group->own)) {
                send_from(direct->out[j], &group->list[own].at[j],
                          member->at[j], datagram);
            }
        }
    }
}

void kmr_udp_channel_send(struct kmr_udp_channel *direct, const uint8_t *buf,
                          size_t len)
{
    struct group group;

    if (direct) {
        g_mutex_lock(&direct->lock);
        group = direct->group;
        g_mutex_unlock(&direct->lock);
        send_to(direct, &group, true, buf, len);
    }
}

/* `about` is the node whose heartbeat it is, or 0 for our own. */
static void send_heartbeat(struct kmr_udp_channel *direct,
                           const struct group *group, const char *kind,
                           struct kmr_heartbeat heartbeat, uint32_t about)
{
    uint8_t data[INDIRECT_BYTES];

    memcpy(data, kind, strlen(BEAT));
    put_be(data + strlen(BEAT), heartbeat.boot, 8);
    put_be(data + strlen(BEAT) + 8, heartbeat.time_ms, 8);
    put_be(data + BEAT_BYTES, about, 4);
    send_to(direct, group, false, data, about ? INDIRECT_BYTES : BEAT_BYTES);
}

static struct kmr_heartbeat get_heartbeat(const uint8_t *data)
{
    data += strlen(BEAT);
    return (struct kmr_heartbeat){ get_be(data, 8), get_be(data + 8, 8) };
}

static void take_indirect(struct kmr_udp_channel *direct, struct group *group,
                          const uint8_t *data)
{
    uint32_t about = (uint32_t)get_be(data + BEAT_BYTES, 4);
    unsigned index = find_member(group, about);
    struct kmr_detector *detector;

    if (index == group->count) {
        return;
    }
    detector = &group->list[index].detector;
    if (memcmp(data, RELAY, strlen(RELAY)) == 0) {
        kmr_heartbeat_relayed(detector, get_heartbeat(data), direct->silent_ms);
    } else if (kmr_heartbeat_is_after(detector->last, get_heartbeat(data))) {
        send_heartbeat(direct, group, RELAY, detector->last, about);
    }
}

static void take(struct kmr_udp_channel *direct, struct group *group,
                 const struct sockaddr_storage *from, const uint8_t *buf,
                 size_t len)
{
    uint32_t nodeid = (uint32_t)get_be(buf, HEAD_BYTES);
    const uint8_t *data = buf + HEAD_BYTES;
    unsigned sender = find_member(group, nodeid);
    struct member *member = group->list + sender;

    len -= HEAD_BYTES + KMR_HMAC_BYTES;
    /* The address comes first: an HMAC costs time at real-time priority. */
    if (sender == group->count || !has_address(member, from) ||
        !group->seal.there ||
        !kmr_hmac_verify(&group->seal, nodeid, 0, data, len, data + len)) {
        return;
    }
    if (len == INDIRECT_BYTES && (memcmp(data, QUERY, strlen(QUERY)) == 0 ||
                                  memcmp(data, RELAY, strlen(RELAY)) == 0)) {
        take_indirect(direct, group, data);
    } else if (len != BEAT_BYTES || memcmp(data, BEAT, strlen(BEAT)) != 0) {
        tell(direct, member, data, len);
    } else if (nodeid != group->own) {
        kmr_heartbeat_received(&member->detector, get_heartbeat(data));
    }
}

static void take_all(struct kmr_udp_channel *direct, struct group *group)
{
    static uint8_t buf[ROOM]; /* one thread */
    ssize_t len = 0;

    for (unsigned i = 0; i < AT_ONCE && len >= 0; i++) {
        struct sockaddr_storage from = { 0 };
        socklen_t size = sizeof(from);

        len = recvfrom(direct->fd, buf, sizeof(buf), MSG_DONTWAIT,
                       (struct sockaddr *)&from, &size);
        if (len > (ssize_t)(HEAD_BYTES + KMR_HMAC_BYTES)) {
            take(direct, group, &from, buf, (size_t)len);
        }
    }
}

/*
 * At each beat. While nobody is heard it may be this node that is
 * cut off; and while this thread slept nothing was counted.
 */
static void count(struct kmr_udp_channel *direct, struct group *group)
{
    bool any = false;

    for (unsigned i = 0; i < group->count; i++) {
        any |= group->list[i].detector.received;
    }
    for (unsigned i = 0; any && i < group->count; i++) {
        struct member *member = &group->list[i];
        struct kmr_detector *detector = &member->detector;
        enum kmr_reachability before = detector->state;

        if (kmr_heartbeat_tick(detector, direct->beat_ms, direct->silent_ms)) {
            send_heartbeat(direct, group, QUERY,
                           kmr_heartbeat_threshold(detector, direct->silent_ms),
                           member->nodeid);
        }
        if (detector->state != before) {
            tell(direct, member, NULL, 0);
        }
    }
}

/* What was heard of those that stay is kept. */
static void refresh(struct kmr_udp_channel *direct, struct group *group,
                    unsigned *changes)
{
    struct group old = *group;

    g_mutex_lock(&direct->lock);
    if (*changes == direct->changes) {
        g_mutex_unlock(&direct->lock);
        return;
    }
    *changes = direct->changes;
    *group = direct->group;
    g_mutex_unlock(&direct->lock);
    for (unsigned i = 0; i < group->count; i++) {
        struct member *member = &group->list[i];

        for (unsigned j = 0; j < old.count; j++) {
            if (member->nodeid == old.list[j].nodeid &&
                member->join == old.list[j].join) {
                member->detector = old.list[j].detector;
            }
        }
    }
}

static void *work(void *data)
{
    struct kmr_udp_channel *direct = data;
    struct pollfd polled[] = { { .fd = direct->fd, .events = POLLIN },
                               { .fd = direct->end[0], .events = POLLIN } };
    static struct group group; /* one thread */
    uint64_t next = kmr_now_ms();
    unsigned changes = 0;

    memset(&group, 0, sizeof(group));
    while (polled[1].revents == 0) {
        uint64_t now = kmr_now_ms();

        if (now >= next) {
            refresh(direct, &group, &changes);
            send_heartbeat(direct, &group, BEAT,
                           (struct kmr_heartbeat){ direct->boot, now }, 0);
            take_all(direct, &group); /* what has come meanwhile counts */
            count(direct, &group);
            next = now + direct->beat_ms;
        }
        poll(polled, 2, next > now ? (int)(next - now) : 0);
        if (polled[0].revents) {
            take_all(direct, &group);
        }
    }
    return NULL;
}

/* ---- for the loop's thread ---- */

/* One that hears both families, where there are both. */
static int open_socket(sa_family_t *ret_family)
{
    int fd = socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    int no = 0;

    *ret_family = AF_INET6;
    if (fd < 0) { /* ipv6.disable=1 */
        *ret_family = AF_INET;
        fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    } else {
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &no, sizeof(no));
    }
    return fd;
}

static bool parse(const struct kmr_udp_channel *direct, const char *text,
                  struct sockaddr_storage *ret)
{
    struct sockaddr_in6 *v6 = (void *)ret;
    struct sockaddr_in *v4 = (void *)ret;
    char mapped[80];

    memset(ret, 0, sizeof(*ret));
    ret->ss_family = direct->family;
    if (direct->family == AF_INET) {
        v4->sin_port = htons(direct->port);
        return inet_pton(AF_INET, text, &v4->sin_addr) == 1;
    }
    snprintf(mapped, sizeof(mapped), "%s%s",
             strchr(text, ':') ? "" : "::ffff:", text);
    v6->sin6_port = htons(direct->port);
    return inet_pton(AF_INET6, mapped, &v6->sin6_addr) == 1;
}

static void close_all(struct kmr_udp_channel *direct)
{
    for (unsigned i = 0; i < LINKS; i++) {
        if (direct->out[i] >= 0) {
            close(direct->out[i]);
        }
    }
    if (direct->fd >= 0) {
        close(direct->fd);
    }
    if (direct->end[0] >= 0) {
        close(direct->end[0]);
    }
}

static int open_all(struct kmr_udp_channel *direct)
{
    struct sockaddr_storage any;

    direct->fd = open_socket(&direct->family);
    if (direct->fd < 0) {
        return -errno;
    }
    parse(direct, direct->family == AF_INET ? "0.0.0.0" : "::", &any);
    if (bind(direct->fd, (const struct sockaddr *)&any,
             direct->family == AF_INET ? sizeof(struct sockaddr_in)
                                       : sizeof(struct sockaddr_in6)) != 0) {
        return -errno;
    }
    for (unsigned i = 0; i < LINKS; i++) {
        sa_family_t same;

        direct->out[i] = open_socket(&same);
        if (direct->out[i] < 0) {
            return -errno;
        }
    }
    return pipe2(direct->end, O_CLOEXEC) == 0 ? 0 : -errno;
}

static int start_thread(struct kmr_udp_channel *direct)
{
    struct sched_param first = { .sched_priority = 1 };
    pthread_attr_t attr;
    int err;

    pthread_attr_init(&attr);
    pthread_attr_setinheritsched(&attr, PTHREAD_EXPLICIT_SCHED);
    pthread_attr_setschedpolicy(&attr, SCHED_RR);
    pthread_attr_setschedparam(&attr, &first);
    err = pthread_create(&direct->thread, &attr, work, direct);
    pthread_attr_destroy(&attr);
    if (err == EPERM) {
        qb_log(LOG_WARNING, "no real-time priority for the beats: a busy node "
                            "may be taken for a dead one");
        err = pthread_create(&direct->thread, NULL, work, direct);
    }
    return -err;
}

int kmr_udp_channel_start(unsigned port, uint64_t boot, uint32_t beat_ms,
                          uint32_t silent_ms,
                          const struct kmr_udp_channel_ops *ops, void *user,
                          struct kmr_udp_channel **ret_direct)
{
    struct kmr_udp_channel *direct = g_new0(struct kmr_udp_channel, 1);
    int err;

    direct->ops = *ops;
    direct->user = user;
    direct->port = (uint16_t)port;
    direct->boot = boot;
    direct->beat_ms = beat_ms;
    direct->silent_ms = silent_ms;
    direct->fd = direct->end[0] = direct->end[1] = -1;
    memset(direct->out, -1, sizeof(direct->out));
    err = open_all(direct);
    if (err == 0) {
        err = start_thread(direct);
    }
    if (err) {
        if (direct->end[1] >= 0) {
            close(direct->end[1]);
        }
        close_all(direct);
        g_free(direct);
        return err;
    }
    *ret_direct = direct;
    return 0;
}

void kmr_udp_channel_stop(struct kmr_udp_channel *direct)
{
    if (!direct) {
        return;
    }
    close(direct->end[1]); /* the thread sees that the other end hangs up */
    pthread_join(direct->thread, NULL);
    kmr_loop_cancel(direct);
    close_all(direct);
    g_free(direct);
}

/* Who was there before, or NULL. */
static const struct member *known(const struct kmr_udp_channel *direct,
                                  uint32_t nodeid)
{
    unsigned i = find_member(&direct->group, nodeid);

    return i < direct->group.count ? &direct->group.list[i] : NULL;
}

void kmr_udp_channel_set_members(struct kmr_udp_channel *direct,
                                 const struct kmr_hmac_keys *seal, uint32_t own,
                                 const uint32_t *nodeids, unsigned count,
                                 kmr_udp_channel_address_fn address)
{
    struct group group = { .seal = *seal, .own = own };

    if (!direct) {
        return;
    }
    for (unsigned i = 0; i < count && group.count < MEMBERS; i++) {
        struct member *member = &group.list[group.count++];
        const struct member *before = known(direct, nodeids[i]);
        char text[LINKS][64];
        unsigned links = address(nodeids[i], text, LINKS);

        if (before) {
            *member = *before;
        } else {
            member->nodeid = nodeids[i];
            member->join = ++direct->joins;
        }
        for (unsigned j = 0; links > 0 && j < LINKS; j++) {
            member->there[j] =
                j < links && parse(direct, text[j], &member->at[j]);
        }
    }
    g_mutex_lock(&direct->lock);
    direct->group = group;
    direct->changes++;
    g_mutex_unlock(&direct->lock);
}
