/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests CPG, quorum and message authentication against a real one-node
 * corosync. test_cpg.sh runs this program, and sets COROSYNC_START and
 * COROSYNC_STOP.
 */
#include "loop_help.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <corosync/cpg.h>

#include "common/clock.h"
#include "cluster/cpg.h"
#include "cluster/quorum.h"
#include "cluster/hmac.h"
#include "cluster/cmap.h"

#define BIG (400u * 1024)

static const char group[] = "kemari-test";

static struct kmr_cpg *cpg;

static unsigned member_count, losses, received, wrong;
static uint32_t nodeid;
static size_t last_len;
static bool quorate;

static void on_message(uint32_t from, const uint8_t *buf, size_t len,
                       void *user)
{
    unsigned n;

    (void)user;
    assert_int_equal(from, nodeid);
    last_len = len;
    if (len == sizeof(n)) {
        memcpy(&n, buf, sizeof(n));
        wrong += n != received;
    } else {
        for (size_t i = 0; i < len; i++) {
            wrong += buf[i] != (uint8_t)(i * 7);
        }
    }
    received++;
}

static void on_members(const uint32_t *nodeids, unsigned count, void *user)
{
    (void)nodeids;
    (void)user;
    member_count = count;
}

static uint32_t up;
static unsigned listed;
static unsigned rejected;
static pid_t forger;

static void on_unauthenticated(uint32_t from, uint32_t pid, void *user)
{
    (void)user;
    assert_int_equal(from, nodeid);
    assert_int_equal(pid, forger);
    rejected++;
}

/* The only member with the key is this process, which needs no challenge. */
static void on_unverified(uint32_t from, const uint8_t *buf, size_t len,
                          void *user)
{
    (void)buf;
    (void)user;
    fail_msg("%zu bytes of node %u are held", len, from);
}

static void on_connected(bool connected, uint32_t id, void *user)
{
    (void)user;
    nodeid = id;
    if (!connected) {
        losses++;
        member_count = 0;
    }
}

static void on_quorum(bool is_quorate, const uint32_t *nodeids, unsigned count,
                      unsigned nodes_listed, void *user)
{
    (void)user;
    quorate = is_quorate;
    up = count == 1 ? nodeids[0] : 0;
    listed = nodes_listed;
}

static unsigned node_count;

static void on_nodes(const uint32_t *nodeids, unsigned count,
                     const uint32_t *left, unsigned left_count, void *user)
{
    (void)nodeids;
    (void)left;
    (void)left_count;
    (void)user;
    node_count = count;
}

static const struct kmr_quorum_ops quorum_ops = { on_quorum, on_nodes };

static bool one_member(void *arg)
{
    (void)arg;
    return member_count == 1 && node_count == 1 && quorate;
}

static bool is_lost(void *arg)
{
    (void)arg;
    return losses > 0 && !quorate;
}

static bool all_received(void *arg)
{
    return received == *(unsigned *)arg;
}

static int send_number(unsigned n)
{
    return kmr_cpg_send(cpg, (const uint8_t *)&n, sizeof(n));
}

static void test_order(void **state)
{
    unsigned want = 3000, full = 0;

    (void)state;
    assert_true(run_until(one_member, NULL, 10000));
    assert_true(nodeid != 0);
    assert_int_equal(up, nodeid);
    assert_int_equal(listed, 1);
    for (unsigned i = 0; i < want; i++) {
        int err = send_number(i);

        if (err == -ENOBUFS) { /* Wait for the send queue to drain. */
            full++;
            run_for(5);
            err = send_number(i);
        }
        assert_int_equal(err, 0);
    }
    print_message("queue full %u times\n", full);
    assert_true(run_until(all_received, &want, 20000));
    assert_int_equal(wrong, 0);
}

static void test_big(void **state)
{
    static unsigned char buf[BIG];
    unsigned want = 5;

    (void)state;
    for (size_t i = 0; i < BIG; i++) {
        buf[i] = (unsigned char)(i * 7);
    }
    received = 0;
    for (unsigned i = 0; i < want; i++) {
        assert_int_equal(i % 2 ? kmr_cpg_send(cpg, buf, BIG)
                               : kmr_cpg_send_encrypted(cpg, buf, BIG),
                         0);
    }
    assert_true(run_until(all_received, &want, 10000));
    assert_int_equal(last_len, BIG);
    assert_int_equal(wrong, 0);
}

