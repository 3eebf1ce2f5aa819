/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file manages one TCP connection to the workload, and checks replies. */
#include "client.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define RETRY_US 200000
#define SLOTS CLIENT_SLOTS

/* Since Linux 6.15, the maximum RTO can be lowered from 120 s to 1 s. */
#ifndef TCP_RTO_MAX_MS
#define TCP_RTO_MAX_MS 44
#endif
#define RTO_MAX_MS 1000
/*
 * With that maximum, the kernel would drop a connection after 15 retries in 15
 * s, but a guest may wait for its disk for minutes. This is the default timeout
 * (see tcp_retries2 in the kernel's ip-sysctl documentation).
 */
#define USER_TIMEOUT_MS 924600

unsigned client_link_in_flight(const struct connection *link)
{
    return (unsigned)(link->next_seq - 1 - link->replied);
}

static bool send_all(int fd, const void *data, size_t bytes)
{
    /* A window of requests always fits into the socket buffer. */
    return send(fd, data, bytes, MSG_NOSIGNAL) == (ssize_t)bytes;
}

void client_link_broken(struct client *client, struct connection *link,
                        const char *why)
{
    if (link->fd >= 0) {
        close(link->fd);
        link->fd = -1;
        client->counts.resets++;
        client_warn(client, "connection %u broken: %s", link->number, why);
    }
    client->counts.unanswered += client_link_in_flight(link);
    link->replied = link->next_seq - 1;
    link->greeted = false;
    link->in_len = 0;
    link->retry_us = client_now_us() + RETRY_US;
}

void client_link_open(struct client *client, struct connection *link)
{
    struct workload_request hello = { .magic = WORKLOAD_MAGIC,
                                      .op = WORKLOAD_HELLO,
                                      .client = client->id,
                                      .connection = link->number,
                                      .seq = link->next_seq };
    int one = 1;
    int rto_max_ms = RTO_MAX_MS;
    unsigned user_timeout_ms = USER_TIMEOUT_MS;
    unsigned connect_timeout_ms = 3000;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    link->retry_us = client_now_us() + RETRY_US;
    if (fd < 0) {
        return;
    }
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    if (!client->options.default_tcp) {
        setsockopt(fd, IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, &one,
                   sizeof(one));
        setsockopt(fd, IPPROTO_TCP, TCP_RTO_MAX_MS, &rto_max_ms,
                   sizeof(rto_max_ms));
    }
    if (client->options.keepalive) {
        setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof(one));
        setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &one, sizeof(one));
        setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &one, sizeof(one));
    }
    setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &user_timeout_ms,
               sizeof(user_timeout_ms));
    /* SO_SNDTIMEO bounds connect(). Afterwards the socket is nonblocking. */
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO,
               &(struct timeval){ .tv_sec = connect_timeout_ms / 1000 },
               sizeof(struct timeval));
    if (connect(fd, (struct sockaddr *)&client->options.server,
                sizeof(client->options.server)) < 0 ||
        fcntl(fd, F_SETFL, O_NONBLOCK) < 0 ||
        !send_all(fd, &hello, sizeof(hello))) {
        close(fd);
        return;
    }
    link->fd = fd;
    link->base = link->next_seq - 1;
    link->replied = link->base;
    link->due_us = client_now_us();
}

static bool grow_ledger(struct connection *link)
{
    if (link->next_seq < link->capacity) {
        return true;
    }
    uint64_t capacity = link->capacity ? link->capacity * 2 : 4096;
    if (capacity > CLIENT_REQUESTS_MAX) {
        return false;
    }
    uint32_t *ledger = realloc(link->ledger, capacity * sizeof(*ledger));
    if (!ledger) {
        return false;
    }
    memset(ledger + link->capacity, 0,
           (capacity - link->capacity) * sizeof(*ledger));
    link->ledger = ledger;
    link->capacity = capacity;
    return true;
}

