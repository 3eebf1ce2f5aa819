/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "loop_help.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/heartbeat.h"
#include "cluster/udp_channel.h"

/* Tests the UDP channel and its failure detector on loopback. The channel is
 * node 1, and the test sends the heartbeats of nodes 2 and 3. */

#define WAIT_MS 10000
#define INTERVAL_MS 10
#define TIMEOUT_MS 200

struct observed {
    unsigned messages;
    enum kmr_reachability reach[4]; /* by node ID */
    unsigned changes;               /* number of reachability callbacks */
    uint32_t nodeid;
    char text[32];
};

static void on_message(uint32_t nodeid, const uint8_t *buf, size_t len,
                       void *user)
{
    struct observed *seen = user;

    seen->messages++;
    seen->nodeid = nodeid;
    snprintf(seen->text, sizeof(seen->text), "%.*s", (int)len,
             (const char *)buf);
}

static void on_reachability(uint32_t nodeid, enum kmr_reachability reach,
                            void *user)
{
    struct observed *seen = user;

    seen->reach[nodeid] = reach;
    seen->changes++;
}

static const struct kmr_udp_channel_ops ops = { on_message, on_reachability };

/* The kernel would choose none of these as a source address. */
static unsigned loopback(uint32_t nodeid, char (*ret)[64], unsigned max,
                         void *user)
{
    (void)user;
    assert_true(max > 0);
    snprintf(ret[0], sizeof(ret[0]), "127.0.1.%u", nodeid);
    return 1;
}

static void make_keys(struct kmr_hmac_keys *keys, const char *key)
{
    char path[] = "/tmp/kemari-udp-XXXXXX";
    int fd = mkstemp(path);

    assert_true(fd >= 0);
    assert_int_equal(write(fd, key, strlen(key)), strlen(key));
    close(fd);
    assert_int_equal(kmr_hmac_load_keys(keys, path), 0);
    unlink(path);
}

static uint32_t network = 0x7f000100; /* Heartbeats are sent from here. */

/* Sends a heartbeat in the wire format that udp_channel.c describes. */
static void send_heartbeat(unsigned port, const struct kmr_hmac_keys *keys,
                           uint8_t node, uint8_t count)
{
    struct sockaddr_in to = { .sin_family = AF_INET,
                              .sin_port = htons((uint16_t)port),
                              .sin_addr = { htonl(INADDR_LOOPBACK) } };
    uint8_t buf[4 + 20 + KMR_HMAC_BYTES] = {
        0, 0, 0, node, 'K', 'M', 'R', 'B'
    };
    struct sockaddr_in from = { .sin_family = AF_INET,
                                .sin_addr = { htonl(network + node) } };
    int fd = socket(AF_INET, SOCK_DGRAM, 0);

    assert_int_equal(bind(fd, (const struct sockaddr *)&from, sizeof(from)), 0);
    buf[15] = 1; /* the boot ID */
    buf[23] = count;
    kmr_hmac_sign(keys, node, 0, buf + 4, 20, buf + 24);
    assert_int_equal(sendto(fd, buf, sizeof(buf), 0,
                            (const struct sockaddr *)&to, sizeof(to)),
                     sizeof(buf));
    close(fd);
}

/* Starts the channel on a free port, and returns that port. */
static unsigned start(struct observed *seen,
                      struct kmr_udp_channel **ret_channel)
{
    for (unsigned port = 40000; port < 40100; port++) {
        if (kmr_udp_channel_open(port, 9, INTERVAL_MS, TIMEOUT_MS, &ops, seen,
                                 ret_channel) == 0) {
            assert_int_equal(kmr_udp_channel_start(*ret_channel), 0);
            return port;
        }
    }
    fail_msg("no port is free");
    return 0;
}

static bool has_message(void *arg)
{
    return ((struct observed *)arg)->messages > 0;
}

static bool has_changed(void *arg)
{
    return ((struct observed *)arg)->changes > 0;
}

static void test_own_messages_come_back(void **state)
{
    const uint32_t nodes[] = { 1, 2 };
    struct observed seen = { 0 };
    struct kmr_udp_channel *channel;
    struct kmr_hmac_keys keys;

    (void)state;
    make_keys(&keys, "a key");
    start(&seen, &channel);
    kmr_udp_channel_set_members(channel, &keys, 1, nodes, 2, loopback, NULL);
    run_for(50); /* The thread copies the members at its next heartbeat. */
    kmr_udp_channel_send(channel, (const uint8_t *)"a vote", 6);
    assert_true(run_until(has_message, &seen, WAIT_MS));
    assert_int_equal(seen.nodeid, 1);
    assert_string_equal(seen.text, "a vote");
    kmr_udp_channel_close(channel);
}

/* Sends heartbeats of node 3, and of node 2 if `both`, for `ms` or until a
 * node's reachability changes. */
static void send_heartbeats(struct observed *seen, unsigned port,
                            const struct kmr_hmac_keys *keys, bool both,
                            unsigned ms)
{
    static uint8_t count = 10;
    uint64_t end_ms = kmr_now_ms() + ms;

    seen->changes = 0;
    while (seen->changes == 0 && kmr_now_ms() < end_ms) {
        count++;
        send_heartbeat(port, keys, 3, count);
        if (both) {
            send_heartbeat(port, keys, 2, count);
        }
        run_until(has_changed, seen, 5);
    }
}

