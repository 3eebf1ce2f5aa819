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

/* This node is 1; nodes 2 and 3 are a socket of the test. */

#define LIMIT_MS 10000 /* safety */
#define BEAT_MS 10
#define SILENT_MS 200

struct heard {
    unsigned messages;
    enum kmr_reachability beats[4]; /* by node */
    unsigned said;                  /* of them */
    uint32_t nodeid;
    char text[32];
};

static void on_message(uint32_t nodeid, const uint8_t *buf, size_t len,
                       void *user)
{
    struct heard *it = user;

    it->messages++;
    it->nodeid = nodeid;
    snprintf(it->text, sizeof(it->text), "%.*s", (int)len, (const char *)buf);
}

static void on_beats(uint32_t nodeid, enum kmr_reachability beats, void *user)
{
    struct heard *it = user;

    it->beats[nodeid] = beats;
    it->said++;
}

static const struct kmr_udp_channel_ops ops = { on_message, on_beats };

/* The kernel would choose none of these as a source address. */
static unsigned loopback(uint32_t nodeid, char (*ret)[64], unsigned most)
{
    assert_true(most > 0);
    snprintf(ret[0], sizeof(ret[0]), "127.0.1.%u", nodeid);
    return 1;
}

static void get_seal(struct kmr_hmac_keys *seal, const char *key)
{
    char path[] = "/tmp/kemari-direct-XXXXXX";
    int fd = mkstemp(path);

    assert_true(fd >= 0);
    assert_int_equal(write(fd, key, strlen(key)), strlen(key));
    close(fd);
    assert_int_equal(kmr_hmac_load_keys(seal, path), 0);
    unlink(path);
}

static uint32_t network = 0x7f000100; /* Heartbeats are sent from here. */

/* A beat, as direct.c says it looks. */
static void beat(unsigned port, const struct kmr_hmac_keys *seal, uint8_t node,
                 uint8_t count)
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
    buf[15] = 1; /* its boot */
    buf[23] = count;
    kmr_hmac_sign(seal, node, 0, buf + 4, 20, buf + 24);
    assert_int_equal(sendto(fd, buf, sizeof(buf), 0,
                            (const struct sockaddr *)&to, sizeof(to)),
                     sizeof(buf));
    close(fd);
}

/* A free port */
static unsigned start(struct heard *it, struct kmr_udp_channel **ret_direct)
{
    for (unsigned port = 40000; port < 40100; port++) {
        if (kmr_udp_channel_start(port, 9, BEAT_MS, SILENT_MS, &ops, it,
                                  ret_direct) == 0) {
            return port;
        }
    }
    fail_msg("no port is free");
    return 0;
}

static bool has_message(void *arg)
{
    return ((struct heard *)arg)->messages > 0;
}

static bool has_news(void *arg)
{
    return ((struct heard *)arg)->said > 0;
}

static void test_own_messages_come_back(void **state)
{
    const uint32_t nodes[] = { 1, 2 };
    struct heard it = { 0 };
    struct kmr_udp_channel *direct;
    struct kmr_hmac_keys seal;

    (void)state;
    get_seal(&seal, "a key");
    start(&it, &direct);
    kmr_udp_channel_set_members(direct, &seal, 1, nodes, 2, loopback);
    run_for(50); /* its thread has a look at the members now and then */
    kmr_udp_channel_send(direct, (const uint8_t *)"a vote", 6);
    assert_true(run_until(has_message, &it, LIMIT_MS));
    assert_int_equal(it.nodeid, 1);
    assert_string_equal(it.text, "a vote");
    kmr_udp_channel_stop(direct);
}

/* Beats of node 3, and of node 2 if `both`, for so long or until there is news.
 */
static void live(struct heard *it, unsigned port,
                 const struct kmr_hmac_keys *seal, bool both, unsigned ms)
{
    static uint8_t count = 10;
    uint64_t end_ms = help_now_ms() + ms;

    it->said = 0;
    while (it->said == 0 && help_now_ms() < end_ms) {
        count++;
        beat(port, seal, 3, count);
        if (both) {
            beat(port, seal, 2, count);
        }
        run_until(has_news, it, 5);
    }
}

static void test_who_is_silent_is_missed(void **state)
{
    const uint32_t nodes[] = { 1, 2, 3 };
    struct heard it = { 0 };
    struct kmr_udp_channel *direct;
    struct kmr_hmac_keys seal, other;
    unsigned port;

    (void)state;
    get_seal(&seal, "a key");
    get_seal(&other, "another key");
    port = start(&it, &direct);
    kmr_udp_channel_set_members(direct, &seal, 1, nodes, 3, loopback);
    network += 0x100; /* A host that is no member has the right key. */
    beat(port, &seal, 3, 1);
    network -= 0x100;
    live(&it, port, &other, true, 2 * SILENT_MS);
    assert_int_equal(it.said, 0); /* whoever that was */

    live(&it, port, &seal, false, LIMIT_MS);
    assert_int_equal(it.beats[3], KMR_REACH_DIRECT);
    live(&it, port, &seal, false, 2 * SILENT_MS);
    assert_int_equal(it.beats[2], KMR_REACH_UNKNOWN); /* it was never there */

    while (it.beats[2] != KMR_REACH_DIRECT) {
        live(&it, port, &seal, true, LIMIT_MS);
    }
    it.said = 0;
    run_for(3 * SILENT_MS); /* nobody is heard: it may be this node */
    assert_int_equal(it.said, 0);
    while (it.beats[2] == KMR_REACH_DIRECT) {
        live(&it, port, &seal, false, LIMIT_MS);
    }
    assert_int_equal(it.beats[2], KMR_REACH_LOST);
    beat(port, &seal, 2, 5); /* an old one: somebody sends it again */
    live(&it, port, &seal, false, SILENT_MS);
    assert_int_equal(it.beats[2], KMR_REACH_LOST);
    live(&it, port, &seal, true, LIMIT_MS);
    assert_int_equal(it.beats[2], KMR_REACH_DIRECT);
    kmr_udp_channel_stop(direct);
}

/* Our last heartbeat is of time 0. A third node gets them until `death_ms`. */
static unsigned missed_at_ms(unsigned death_ms)
{
    struct kmr_detector detector = { .state = KMR_REACH_UNKNOWN };

    kmr_heartbeat_received(&detector, (struct kmr_heartbeat){ 1, 0 });
    for (unsigned ms = 0;; ms += BEAT_MS) {
        struct kmr_heartbeat last = { 1, ms < death_ms ? ms : death_ms };

        if (kmr_heartbeat_tick(&detector, BEAT_MS, SILENT_MS)) {
            kmr_heartbeat_relayed(&detector, last, SILENT_MS);
        }
        if (detector.state == KMR_REACH_LOST) {
            return ms;
        }
        assert_int_equal(detector.state, ms > SILENT_MS ? KMR_REACH_INDIRECT
                                                        : KMR_REACH_DIRECT);
    }
}

static void test_relays_do_not_hide_a_death(void **state)
{
    (void)state;
    assert_int_equal(missed_at_ms(0), SILENT_MS + BEAT_MS);
    assert_int_equal(missed_at_ms(BEAT_MS), SILENT_MS + BEAT_MS);
    assert_int_equal(missed_at_ms(1000), 1000 + SILENT_MS + BEAT_MS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_own_messages_come_back),
        cmocka_unit_test(test_relays_do_not_hide_a_death),
        cmocka_unit_test(test_who_is_silent_is_missed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