/* Generates bytes with the linear congruential generator of Knuth's MMIX. */
static void fill(uint8_t *payload, unsigned bytes, uint64_t seed)
{
    for (unsigned i = 0; i < bytes; i++) {
        seed = seed * 6364136223846793005u + 1442695040888963407u;
        payload[i] = (uint8_t)(seed >> 56);
    }
}

/*
 * Generates the payload of request `seq`, and returns the request's checksum.
 */
static uint32_t make_payload(const struct client *client,
                             const struct connection *link, uint64_t seq,
                             uint8_t *payload)
{
    fill(payload, client->options.payload, seq ^ client->id);
    return workload_request_checksum(client->id, link->number, seq, payload,
                                     client->options.payload);
}

void client_link_send(struct client *client, struct connection *link)
{
    struct {
        struct workload_request request;
        uint8_t payload[WORKLOAD_MAX_PAYLOAD];
    } message;
    uint64_t seq = link->next_seq;

    if (!grow_ledger(link)) {
        client->stopping = true;
        return;
    }
    message.request =
        (struct workload_request){ .magic = WORKLOAD_MAGIC,
                                   .op = WORKLOAD_WRITE,
                                   .payload = (uint16_t)client->options.payload,
                                   .client = client->id,
                                   .connection = link->number,
                                   .seq = seq,
                                   .check = make_payload(client, link, seq,
                                                         message.payload) };
    link->sent_us[seq % SLOTS] = client_now_us();
    link->sent_mono_ns[seq % SLOTS] = client->guest_mono_ns;
    link->sent_real_ns[seq % SLOTS] = client->guest_real_ns;
    link->next_seq++;
    client->counts.requests++;
    if (!send_all(link->fd, &message,
                  sizeof(message.request) + client->options.payload)) {
        client_link_broken(client, link, strerror(errno));
    }
}

static void check_guest(struct client *client,
                        const struct workload_reply *reply)
{
    if (!client->has_boot_id) {
        memcpy(client->boot_id, reply->boot_id, sizeof(client->boot_id));
        client->has_boot_id = true;
    } else if (memcmp(client->boot_id, reply->boot_id,
                      sizeof(client->boot_id)) != 0) {
        memcpy(client->boot_id, reply->boot_id, sizeof(client->boot_id));
        client->counts.reboots++;
        client->guest_mono_ns = 0;
        client->guest_real_ns = 0;
        client_warn(client, "the guest has rebooted");
    }
    if (reply->status & WORKLOAD_CLOCK) {
        client->counts.clock_backwards++;
        client_warn(client, "the guest saw its clock run backwards");
    }
}

/*
 * Checks causality: a reply's timestamps must not precede those that the client
 * had already received when it sent the request.
 */
static void check_clocks(struct client *client,
                         const struct workload_reply *reply, uint64_t mono_ns,
                         uint64_t real_ns)
{
    if (reply->mono_ns < mono_ns || reply->real_ns < real_ns) {
        client->counts.clock_backwards++;
        client_warn(client,
                    "the guest's clock went back: monotonic %ld, "
                    "real time %ld ns",
                    (long)(reply->mono_ns - mono_ns),
                    (long)(reply->real_ns - real_ns));
    }
    if (reply->mono_ns > client->guest_mono_ns) {
        client->guest_mono_ns = reply->mono_ns;
    }
    if (reply->real_ns > client->guest_real_ns) {
        client->guest_real_ns = reply->real_ns;
    }
}

static void check_applied(struct client *client, struct connection *link,
                          const struct workload_reply *reply)
{
    if (reply->status & WORKLOAD_EARLY) {
        client->counts.early++;
    }
    if (reply->status & WORKLOAD_TWICE) {
        client->counts.duplicated++;
    }
    if (reply->status & (WORKLOAD_LOST | WORKLOAD_SKIPPED)) {
        client->counts.lost++;
    }
    if (reply->status & WORKLOAD_IO_ERROR) {
        client->counts.guest_errors++;
    }
    if (reply->applied > reply->seq && !(reply->status & WORKLOAD_TWICE)) {
        client->counts.duplicated += reply->applied - reply->seq;
    } else if (reply->applied < reply->seq &&
               !(reply->status & WORKLOAD_SKIPPED)) {
        client->counts.lost += reply->seq - reply->applied;
    }
    if (reply->status || reply->applied != reply->seq) {
        client_warn(client,
                    "connection %u seq %lu: status %#x, %lu "
                    "applied",
                    link->number, reply->seq, reply->status, reply->applied);
    }
}

