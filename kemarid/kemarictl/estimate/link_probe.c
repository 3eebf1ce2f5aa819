/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The peer listens as a standby would, and accepts only a key that is made for
 * this probe. It acknowledges each message with one byte.
 *
 * Filling the link would delay the checkpoints of protected VMs. So the largest
 * message occupies it for a few milliseconds, like a checkpoint, and each is
 * followed by a longer pause.
 */
#include "kemarictl/estimate/link_probe.h"

#include <errno.h>
#include <stdlib.h>

#include <glib.h>

#include "common/clock.h"
#include "common/ipc.h"
#include "hypervisor/stream_address.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/tls_channel.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"

#define FIRST_PROTOCOL 20 /* An older kemarid does not answer the task. */
#define MEET_MS 4000

#define PINGS 15
#define PING_BYTES 64
#define PING_PAUSE_US 1000 /* As between checkpoints, the peer goes to sleep. */
#define BURST_MIN_BYTES (16 << 10)
#define BURST_MAX_BYTES (4 << 20)
#define BURST_US 2000 /* The bursts stop growing when they take this long. */
#define BURST_TRIES 4 /* The first ones also open TCP's window. */
#define PAUSE_FACTOR 4
#define PAUSE_MAX_US 100000 /* After a longer one, TCP would start slowly. */
#define BURSTS_MAX_US 3000000

/* A message begins with its size, and the size 0 ends the probe. */
static kmr_err acknowledge_all(struct kmr_ctl_tls_channel *channel,
                               char *buffer)
{
    for (;;) {
        uint32_t size = 0;
        int err = kmr_ctl_tls_channel_pass(channel, false, (char *)&size,
                                           sizeof(size));

        size = GUINT32_FROM_BE(size);
        if (err || size < sizeof(size) || size > BURST_MAX_BYTES) {
            return err;
        }
        TRY(kmr_ctl_tls_channel_pass(channel, false, buffer,
                                     size - sizeof(size)));
        TRY(kmr_ctl_tls_channel_pass(channel, true, buffer, 1));
    }
}

/* Gets the time until a message of `size` is acknowledged. */
static kmr_err exchange(struct kmr_ctl_tls_channel *channel, char *buffer,
                        uint32_t size, uint64_t *ret_us)
{
    uint32_t header = GUINT32_TO_BE(size);
    uint64_t began_us = kmr_now_us();

    memcpy(buffer, &header, sizeof(header));
    TRY(kmr_ctl_tls_channel_pass(channel, true, buffer, size));
    TRY(kmr_ctl_tls_channel_pass(channel, false, buffer, 1));
    *ret_us = MAX(kmr_now_us() - began_us, 1);
    return 0;
}

static int compare(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

    return (a > b) - (a < b);
}

/* `trip_us` is the shortest round trip. */
static kmr_err measure_rate(struct kmr_ctl_tls_channel *channel, char *buffer,
                            uint64_t trip_us, double *ret_bytes_per_s)
{
    uint64_t end_us = kmr_now_us() + BURSTS_MAX_US, busy_us = 0;
    double rate = 0;

    for (uint32_t size = BURST_MIN_BYTES;
         size <= BURST_MAX_BYTES && busy_us < BURST_US && kmr_now_us() < end_us;
         size *= 2) {
        busy_us = UINT64_MAX;
        for (int i = 0; i < BURST_TRIES && busy_us >= BURST_US / 4; i++) {
            uint64_t us;

            TRY(exchange(channel, buffer, size, &us));
            busy_us = MIN(busy_us, us - MIN(us, trip_us));
            /* Jitter would make the rate of a short burst seem higher. */
            rate = MAX(rate, size * 1e6 / (double)MAX(busy_us, BURST_US / 2));
            g_usleep(MIN((us - MIN(us, trip_us)) * PAUSE_FACTOR, PAUSE_MAX_US));
        }
    }
    *ret_bytes_per_s = rate;
    return 0;
}

