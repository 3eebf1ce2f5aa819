/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Exchanges heartbeats and urgent messages between kemarids over UDP.
 *
 * A real-time thread sends and receives the heartbeats, because a late one
 * would cost a guest its standby. core/heartbeat.c is the failure detector.
 */
#include "cluster/udp_channel.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qblog.h>

#include "core/heartbeat.h"
#include "cluster/udp_socket.h"
#include "common/loop.h"
#include "common/clock.h"
#include "common/crash.h"

/*
 * A datagram consists of the sender's node ID (u32), a payload and an HMAC.
 * Numbers are big-endian. The payload is a message of core/wire.h, or one of:
 *
 *   HEARTBEAT  tag, boot ID (u64), sender's time in ms (u64)
 *   QUERY      the same and a node ID (u32): asks for a later heartbeat
 *   RELAY      the same and a node ID (u32): forwards that node's heartbeat
 */

#define HEARTBEAT "KMRB"
#define HEARTBEAT_BYTES 20u
#define QUERY "KMRQ"
#define RELAY "KMRR"
#define INDIRECT_BYTES (HEARTBEAT_BYTES + 4u)
#define HEAD_BYTES 4u
#define DATAGRAM_MAX (HEAD_BYTES + KMR_UDP_CHANNEL_MESSAGE_MAX + KMR_HMAC_BYTES)
#define MEMBERS 32u
#define LINKS KMR_UDP_CHANNEL_LINKS
#define RECEIVE_MAX 1000u /* A flood must not delay heartbeats. */
#define LINGER_MS 5000u   /* Heartbeats go on for so long on an idle channel. */
#define IDLE_INTERVAL_MS 250u

struct member {
    uint32_t nodeid;
    unsigned join; /* changes when the node leaves and rejoins */
    bool has_link[LINKS];
    struct sockaddr_storage address[LINKS];
    struct kmr_detector detector; /* valid in the thread's copy only */
    uint64_t silent_ms[LINKS];    /* the thread counts, and publishes it */
};

struct group {
    struct kmr_hmac_keys keys;
    uint32_t self; /* this node's ID */
    unsigned count;
    struct member list[MEMBERS];
};

struct kmr_udp_channel {
    struct kmr_udp_channel_ops ops;
    void *user;
    uint64_t boot;
    uint32_t interval_ms;
    _Atomic uint32_t timeout_ms;
    uint16_t port;
    sa_family_t family;
    int fd; /* the receiving socket */
    /* Each link has its own socket, so a dead link fills only its own queue. */
    int out[LINKS];
    int stop_pipe[2];
    pthread_t thread;
    bool started; /* `thread` exists. */
    atomic_bool idle;
    GMutex lock; /* protects the members below */
    struct group group;
    unsigned changes, joins; /* count updates of `group`, and new members */
};