static void handle_write_reply(struct client *client, struct connection *link,
                               const struct workload_reply *reply)
{
    uint64_t now = client_now_us();
    uint8_t payload[WORKLOAD_MAX_PAYLOAD];

    if (reply->seq <= link->replied || reply->seq >= link->next_seq) {
        client->counts.duplicated++;
        client_warn(client, "connection %u: second reply to seq %lu",
                    link->number, reply->seq);
        return;
    }
    if (reply->seq != link->replied + 1) {
        client->counts.lost += reply->seq - link->replied - 1;
        client_warn(client, "connection %u: no reply to seq %lu", link->number,
                    link->replied + 1);
    }
    link->replied = reply->seq;
    check_clocks(client, reply, link->sent_mono_ns[reply->seq % SLOTS],
                 link->sent_real_ns[reply->seq % SLOTS]);
    check_applied(client, link, reply);
    if (reply->status & (WORKLOAD_REFUSED | WORKLOAD_IO_ERROR)) {
        client->counts.protocol_errors +=
            (reply->status & WORKLOAD_REFUSED) != 0;
        return;
    }
    link->ledger[reply->seq] = make_payload(client, link, reply->seq, payload);
    client->counts.acknowledged++;
    client_add_sample(client, now - link->sent_us[reply->seq % SLOTS]);
    if (client->last_reply_us) {
        client_add_gap(client, client->last_reply_us,
                       now - client->last_reply_us);
    }
    client->last_reply_us = now;
    if (client->ledger_file) {
        fprintf(client->ledger_file, "%u %lu %u %lu\n", link->number,
                reply->seq, link->ledger[reply->seq], now);
    }
    if (client->log_file) {
        fprintf(client->log_file, "%lu %lu %u %lu\n", now, reply->seq,
                link->number, reply->mono_ns / 1000);
    }
}

static void handle_reply(struct client *client, struct connection *link,
                         const struct workload_reply *reply)
{
    check_guest(client, reply);
    switch (reply->op) {
    case WORKLOAD_HELLO:
        link->greeted = !(reply->status & WORKLOAD_REFUSED);
        if (!link->greeted) {
            client->counts.protocol_errors++;
        }
        break;
    case WORKLOAD_WRITE:
        handle_write_reply(client, link, reply);
        break;
    case WORKLOAD_HEARTBEAT:
        break;
    default:
        client->counts.protocol_errors++;
        client_warn(client, "connection %u: unexpected reply type %u",
                    link->number, reply->op);
    }
}

void client_link_receive(struct client *client, struct connection *link)
{
    for (;;) {
        ssize_t got = recv(link->fd, link->in + link->in_len,
                           sizeof(link->in) - link->in_len, 0);
        if (got < 0 && (errno == EAGAIN || errno == EINTR)) {
            return;
        }
        if (got <= 0) {
            client_link_broken(client, link,
                               got ? strerror(errno) : "closed by the guest");
            return;
        }
        link->in_len += (size_t)got;
        size_t at = 0;
        while (link->in_len - at >= sizeof(struct workload_reply)) {
            struct workload_reply reply;
            memcpy(&reply, link->in + at, sizeof(reply));
            if (reply.magic != WORKLOAD_MAGIC || reply.payload) {
                client->counts.protocol_errors++;
                client_link_broken(client, link, "malformed reply");
                return;
            }
            handle_reply(client, link, &reply);
            at += sizeof(reply);
        }
        link->in_len -= at;
        memmove(link->in, link->in + at, link->in_len);
    }
}