/* An HMAC depends on the key, the message, and its sender's node and pid. */
static void test_hmac(void **state)
{
    static const uint8_t text[] = "takeover vm0";
    char path[] = "/tmp/kemari-key-XXXXXX";
    struct kmr_hmac_keys keys, none, other;
    uint8_t mac[KMR_HMAC_BYTES], key[2][32];
    int fd = mkstemp(path);

    (void)state;
    assert_true(fd >= 0);
    assert_int_equal(kmr_hmac_load_keys(&none, "/nonexistent"), 0);
    assert_false(none.present);
    /* An empty key file is an error. */
    assert_int_equal(kmr_hmac_load_keys(&keys, path), -EIO);
    assert_int_equal(write(fd, "0123456789abcdef", 16), 16);
    assert_int_equal(kmr_hmac_load_keys(&keys, path), 0);
    assert_true(keys.present);
    assert_int_equal(write(fd, "+", 1), 1);
    close(fd);
    assert_int_equal(kmr_hmac_load_keys(&other, path), 0);
    unlink(path);

    kmr_hmac_sign(&keys, 1, 4711, text, sizeof(text), mac);
    assert_true(kmr_hmac_verify(&keys, 1, 4711, text, sizeof(text), mac));
    assert_false(kmr_hmac_verify(&keys, 2, 4711, text, sizeof(text), mac));
    assert_false(kmr_hmac_verify(&keys, 1, 4712, text, sizeof(text), mac));
    assert_false(kmr_hmac_verify(&keys, 1, 4711, text, sizeof(text) - 1, mac));
    assert_false(kmr_hmac_verify(&other, 1, 4711, text, sizeof(text), mac));
    assert_false(kmr_hmac_verify(&none, 1, 4711, text, sizeof(text), mac));

    assert_true(kmr_hmac_stream_key(&keys, "one standby", key[0]));
    assert_true(kmr_hmac_stream_key(&keys, "one standby", key[1]));
    assert_memory_equal(key[0], key[1], sizeof(key[0]));
    assert_true(kmr_hmac_stream_key(&keys, "another", key[1]));
    assert_memory_not_equal(key[0], key[1], sizeof(key[0]));
    assert_true(kmr_hmac_stream_key(&other, "one standby", key[1]));
    assert_memory_not_equal(key[0], key[1], sizeof(key[0]));
    assert_false(kmr_hmac_stream_key(&none, "one standby", key[1]));
}

static void test_encryption(void **state)
{
    static const uint8_t text[] = "the keys of a TPM";
    struct kmr_hmac_keys keys = { .present = true, .key = { 1 } };
    struct kmr_hmac_keys next = { .present = true,
                                  .key = { 2 },
                                  .second = { 1 } };
    uint8_t a[sizeof(text) + KMR_HMAC_AEAD_BYTES], b[sizeof(a)];

    (void)state;
    assert_true(kmr_hmac_encrypt(&keys, text, sizeof(text), a));
    assert_true(kmr_hmac_encrypt(&keys, text, sizeof(text), b));
    assert_memory_not_equal(a, b, sizeof(a));
    assert_false(kmr_hmac_decrypt(&next, a, sizeof(a), b));
    next.has_second = true;
    assert_true(kmr_hmac_decrypt(&next, a, sizeof(a), b));
    assert_memory_equal(b, text, sizeof(text));
    for (size_t i = 0; i < sizeof(a); i++) {
        assert_false(kmr_hmac_decrypt(&keys, a, i, b));
        a[i] ^= 1;
        assert_false(kmr_hmac_decrypt(&keys, a, sizeof(a), b));
        a[i] ^= 1;
    }
    keys.present = false;
    assert_false(kmr_hmac_encrypt(&keys, text, sizeof(text), a));
}

static void test_node_name(void **state)
{
    char text[64];

    (void)state;
    assert_int_equal(kmr_cmap_node_name(text, sizeof(text)), 0);
    assert_string_equal(text, "node1"); /* This is not the host's name. */
    kmr_cmap_key_file(text, sizeof(text));
    assert_string_equal(text, "/etc/corosync/authkey");
}