struct event {
    uint32_t nodeid;
    enum kmr_reachability state;
    size_t len; /* 0 for a change of reachability */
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

static void handle_event(void *owner, void *data)
{
    struct kmr_udp_channel *channel = owner;
    struct event *event = data;

    if (event->len > 0) {
        channel->ops.message(event->nodeid, event->data, event->len,
                             channel->user);
    } else {
        channel->ops.reachability(event->nodeid, event->state, channel->user);
    }
}

static void post_event(struct kmr_udp_channel *channel,
                       const struct member *member, const uint8_t *data,
                       size_t len)
{
    struct event *event = g_malloc(sizeof(*event) + len);

    *event = (struct event){ member->nodeid, member->detector.state, len };
    if (len > 0) {
        memcpy(event->data, data, len);
    }
    kmr_loop_post(channel, handle_event, event);
}

/* Returns the node's index in the list, or `group->count`. */
static unsigned find_member(const struct group *group, uint32_t nodeid)
{
    unsigned i = 0;

    while (i < group->count && group->list[i].nodeid != nodeid) {
        i++;
    }
    return i;
}

/* Returns the link on which the member has `address`, or LINKS. */
static unsigned find_link(const struct member *member,
                          const struct sockaddr_storage *address)
{
    struct in6_addr host = kmr_udp_socket_host(address);

    for (unsigned i = 0; i < LINKS; i++) {
        struct in6_addr link = kmr_udp_socket_host(&member->address[i]);

        if (member->has_link[i] && memcmp(&host, &link, sizeof(host)) == 0) {
            return i;
        }
    }
    return LINKS;
}

/*
 * Signs `data`, and sends it to each member on every link that both nodes have.
 * Nothing is sent without a cluster key, or while this node is not a member.
 */
static void send_to_all(struct kmr_udp_channel *channel,
                        const struct group *group, bool include_self,
                        const uint8_t *data, size_t len)
{
    unsigned self = find_member(group, group->self);
    uint8_t buf[DATAGRAM_MAX];
    struct iovec datagram = { buf, HEAD_BYTES + len + KMR_HMAC_BYTES };

    if (!group->keys.present || len > KMR_UDP_CHANNEL_MESSAGE_MAX ||
        self == group->count) {
        return;
    }
    put_be(buf, group->self, HEAD_BYTES);
    memcpy(buf + HEAD_BYTES, data, len);
    /*
     * The HMAC covers a sender's pid, here 0. No CPG sender has that pid, so
     * the datagram cannot be replayed there.
     */
    kmr_hmac_sign(&group->keys, group->self, 0, data, len,
                  buf + HEAD_BYTES + len);
    for (unsigned i = 0; i < group->count; i++) {
        const struct member *member = &group->list[i];

        for (unsigned j = 0; j < LINKS; j++) {
            if (member->has_link[j] && group->list[self].has_link[j] &&
                (include_self || member->nodeid != group->self)) {
                kmr_udp_socket_send(channel->out[j],
                                    &group->list[self].address[j],
                                    member->address[j], datagram);
            }
        }
    }
}

void kmr_udp_channel_send(struct kmr_udp_channel *channel, const uint8_t *buf,
                          size_t len)
{
    struct group group;

    if (channel) {
        g_mutex_lock(&channel->lock);
        group = channel->group;
        g_mutex_unlock(&channel->lock);
        send_to_all(channel, &group, true, buf, len);
    }
}

/* `about` is the node whose heartbeat it is, or 0 for our own. */
static void send_heartbeat(struct kmr_udp_channel *channel,
                           const struct group *group, const char *kind,
                           struct kmr_heartbeat heartbeat, uint32_t about)
{
    uint8_t data[INDIRECT_BYTES];

    memcpy(data, kind, strlen(HEARTBEAT));
    put_be(data + strlen(HEARTBEAT), heartbeat.boot, 8);
    put_be(data + strlen(HEARTBEAT) + 8, heartbeat.time_ms, 8);
    put_be(data + HEARTBEAT_BYTES, about, 4);
    send_to_all(channel, group, false, data,
                about ? INDIRECT_BYTES : HEARTBEAT_BYTES);
}

static struct kmr_heartbeat get_heartbeat(const uint8_t *data)
{
    data += strlen(HEARTBEAT);
    return (struct kmr_heartbeat){ get_be(data, 8), get_be(data + 8, 8) };
}

/*
 * Handles a datagram about a third node: counts a RELAY of its heartbeat, or
 * answers a QUERY if this node has received a later heartbeat from it.
 */
static void handle_indirect(struct kmr_udp_channel *channel,
                            struct group *group, const uint8_t *data)
{
    uint32_t about = (uint32_t)get_be(data + HEARTBEAT_BYTES, 4);
    unsigned index = find_member(group, about);
    struct kmr_detector *detector;