static kmr_err measure(struct kmr_ctl_tls_channel *channel, char *buffer,
                       json_t *result)
{
    uint64_t trips_us[PINGS];
    double bytes_per_s = 0;
    int err = 0;

    for (int i = 0; !err && i < PINGS; i++) {
        g_usleep(PING_PAUSE_US);
        err = exchange(channel, buffer, PING_BYTES, &trips_us[i]);
    }
    if (err) {
        return err;
    }
    qsort(trips_us, PINGS, sizeof(*trips_us), compare);
    TRY(measure_rate(channel, buffer, trips_us[0], &bytes_per_s));
    json_object_update_new(result,
                           json_pack("{s:I, s:I}", "round_trip_us",
                                     (json_int_t)trips_us[PINGS / 2],
                                     "bytes_per_s", (json_int_t)bytes_per_s));
    return kmr_ctl_tls_channel_pass(channel, true, (char *)&(uint32_t){ 0 },
                                    sizeof(uint32_t));
}

static kmr_err meet(bool listens, const json_t *request, json_t *result)
{
    g_autofree char *buffer = g_malloc0(BURST_MAX_BYTES);
    struct kmr_ctl_tls_channel *channel = NULL;
    int err =
        kmr_ctl_tls_channel_open(listens,
                                 kmr_ctl_json_str(request, "addresses"),
                                 (unsigned)kmr_ctl_json_int(request, "port"),
                                 kmr_ctl_json_str(request, "key"), MEET_MS,
                                 &channel);

    if (!err) {
        err = listens ? acknowledge_all(channel, buffer)
                      : measure(channel, buffer, result);
    }
    kmr_ctl_tls_channel_free(channel);
    return err;
}

static void offer(json_t *result)
{
    json_auto_t *health =
        kmr_ctl_client_query("health", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *addresses = kmr_ctl_json_str(health, "replication_address");
    const struct kmr_config *config = kmr_ctl_settings();
    unsigned port = kmr_stream_address_last_free(addresses, config->port_first,
                                                 config->port_last);

    json_object_update_new(result, json_pack("{s:s, s:i}", "addresses",
                                             addresses, "port", (int)port));
}

json_t *kmr_ctl_link_probe_node(const char *node, const json_t *request)
{
    bool listens = kmr_ctl_json_is(request, "peer", node);
    json_auto_t *result = json_object();
    g_autofree char *error = NULL, *out = NULL;

    if (!g_getenv(KMR_IPC_ENCRYPTED_ENV)) {
        error = g_strdup("the cluster has no key to secure the measurement");
    } else if (!json_object_get(request, "key")) {
        offer(result);
    } else if (listens || kmr_ctl_json_is(request, "node", node)) {
        CATCH(&error, meet(listens, request, result));
    }
    out = json_dumps(result, JSON_COMPACT);
    return json_pack("{s:s, s:s*}", "out", out, "error", error);
}

/* Adds the result of `node` to `request`. */
static kmr_err run_on(const char *node, json_t *request)
{
    g_autofree char *out = NULL;
    int err = kmr_ctl_nodes_run_on(node, "link", request, &out);

    if (!err) {
        json_object_update_new(request, json_loads(out, 0, NULL));
    }
    return err;
}

kmr_err kmr_ctl_link_probe(const char *node, const struct kmr_info_member *peer,
                           struct kmr_ctl_link_probe *ret_probe)
{
    json_auto_t *request = json_pack("{s:s}", "peer", peer->name);
    g_autofree char *key = kmr_ctl_tls_channel_key();

    if (!peer->responsive || peer->protocol < FIRST_PROTOCOL) {
        return kmr_ctl_fail(-EHOSTDOWN, "its kemarid is %s",
                            peer->responsive ? "too old" : "offline");
    }
    TRY(run_on(peer->name, request));
    json_object_set_new(request, "key", json_string(key));
    TRY(run_on(node, request));
    *ret_probe = (struct kmr_ctl_link_probe){
        .round_trip_s =
            (double)kmr_ctl_json_int(request, "round_trip_us") / 1e6,
        .bytes_per_s = (double)kmr_ctl_json_int(request, "bytes_per_s"),
    };
    return 0;
}
