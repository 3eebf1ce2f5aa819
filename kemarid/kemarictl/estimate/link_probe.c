/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Times messages to a peer, which listens as a standby would, accepts only a
 * key that is made for this probe, and acknowledges each message with one byte.
 *
 * Filling the link would delay the checkpoints of protected VMs. So the largest
 * message occupies it for a few milliseconds, like a checkpoint, and each is
 * followed by a longer pause.
 */
#include "kemarictl/estimate/link_probe.h"

#include <errno.h>
#include <stdlib.h>

#include "common/clock.h"
#include "common/ipc.h"
#include "kemarictl/util/tls_channel.h"
#include "kemarictl/vm/remote.h"
#include "kemarictl/vm/task.h"

#define MEET_MS 4000 /* for both ends to connect */

#define PINGS 15
#define PING_BYTES 64
#define PING_PAUSE_US 1000 /* As between checkpoints, the peer goes to sleep. */
#define BURST_MIN_BYTES (16 << 10)
#define BURST_MAX_BYTES (4 << 20)
#define BURST_US 2000  /* The bursts stop growing when they take this long. */
#define BURST_TRIES 4  /* The first ones also open TCP's window. */
#define PAUSE_FACTOR 4 /* A pause is so many times as long as its burst. */
#define PAUSE_MAX_US 100000 /* After a longer one, TCP would start slowly. */
#define BURSTS_MAX_US 3000000

enum { RECEIVE = false, SEND = true };

/*
 * The task "link" runs twice. Without a key, the peer only replies where it
 * will listen. With one, it runs on both nodes at once: `peer` listens, and
 * `node` connects and measures.
 */
#define LINK_REQUEST(X, OPTIONAL) \
    X(node, TEXT)                 \
    X(peer, TEXT)                 \
    X(addresses, TEXT)            \
    X(port, INT)                  \
    OPTIONAL(key, TEXT)
#define LINK_REPLY(X, OPTIONAL) \
    X(addresses, TEXT)          \
    X(port, INT)                \
    X(round_trip_us, INT)       \
    X(bytes_per_s, INT)
KMR_CTL_TASK(link, LINK_REQUEST, LINK_REPLY, .name = "link",
             .form = KMR_CTL_REPLY_IN_OUT);

/* A message begins with its size, and the size 0 ends the probe. */
static kmr_err acknowledge_all(struct kmr_ctl_tls_channel *channel,
                               char *buffer)
{
    for (;;) {
        uint32_t size = 0;

        TRY(kmr_ctl_tls_channel_pass(channel, RECEIVE, (char *)&size,
                                     sizeof(size)));
        size = GUINT32_FROM_BE(size);
        if (size < sizeof(size) || size > BURST_MAX_BYTES) {
            return 0;
        }
        TRY(kmr_ctl_tls_channel_pass(channel, RECEIVE, buffer,
                                     size - sizeof(size)));
        TRY(kmr_ctl_tls_channel_pass(channel, SEND, buffer, 1));
    }
}

/* Gets the time until a message of `size` is acknowledged. */
static kmr_err exchange(struct kmr_ctl_tls_channel *channel, char *buffer,
                        uint32_t size, uint64_t *ret_us)
{
    uint32_t header = GUINT32_TO_BE(size);
    uint64_t began_us = kmr_now_us();

    memcpy(buffer, &header, sizeof(header));
    TRY(kmr_ctl_tls_channel_pass(channel, SEND, buffer, size));
    TRY(kmr_ctl_tls_channel_pass(channel, RECEIVE, buffer, 1));
    *ret_us = MAX(kmr_now_us() - began_us, 1);
    return 0;
}

static int compare(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

    return (a > b) - (a < b);
}

/*
 * Sends ever larger bursts, and gets the best rate. `trip_us` is the shortest
 * round trip. A burst's time beyond that, `busy_us`, is what it needs on the
 * link. The shortest try of each size counts.
 */