    if (index == group->count) {
        return;
    }
    detector = &group->list[index].detector;
    if (memcmp(data, RELAY, strlen(RELAY)) == 0) {
        kmr_heartbeat_relayed(detector, get_heartbeat(data),
                              channel->timeout_ms);
    } else if (kmr_heartbeat_is_after(detector->last, get_heartbeat(data))) {
        send_heartbeat(channel, group, RELAY, detector->last, about);
    }
}

static void handle_datagram(struct kmr_udp_channel *channel,
                            struct group *group,
                            const struct sockaddr_storage *from,
                            const uint8_t *buf, size_t len)
{
    uint32_t nodeid = (uint32_t)get_be(buf, HEAD_BYTES);
    const uint8_t *data = buf + HEAD_BYTES;
    unsigned sender = find_member(group, nodeid);
    struct member *member = group->list + sender;
    unsigned link = sender < group->count ? find_link(member, from) : LINKS;

    len -= HEAD_BYTES + KMR_HMAC_BYTES;
    /* The address comes first: an HMAC costs time at real-time priority. */
    if (link == LINKS || !group->keys.present ||
        !kmr_hmac_verify(&group->keys, nodeid, 0, data, len, data + len)) {
        return;
    }
    /*
     * This thread handles queries, relays and other nodes' heartbeats itself.
     * Any other payload is a message for the event loop.
     */
    if (len == INDIRECT_BYTES && (memcmp(data, QUERY, strlen(QUERY)) == 0 ||
                                  memcmp(data, RELAY, strlen(RELAY)) == 0)) {
        handle_indirect(channel, group, data);
    } else if (len != HEARTBEAT_BYTES ||
               memcmp(data, HEARTBEAT, strlen(HEARTBEAT)) != 0) {
        post_event(channel, member, data, len);
    } else if (nodeid != group->self) {
        kmr_heartbeat_received(&member->detector, get_heartbeat(data));
        member->silent_ms[link] = 0;
    }
}

static void receive_all(struct kmr_udp_channel *channel, struct group *group)
{
    static uint8_t buf[DATAGRAM_MAX]; /* There is only one thread. */
    ssize_t len = 0;

    for (unsigned i = 0; i < RECEIVE_MAX && len >= 0; i++) {
        struct sockaddr_storage from = { 0 };
        socklen_t size = sizeof(from);

        len = recvfrom(channel->fd, buf, sizeof(buf), MSG_DONTWAIT,
                       (struct sockaddr *)&from, &size);
        if (len > (ssize_t)(HEAD_BYTES + KMR_HMAC_BYTES)) {
            handle_datagram(channel, group, &from, buf, (size_t)len);
        }
    }
}

/*
 * Advances the failure detectors by one interval. They pause while no heartbeat
 * arrives from any node, because this node may be the isolated one. Counting
 * ticks also excludes the time that this thread did not run.
 */
static void tick_detectors(struct kmr_udp_channel *channel, struct group *group)
{
    bool any = false;

    for (unsigned i = 0; i < group->count; i++) {
        any |= group->list[i].detector.received;
    }
    for (unsigned i = 0; any && i < group->count; i++) {
        struct member *member = &group->list[i];
        struct kmr_detector *detector = &member->detector;
        enum kmr_reachability before = detector->state;

        /* If a node's heartbeat is overdue, ask whether the others have it. */
        if (kmr_heartbeat_tick(detector, channel->interval_ms,
                               channel->timeout_ms)) {
            send_heartbeat(channel, group, QUERY,
                           kmr_heartbeat_threshold(detector,
                                                   channel->timeout_ms),
                           member->nodeid);
        }
        if (detector->state != before) {
            post_event(channel, member, NULL, 0);
        }
    }
}

static void reset_detectors(struct kmr_udp_channel *channel,
                            struct group *group)
{
    for (unsigned i = 0; i < group->count; i++) {
        struct member *member = &group->list[i];
        bool was_known = member->detector.state != KMR_REACH_UNKNOWN;

        member->detector =
            (struct kmr_detector){ .last = member->detector.last };
        if (was_known) {
            post_event(channel, member, NULL, 0);
        }
    }
}

/*
 * Adds an interval to the silence of each link, and publishes the sums. Unlike
 * a detector, this also counts for a node that was never reachable.
 */
static void count_silence(struct kmr_udp_channel *channel, struct group *group,
                          bool idle)
{
    g_mutex_lock(&channel->lock);
    for (unsigned i = 0; i < group->count; i++) {
        struct member *member = &group->list[i];
        unsigned shared = find_member(&channel->group, member->nodeid);

        for (unsigned j = 0; j < LINKS; j++) {
            member->silent_ms[j] =
                idle || !member->has_link[j]
                    ? 0
                    : member->silent_ms[j] + channel->interval_ms;
        }
        if (shared < channel->group.count &&
            channel->group.list[shared].join == member->join) {
            memcpy(channel->group.list[shared].silent_ms, member->silent_ms,
                   sizeof(member->silent_ms));
        }
    }
    g_mutex_unlock(&channel->lock);
}

/*
 * Updates the thread's copy of the group. Remaining members keep their state.
 */
static void refresh_group(struct kmr_udp_channel *channel, struct group *group,
                          unsigned *changes)
{
    struct group old = *group;

    g_mutex_lock(&channel->lock);
    if (*changes == channel->changes) {
        g_mutex_unlock(&channel->lock);
        return;
    }
    *changes = channel->changes;
    *group = channel->group;
    g_mutex_unlock(&channel->lock);
    for (unsigned i = 0; i < group->count; i++) {
        struct member *member = &group->list[i];

        for (unsigned j = 0; j < old.count; j++) {
            if (member->nodeid == old.list[j].nodeid &&
                member->join == old.list[j].join) {
                member->detector = old.list[j].detector;
                memcpy(member->silent_ms, old.list[j].silent_ms,
                       sizeof(member->silent_ms));
            }
        }
    }
}

static void *heartbeat_thread(void *data)
{
    struct kmr_udp_channel *channel = data;
    struct pollfd polled[] = { { .fd = channel->fd, .events = POLLIN },
                               { .fd = channel->stop_pipe[0],
                                 .events = POLLIN } };
    static struct group group; /* There is only one thread. */
    uint64_t next = kmr_now_ms(), send_until = 0;
    unsigned changes = 0;

    kmr_crash_prepare_thread();
    memset(&group, 0, sizeof(group));
    while (polled[1].revents == 0) {
        uint64_t now = kmr_now_ms();

        if (now >= next) {
            bool idle = channel->idle;

            refresh_group(channel, &group, &changes);
            send_until = idle ? send_until : now + LINGER_MS;
            next = now + IDLE_INTERVAL_MS;
            if (now < send_until) {
                send_heartbeat(channel, &group, HEARTBEAT,
                               (struct kmr_heartbeat){ channel->boot, now }, 0);
                next = now + channel->interval_ms;
            }
            receive_all(channel, &group); /* Count late arrivals, too. */
            if (idle) {
                reset_detectors(channel, &group);
            } else {
                tick_detectors(channel, &group);
            }
            count_silence(channel, &group, idle);
        }
        poll(polled, 2, next > now ? (int)(next - now) : 0);
        if (polled[0].revents) {
            receive_all(channel, &group);
        }
    }
    return NULL;
}

/* The remaining functions run in the event loop's thread. */

static void close_all(struct kmr_udp_channel *channel)
{
    for (unsigned i = 0; i < LINKS; i++) {
        if (channel->out[i] >= 0) {
            close(channel->out[i]);
        }
    }
    if (channel->fd >= 0) {
        close(channel->fd);
    }
    if (channel->stop_pipe[0] >= 0) {
        close(channel->stop_pipe[0]);
    }
}

static int open_all(struct kmr_udp_channel *channel)
{
    struct sockaddr_storage any;

    channel->fd = kmr_udp_socket_open(&channel->family);
    if (channel->fd < 0) {
        return -errno;
    }
    kmr_udp_socket_address(channel->family, channel->port,
                           channel->family == AF_INET ? "0.0.0.0" : "::", &any);
    if (bind(channel->fd, (const struct sockaddr *)&any,
             channel->family == AF_INET ? sizeof(struct sockaddr_in)
                                        : sizeof(struct sockaddr_in6)) != 0) {
        return -errno;
    }
    for (unsigned i = 0; i < LINKS; i++) {
        sa_family_t family;

        channel->out[i] = kmr_udp_socket_open(&family);
        if (channel->out[i] < 0) {
            return -errno;
        }
    }
    return pipe2(channel->stop_pipe, O_CLOEXEC) == 0 ? 0 : -errno;
}

int kmr_udp_channel_start(struct kmr_udp_channel *channel)
{
    struct sched_param priority = { .sched_priority = 1 };
    pthread_attr_t attr;
    int err;

    if (!channel || channel->started) {
        return 0;
    }
    pthread_attr_init(&attr);
    pthread_attr_setinheritsched(&attr, PTHREAD_EXPLICIT_SCHED);
    pthread_attr_setschedpolicy(&attr, SCHED_RR);
    pthread_attr_setschedparam(&attr, &priority);
    err = pthread_create(&channel->thread, &attr, heartbeat_thread, channel);
    pthread_attr_destroy(&attr);
    if (err == EPERM) {
        qb_log(LOG_WARNING,
               "cannot give the heartbeat thread real-time priority: "
               "under load, this node may be declared unreachable");
        err = pthread_create(&channel->thread, NULL, heartbeat_thread, channel);
    }
    channel->started = err == 0;
    return -err;
}

int kmr_udp_channel_open(unsigned port, uint64_t boot, uint32_t interval_ms,
                         uint32_t timeout_ms,
                         const struct kmr_udp_channel_ops *ops, void *user,
                         struct kmr_udp_channel **ret_channel)
{
    struct kmr_udp_channel *channel = g_new0(struct kmr_udp_channel, 1);
    int err;