static bool has_rejected(void *arg)
{
    (void)arg;
    return rejected > 0;
}

/* Joins the group and sends a message without an HMAC, in a child process. */
static void send_forged_message(void)
{
    static const char text[] = "no kemarid has sent this message";
    struct iovec iov = { (void *)(uintptr_t)text, sizeof(text) };
    struct cpg_name name = { .length = sizeof(group) - 1 };
    cpg_callbacks_t none = { 0 };
    cpg_handle_t handle;

    memcpy(name.value, group, sizeof(group));
    _exit(cpg_initialize(&handle, &none) == CS_OK &&
                  cpg_join(handle, &name) == CS_OK &&
                  cpg_mcast_joined(handle, CPG_TYPE_AGREED, &iov, 1) == CS_OK
              ? usleep(500000)
              : 1);
}

static void test_forged_message(void **state)
{
    unsigned before = received;
    int status;

    (void)state;
    forger = fork();
    if (forger == 0) {
        send_forged_message();
    }
    assert_true(run_until(has_rejected, NULL, 5000));
    assert_int_equal(received, before);
    assert_int_equal(waitpid(forger, &status, 0), forger);
    assert_int_equal(status, 0);
}

static bool accepts(const struct kmr_hmac_keys *keys)
{
    uint8_t data = 0, mac[KMR_HMAC_BYTES];

    kmr_hmac_sign(keys, 1, 0, &data, 1, mac);
    return kmr_hmac_verify(kmr_cpg_keys(cpg), 1, 0, &data, 1, mac);
}

static bool signs_with(void *arg)
{
    const struct kmr_hmac_keys *keys = arg;

    return memcmp(kmr_cpg_keys(cpg)->key, keys->key, sizeof(keys->key)) == 0;
}

static void test_replaced_key_expires(void **state)
{
    struct kmr_hmac_keys old = *kmr_cpg_keys(cpg), new;
    unsigned before = received;

    (void)state;
    assert_int_equal(system("echo new >/etc/corosync/authkey"), 0);
    assert_int_equal(kmr_hmac_load_keys(&new, "/etc/corosync/authkey"), 0);
    assert_false(accepts(&new));
    kmr_cpg_check_key(cpg, kmr_now_ms());
    assert_true(accepts(&new) && signs_with(&old));
    assert_true(run_until(signs_with, &new, 10000));
    assert_int_equal(received, before);
    kmr_cpg_check_key(cpg, kmr_now_ms());
    assert_true(accepts(&old));
    kmr_cpg_check_key(cpg, kmr_now_ms() + KMR_CPG_OLD_KEY_MS);
    assert_false(accepts(&old));
    assert_true(accepts(&new));
}

static void test_corosync_restart(void **state)
{
    unsigned want = 1;

    (void)state;
    losses = 0;
    assert_int_equal(system(getenv("COROSYNC_STOP")), 0);
    assert_true(run_until(is_lost, NULL, 5000));
    assert_int_equal(send_number(0), -ENOTCONN);
    run_for(1200);
    assert_int_equal(losses, 1);
    assert_int_equal(system(getenv("COROSYNC_START")), 0);
    assert_true(run_until(one_member, NULL, 15000));
    received = 0;
    assert_int_equal(send_number(0), 0);
    assert_true(run_until(all_received, &want, 5000));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_order),
        cmocka_unit_test(test_big),
        cmocka_unit_test(test_hmac),
        cmocka_unit_test(test_encryption),
        cmocka_unit_test(test_node_name),
        cmocka_unit_test(test_forged_message),
        cmocka_unit_test(test_replaced_key_expires),
        cmocka_unit_test(test_corosync_restart),
    };
    struct kmr_cpg_ops ops = { on_connected, on_members, on_message,
                               on_unauthenticated, on_unverified };
    int failed;

    if (!getenv("COROSYNC_STOP")) {
        fprintf(stderr, "run this program through test_cpg.sh\n");
        return 2;
    }
    kmr_cpg_start(group, &ops, NULL, &cpg);
    kmr_quorum_start(&quorum_ops, NULL);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    kmr_cpg_stop(cpg);
    kmr_quorum_stop();
    return failed;
}