static void test_silent_node_is_lost(void **state)
{
    const uint32_t nodes[] = { 1, 2, 3 };
    struct observed seen = { 0 };
    struct kmr_udp_channel *channel;
    struct kmr_hmac_keys keys, other;
    unsigned port;

    (void)state;
    make_keys(&keys, "a key");
    make_keys(&other, "another key");
    port = start(&seen, &channel);
    kmr_udp_channel_set_members(channel, &keys, 1, nodes, 3, loopback, NULL);
    network += 0x100; /* A host that is not a member has the right key. */
    send_heartbeat(port, &keys, 3, 1);
    network -= 0x100;
    send_heartbeats(&seen, port, &other, true, 2 * TIMEOUT_MS);
    assert_int_equal(seen.changes, 0); /* Neither sender was accepted. */

    send_heartbeats(&seen, port, &keys, false, WAIT_MS);
    assert_int_equal(seen.reach[3], KMR_REACH_DIRECT);
    send_heartbeats(&seen, port, &keys, false, 2 * TIMEOUT_MS);
    /* Node 2 has never sent a heartbeat. */
    assert_int_equal(seen.reach[2], KMR_REACH_UNKNOWN);

    while (seen.reach[2] != KMR_REACH_DIRECT) {
        send_heartbeats(&seen, port, &keys, true, WAIT_MS);
    }
    seen.changes = 0;
    /* If all nodes are silent, this node may be the isolated one. */
    run_for(3 * TIMEOUT_MS);
    assert_int_equal(seen.changes, 0);
    while (seen.reach[2] == KMR_REACH_DIRECT) {
        send_heartbeats(&seen, port, &keys, false, WAIT_MS);
    }
    assert_int_equal(seen.reach[2], KMR_REACH_LOST);
    send_heartbeat(port, &keys, 2, 5); /* This replays an old heartbeat. */
    send_heartbeats(&seen, port, &keys, false, TIMEOUT_MS);
    assert_int_equal(seen.reach[2], KMR_REACH_LOST);
    send_heartbeats(&seen, port, &keys, true, WAIT_MS);
    assert_int_equal(seen.reach[2], KMR_REACH_DIRECT);
    kmr_udp_channel_close(channel);
}

static unsigned two_links(uint32_t nodeid, char (*ret)[64], unsigned max,
                          void *user)
{
    assert_int_equal(max, 2);
    snprintf(ret[1], sizeof(ret[1]), "127.0.2.%u", nodeid);
    return loopback(nodeid, ret, max, user) + 1;
}

static void test_silence_is_counted_for_each_link(void **state)
{
    const uint32_t nodes[] = { 1, 2, 3 };
    struct kmr_udp_channel_link received[2], silent[2];
    uint64_t end_ms = kmr_now_ms() + WAIT_MS;
    struct observed seen = { 0 };
    struct kmr_udp_channel *channel;
    struct kmr_hmac_keys keys;
    unsigned port;

    (void)state;
    make_keys(&keys, "a key");
    port = start(&seen, &channel);
    do {
        assert_true(kmr_now_ms() < end_ms);
        /* kemarid repeats this, which must not restart the count. */
        kmr_udp_channel_set_members(channel, &keys, 1, nodes, 3, two_links,
                                    NULL);
        send_heartbeats(&seen, port, &keys, false, 2 * INTERVAL_MS);
        assert_int_equal(kmr_udp_channel_links(channel, 3, received), 2);
        assert_int_equal(kmr_udp_channel_links(channel, 2, silent), 2);
    } while (received[1].silent_ms < received[0].silent_ms + TIMEOUT_MS);
    assert_string_equal(received[1].address, "127.0.2.3");
    assert_true(silent[0].silent_ms >= TIMEOUT_MS);
    kmr_udp_channel_close(channel);
}

/* Returns when a node is declared lost. Its last direct heartbeat has time 0,
 * and a third node relays its heartbeats until `death_ms`. */
static unsigned lost_at_ms(unsigned death_ms)
{
    struct kmr_detector detector = { .state = KMR_REACH_UNKNOWN };

    kmr_heartbeat_received(&detector, (struct kmr_heartbeat){ 1, 0 });
    for (unsigned ms = 0;; ms += INTERVAL_MS) {
        struct kmr_heartbeat last = { 1, ms < death_ms ? ms : death_ms };

        if (kmr_heartbeat_tick(&detector, INTERVAL_MS, TIMEOUT_MS)) {
            kmr_heartbeat_relayed(&detector, last, TIMEOUT_MS);
        }
        if (detector.state == KMR_REACH_LOST) {
            return ms;
        }
        assert_int_equal(detector.state, ms > TIMEOUT_MS ? KMR_REACH_INDIRECT
                                                         : KMR_REACH_DIRECT);
    }
}

static void test_relays_do_not_hide_a_death(void **state)
{
    (void)state;
    assert_int_equal(lost_at_ms(0), TIMEOUT_MS + INTERVAL_MS);
    assert_int_equal(lost_at_ms(INTERVAL_MS), TIMEOUT_MS + INTERVAL_MS);
    assert_int_equal(lost_at_ms(1000), 1000 + TIMEOUT_MS + INTERVAL_MS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_own_messages_come_back),
        cmocka_unit_test(test_relays_do_not_hide_a_death),
        cmocka_unit_test(test_silent_node_is_lost),
        cmocka_unit_test(test_silence_is_counted_for_each_link),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