    channel->ops = *ops;
    channel->user = user;
    channel->port = (uint16_t)port;
    channel->boot = boot;
    channel->interval_ms = interval_ms;
    channel->timeout_ms = timeout_ms;
    channel->fd = channel->stop_pipe[0] = channel->stop_pipe[1] = -1;
    memset(channel->out, -1, sizeof(channel->out));
    err = open_all(channel);
    if (err) {
        if (channel->stop_pipe[1] >= 0) {
            close(channel->stop_pipe[1]);
        }
        close_all(channel);
        g_free(channel);
        return err;
    }
    *ret_channel = channel;
    return 0;
}

void kmr_udp_channel_set_idle(struct kmr_udp_channel *channel, bool idle)
{
    if (channel) {
        channel->idle = idle;
    }
}

void kmr_udp_channel_set_timeout(struct kmr_udp_channel *channel,
                                 uint32_t timeout_ms)
{
    if (channel) {
        channel->timeout_ms = timeout_ms;
    }
}

void kmr_udp_channel_close(struct kmr_udp_channel *channel)
{
    if (!channel) {
        return;
    }
    close(channel->stop_pipe[1]); /* The hang-up stops the thread. */
    if (channel->started) {
        pthread_join(channel->thread, NULL);
    }
    kmr_loop_cancel(channel);
    close_all(channel);
    g_free(channel);
}

/* Copies the node's current entry. Returns false if it has none. */
static bool get_member(struct kmr_udp_channel *channel, uint32_t nodeid,
                       struct member *ret_member)
{
    unsigned index;
    bool found;