static kmr_err measure_rate(struct kmr_ctl_tls_channel *channel, char *buffer,
                            uint64_t trip_us, long long *ret_bytes_per_s)
{
    uint64_t end_us = kmr_now_us() + BURSTS_MAX_US, busy_us = 0;
    double rate = 0;

    for (uint32_t size = BURST_MIN_BYTES;
         size <= BURST_MAX_BYTES && busy_us < BURST_US && kmr_now_us() < end_us;
         size *= 2) {
        busy_us = UINT64_MAX;
        /* A size that is far too small to be measured is not tried again. */
        for (int i = 0; i < BURST_TRIES && busy_us >= BURST_US / 4; i++) {
            uint64_t us;

            TRY(exchange(channel, buffer, size, &us));
            busy_us = MIN(busy_us, us - MIN(us, trip_us));
            /* Jitter would make the rate of a short burst seem higher. */
            rate = MAX(rate, size * 1e6 / (double)MAX(busy_us, BURST_US / 2));
            g_usleep(MIN((us - MIN(us, trip_us)) * PAUSE_FACTOR, PAUSE_MAX_US));
        }
    }
    *ret_bytes_per_s = (long long)rate;
    return 0;
}

static kmr_err measure(struct kmr_ctl_tls_channel *channel, char *buffer,
                       struct link_reply *reply)
{
    uint64_t trips_us[PINGS];

    for (int i = 0; i < PINGS; i++) {
        g_usleep(PING_PAUSE_US);
        TRY(exchange(channel, buffer, PING_BYTES, &trips_us[i]));
    }
    qsort(trips_us, PINGS, sizeof(*trips_us), compare);
    TRY(measure_rate(channel, buffer, trips_us[0], &reply->bytes_per_s));
    reply->round_trip_us = (long long)trips_us[PINGS / 2];
    /* The size 0 tells the peer that the probe is over. */
    return kmr_ctl_tls_channel_pass(channel, SEND, (char *)&(uint32_t){ 0 },
                                    sizeof(uint32_t));
}

static kmr_err link_run(const struct link_request *request,
                        struct link_reply *reply)
{
    if (!g_getenv(KMR_IPC_ENCRYPTED_ENV)) {
        return kmr_ctl_fail(-EPERM,
                            "the cluster has no key to secure the measurement");
    }
    if (!request->has_key) {
        struct kmr_ctl_endpoint endpoint = kmr_ctl_remote_endpoint();

        reply->addresses = endpoint.addresses;
        reply->port = endpoint.port;
        return 0;
    }

    bool listens = strcmp(request->peer, kmr_ctl_task_node()) == 0;
    g_autofree char *buffer = g_malloc0(BURST_MAX_BYTES);
    g_autoptr(kmr_ctl_tls_channel) channel = NULL;

    TRY(kmr_ctl_tls_channel_open(listens, request->addresses,
                                 (unsigned)request->port, request->key, MEET_MS,
                                 &channel));
    return listens ? acknowledge_all(channel, buffer)
                   : measure(channel, buffer, reply);
}

kmr_err kmr_ctl_link_probe(const char *node, const struct kmr_info_member *peer,
                           struct kmr_ctl_link_probe *ret_probe)
{
    struct link_request request = { .node = node, .peer = peer->name };
    const char *ends[] = { node, peer->name, NULL };
    struct link_answer **answers = NULL;
    struct link_reply offer;

    if (!peer->responsive) {
        return kmr_ctl_fail(-EHOSTDOWN, "its kemarid is offline");
    }
    TRY(KMR_CTL_CALL(link, peer->name, &request, &offer));
    request.addresses = offer.addresses;
    request.port = offer.port;
    KMR_INFO_SET(&request, key,
                 kmr_ctl_keep(kmr_ctl_tls_channel_key(), g_free));
    TRY(KMR_CTL_CALL_ALL(link, ends, &request, &answers));
    *ret_probe = (struct kmr_ctl_link_probe){
        .round_trip_s = (double)answers[0]->reply.round_trip_us / 1e6,
        .bytes_per_s = (double)answers[0]->reply.bytes_per_s,
    };
    return 0;
}