    g_mutex_lock(&channel->lock);
    index = find_member(&channel->group, nodeid);
    found = index < channel->group.count;
    if (found) {
        *ret_member = channel->group.list[index];
    }
    g_mutex_unlock(&channel->lock);
    return found;
}

unsigned kmr_udp_channel_links(
    struct kmr_udp_channel *channel, uint32_t nodeid,
    struct kmr_udp_channel_link ret_links[KMR_UDP_CHANNEL_LINKS])
{
    struct member member, self;
    unsigned count = 0;

    if (!channel || !get_member(channel, nodeid, &member) ||
        !get_member(channel, channel->group.self, &self)) {
        return 0;
    }
    for (unsigned i = 0; i < LINKS; i++) {
        if (member.has_link[i] && self.has_link[i]) {
            kmr_udp_socket_text(&member.address[i], ret_links[count].address);
            ret_links[count++].silent_ms = member.silent_ms[i];
        }
    }
    return count;
}

void kmr_udp_channel_set_members(struct kmr_udp_channel *channel,
                                 const struct kmr_hmac_keys *keys,
                                 uint32_t self, const uint32_t *nodeids,
                                 unsigned count,
                                 kmr_udp_channel_address_fn address, void *user)
{
    struct group group = { .keys = *keys, .self = self };

    if (!channel) {
        return;
    }
    for (unsigned i = 0; i < count && group.count < MEMBERS; i++) {
        struct member *member = &group.list[group.count++];
        char text[LINKS][64];
        unsigned links = address(nodeids[i], text, LINKS, user);

        if (!get_member(channel, nodeids[i], member)) {
            member->nodeid = nodeids[i];
            member->join = ++channel->joins;
        }
        /* If the lookup has failed, the member keeps its previous addresses. */
        for (unsigned j = 0; links > 0 && j < LINKS; j++) {
            member->has_link[j] =
                j < links &&
                kmr_udp_socket_address(channel->family, channel->port, text[j],
                                       &member->address[j]);
        }
    }
    g_mutex_lock(&channel->lock);
    channel->group = group;
    channel->changes++;
    g_mutex_unlock(&channel->lock);
}
