/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests core/wire.c with valid, truncated, corrupted and random messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/wire.h"

#define UUID_A "11111111-2222-4333-8444-555555555555"
#define UUID_B "66666666-2222-4333-8444-555555555555"

static uint8_t buf[KMR_WIRE_MAX + 16], again[KMR_WIRE_MAX];
static struct kmr_pair_status pairs[KMR_WIRE_PAIRS_MAX];
static struct kmr_pair_status decoded_pairs[KMR_WIRE_PAIRS_MAX];
static struct kmr_node_health health, decoded_health;

static void fill_record(struct kmr_record *record)
{
    record->generation = UINT64_MAX - 1;
    record->mode = KMR_MODE_PAIRED;
    strcpy(record->owner.node, "node1");
    strcpy(record->owner.id, UUID_A);
    record->owner.boot = 0x0102030405060708;
    record->owner.frozen = true;
    strcpy(record->standby.node, "node2");
    strcpy(record->standby.id, UUID_B);
    record->standby.dead = true;
}

static void fill_voters(struct kmr_record *record)
{
    strcpy(record->earlier[0].node, "node3");
    strcpy(record->earlier[0].id, UUID_B);
    record->earlier[0].until = 12;
    for (int i = 0; i < KMR_VOTERS_MAX; i++) {
        snprintf(record->voters[i].node, KMR_NODE_MAX, "node%d", i);
        strcpy(record->voters[i].id, UUID_A);
    }
}

static void fill_paxos(struct kmr_paxos *paxos, enum kmr_paxos_kind kind)
{
    memset(paxos, 0, sizeof(*paxos));
    paxos->kind = kind;
    paxos->generation = UINT64_MAX - 1;
    paxos->ballot.round = 7;
    strcpy(paxos->ballot.id, UUID_A);
    if (kind == KMR_PAXOS_PREPARE) {
        fill_record(&paxos->base);
        fill_voters(&paxos->base);
        for (int i = 0; i < KMR_VOTERS_MAX; i++) {
            paxos->seen[i] = (uint64_t)i << 40;
        }
        return;
    }
    if (kind == KMR_PAXOS_PROMISE || kind == KMR_PAXOS_REJECT) {
        paxos->other.round = UINT32_MAX;
        strcpy(paxos->other.id, UUID_B);
    }
    if (kind == KMR_PAXOS_PROMISE || kind == KMR_PAXOS_ACCEPTED) {
        strcpy(paxos->id, UUID_B);
        paxos->writes = 99;
    }
    if (kind != KMR_PAXOS_REJECT && kind != KMR_PAXOS_ACCEPTED) {
        fill_record(&paxos->value);
        fill_voters(&paxos->value);
    }
}

static void fill(struct kmr_msg *msg, enum kmr_msg_type type)
{
    static const char xml[] = "<domain>\n\0bytes</domain>";

    memset(msg, 0, sizeof(*msg));
    msg->type = type;
    strcpy(msg->node, "node1");
    msg->boot = 0xfedcba9876543210;
    strcpy(msg->vm, "vm-0.a_b");
    strcpy(msg->id, UUID_A);
    strcpy(msg->peer, UUID_B);
    strcpy(msg->target, "node2");
    msg->move = (struct kmr_move_request){ .from = "node1", .to = "node3" };
    msg->generation = 41;
    fill_paxos(&msg->paxos, KMR_PAXOS_PROMISE);
    strcpy(msg->reason, "because of \"that\"");
    strcpy(msg->address, "tcp:10.77.2.12:49300");
    msg->staging_mib = 128;
    msg->sync_channels = 4;
    msg->compares_ram = true;
    msg->verify = (struct kmr_verify_request){ KMR_VERIFY_REPAIR, 50 };
    msg->blob = xml;
    msg->blob_len = sizeof(xml) - 1;
    msg->step = KMR_FENCE_DONE;
    msg->action = KMR_FENCE_ACTION_OFF;
    msg->target_boot = 0x1122334455667788;
    msg->settle_ms = KMR_FENCE_SETTLE_MAX_MS;
    msg->last = true;
    msg->count = 2;
    msg->health = &health;
    memset(&health, 0, sizeof(health));
    health.mced = KMR_MCED_EXITED;
    health.color = KMR_COLOR_RED;
    strcpy(health.reason, "10 corrected errors of DIMM A1 in 24 h");
    health.lost = 3;
    memset(health.sources, ' ', sizeof(health.sources) - 1);
    health.count = KMR_HEALTH_LOG_MAX;
    health.log[KMR_HEALTH_LOG_MAX - 1].time_us = 1795240873925488;
    health.log[KMR_HEALTH_LOG_MAX - 1].verdict = KMR_VERDICT_TAKEOVER;
    health.log[KMR_HEALTH_LOG_MAX - 1].color = KMR_COLOR_YELLOW;
    strcpy(health.log[KMR_HEALTH_LOG_MAX - 1].scope, "block:8:16");
    msg->pairs = pairs;
    memset(pairs, 0, sizeof(pairs));
    for (int i = 0; i < 2; i++) {
        snprintf(pairs[i].vm, sizeof(pairs[i].vm), "vm%d", i);
        pairs[i].phase = KMR_PHASE_PROTECTED;
        pairs[i].want = KMR_WANT_PROMOTED;
        fill_record(&pairs[i].record);
        pairs[i].progress = 100;
        pairs[i].network.count = 2;
        pairs[i].network.nics[1].link = KMR_LINK_UP;
        strcpy(pairs[i].network.nics[1].bridge, "br0");
        pairs[i].since_us = 1795240873925488;
        pairs[i].ack_us.max = 1ULL << 40;
    }
}

#define LATEST_AT KMR_WIRE_HEADER /* the offset of `latest` */

/* Returns true if `bytes` decode, and checks that they re-encode unchanged. */
static bool decodes(const uint8_t *bytes, size_t len)
{
    struct kmr_msg msg = { .pairs = decoded_pairs, .health = &decoded_health };

    if (!kmr_wire_decode(bytes, len, &msg)) {
        return false;
    }
    if (msg.version > KMR_WIRE_VERSION) {
        assert_int_equal(kmr_wire_encode(&msg, again, sizeof(again)), 0);
        return true; /* The message may have unknown fields. */
    }
    assert_int_equal(kmr_wire_encode(&msg, again, sizeof(again)), len);
    memcpy(again + LATEST_AT, bytes + LATEST_AT, 2);
    assert_memory_equal(again, bytes, len);
    return true;
}

/* Kemari 0.1 sends the versions 10 and 18, and 0.2 sends 19. */
static void test_older_releases_are_refused(void **state)
{
    struct kmr_msg msg, got = { .pairs = decoded_pairs };
    size_t len;

    (void)state;
    fill(&msg, KMR_MSG_STATUS);
    msg.version = KMR_WIRE_OLDEST;
    len = kmr_wire_encode(&msg, buf, sizeof(buf));
    assert_false(kmr_wire_is_too_old(buf, len, &got));
    assert_true(kmr_wire_decode(buf, len, &got));
    buf[LATEST_AT + 1] = 19;
    for (uint8_t version = 10; version <= 19; version++) {
        buf[5] = version;
        assert_false(kmr_wire_decode(buf, len, &got));
        assert_true(kmr_wire_is_too_old(buf, len, &got));
        assert_string_equal(got.node, msg.node);
        assert_int_equal(got.latest, 19);
        assert_false(kmr_wire_is_too_old(buf, KMR_WIRE_HEADER, &got));
    }
}

static void test_health_of_the_sides(void **state)
{
    struct kmr_msg msg, got = { .pairs = decoded_pairs };

    (void)state;
    fill(&msg, KMR_MSG_STATUS);
    pairs[0].side = (struct kmr_side_report){ KMR_SIDE_DISK, true, 5, 6 };
    pairs[1].wait = (struct kmr_wait){ KMR_WAIT_FENCING, "node3" };
    assert_true(
        kmr_wire_decode(buf, kmr_wire_encode(&msg, buf, sizeof(buf)), &got));
    assert_int_equal(got.pairs[0].side.fault, KMR_SIDE_DISK);
    assert_int_equal(got.pairs[0].side.request, 5);
    assert_int_equal(got.pairs[0].side.answered, 6);
    assert_int_equal(got.pairs[1].wait.kind, KMR_WAIT_FENCING);
    assert_string_equal(got.pairs[1].wait.node, "node3");
}

static void test_round_trip(void **state)
{
    (void)state;
    for (int type = 0; type < KMR_MSG_COUNT; type++) {
        struct kmr_msg msg,
            got = { .pairs = decoded_pairs, .health = &decoded_health };
        size_t len;

        fill(&msg, (enum kmr_msg_type)type);
        len = kmr_wire_encode(&msg, buf, sizeof(buf));
        assert_true(len > KMR_WIRE_HEADER);
        assert_true(decodes(buf, len));
        assert_true(kmr_wire_decode(buf, len, &got));
        assert_int_equal(got.type, type);
        assert_string_equal(got.node, "node1");
        assert_true(got.boot == msg.boot);
        if (type == KMR_MSG_INVITE || type == KMR_MSG_INPUT ||
            type == KMR_MSG_TASK_REQUEST || type == KMR_MSG_TASK_REPLY) {
            assert_int_equal(got.blob_len, msg.blob_len);
            assert_memory_equal(got.blob, msg.blob, msg.blob_len);
        }
        if (type == KMR_MSG_PAXOS) {
            assert_true(got.paxos.checksum != 0);
            got.paxos.checksum = 0;
            assert_memory_equal(&got.paxos, &msg.paxos, sizeof(msg.paxos));
        }
        if (type == KMR_MSG_VERIFY) {
            assert_string_equal(got.id, UUID_A);
            assert_int_equal(got.verify.action, KMR_VERIFY_REPAIR);
            assert_int_equal(got.verify.mib_s, 50);
        }
        if (type == KMR_MSG_FENCE) {
            assert_int_equal(got.step, KMR_FENCE_DONE);
            assert_int_equal(got.action, KMR_FENCE_ACTION_OFF);
            assert_string_equal(got.target, "node2");
            assert_string_equal(got.id, UUID_A);
            assert_true(got.target_boot == msg.target_boot);
            assert_int_equal(got.settle_ms, KMR_FENCE_SETTLE_MAX_MS);
        }
        if (type == KMR_MSG_STATUS) {
            assert_int_equal(got.count, 2);
            assert_string_equal(got.pairs[1].vm, "vm1");
            assert_true(got.pairs[1].ack_us.max == 1ULL << 40);
        }
    }
}

static void test_paxos(void **state)
{
    (void)state;
    for (int kind = 0; kind < KMR_PAXOS_COUNT; kind++) {
        struct kmr_msg msg,
            got = { .pairs = decoded_pairs, .health = &decoded_health };
        size_t len;

        fill(&msg, KMR_MSG_PAXOS);
        fill_paxos(&msg.paxos, (enum kmr_paxos_kind)kind);
        len = kmr_wire_encode(&msg, buf, sizeof(buf));
        assert_true(len > KMR_WIRE_HEADER);
        assert_true(kmr_wire_decode(buf, len, &got));
        got.paxos.checksum = 0;
        assert_memory_equal(&got.paxos, &msg.paxos, sizeof(msg.paxos));
        for (size_t cut = 0; cut < len; cut++) {
            assert_false(decodes(buf, cut));
        }
    }
}

/*
 * Every truncation is rejected, and so is an extra byte. The buffers have the
 * exact size, so that sanitizers see an overrun.
 */
static void test_lengths(void **state)
{
    (void)state;
    for (int type = 0; type < KMR_MSG_COUNT; type++) {
        struct kmr_msg msg;
        size_t len;

        fill(&msg, (enum kmr_msg_type)type);
        len = kmr_wire_encode(&msg, buf, sizeof(buf));
        for (size_t cut = 0; cut < len; cut++) {
            uint8_t *exact = malloc(cut ? cut : 1);

            memcpy(exact, buf, cut);
            assert_false(decodes(exact, cut));
            if (cut > KMR_WIRE_HEADER) { /* Make the length field match. */
                exact[8] = (uint8_t)(cut >> 24);
                exact[9] = (uint8_t)(cut >> 16);
                exact[10] = (uint8_t)(cut >> 8);
                exact[11] = (uint8_t)cut;
                assert_false(decodes(exact, cut));
            }
            free(exact);
        }
        buf[len] = 0;
        assert_false(decodes(buf, len + 1));
        for (size_t size = 0; size < len; size++) {
            assert_int_equal(kmr_wire_encode(&msg, again, size), 0);
        }
    }
}

/* With any one byte changed, a message is either rejected or still valid. */
static void test_corrupted_byte(void **state)
{
    (void)state;
    for (int type = 0; type < KMR_MSG_COUNT; type++) {
        struct kmr_msg msg;
        size_t len;

        fill(&msg, (enum kmr_msg_type)type);
        len = kmr_wire_encode(&msg, buf, sizeof(buf));
        for (size_t at = 0; at < len; at++) {
            uint8_t was = buf[at];

            /* Flags and enums have small values, so none is left out. */
            for (int value = 0; value < 256; value += value < 10 ? 1 : 5) {
                buf[at] = (uint8_t)value;
                decodes(buf, len);
            }
            buf[at] = (uint8_t)~was;
            if (at < 4 || (at >= 6 && at < 8)) {
                assert_false(decodes(buf, len)); /* magic, type */
            }
            buf[at] = was;
        }
    }
}

static void test_random(void **state)
{
    unsigned accepted = 0;

    (void)state;
    srandom(20261121);
    for (int round = 0; round < 200000; round++) {
        size_t len = (size_t)random() % 400;
        struct kmr_msg msg;

        for (size_t i = 0; i < len; i++) {
            buf[i] = (uint8_t)random();
        }
        if (round % 2 && len > KMR_WIRE_HEADER) { /* Use a valid header. */
            memset(&msg, 0, sizeof(msg));
            fill(&msg, (enum kmr_msg_type)(random() % KMR_MSG_COUNT));
            kmr_wire_encode(&msg, again, sizeof(again));
            memcpy(buf, again, KMR_WIRE_HEADER + 15);
            buf[8] = buf[9] = 0;
            buf[10] = (uint8_t)(len >> 8);
            buf[11] = (uint8_t)len;
        }
        accepted += decodes(buf, len);
    }
    print_message("%u of 200000 taken\n", accepted);
}

static void test_limits(void **state)
{
    static char xml[KMR_WIRE_XML_MAX + 1];
    struct kmr_msg msg, got = { 0 };
    size_t len;

    (void)state;
    fill(&msg, KMR_MSG_INVITE);
    msg.blob = xml;
    msg.blob_len = KMR_WIRE_XML_MAX;
    len = kmr_wire_encode(&msg, buf, sizeof(buf));
    assert_true(len > KMR_WIRE_XML_MAX);
    assert_true(decodes(buf, len));
    msg.blob_len++;
    assert_int_equal(kmr_wire_encode(&msg, buf, sizeof(buf)), 0);
    fill(&msg, KMR_MSG_INPUT);
    msg.blob = xml;
    msg.blob_len = KMR_WIRE_INPUT_MAX + 1;
    assert_int_equal(kmr_wire_encode(&msg, buf, sizeof(buf)), 0);
    fill(&msg, KMR_MSG_STATUS);
    msg.count = KMR_WIRE_PAIRS_MAX + 1;
    assert_int_equal(kmr_wire_encode(&msg, buf, sizeof(buf)), 0);
    msg.count = 1;
    len = kmr_wire_encode(&msg, buf, sizeof(buf));
    assert_false(kmr_wire_decode(buf, len, &got)); /* no room for pairs */
    fill(&msg, KMR_MSG_DEATH);
    strcpy(msg.id, "not-a-uuid");
    assert_int_equal(kmr_wire_encode(&msg, buf, sizeof(buf)), 0);
    fill(&msg, KMR_MSG_FENCE);
    msg.settle_ms++;
    assert_int_equal(kmr_wire_encode(&msg, buf, sizeof(buf)), 0);
    fill(&msg, KMR_MSG_DEATH);
    strcpy(msg.vm, "../etc");
    assert_int_equal(kmr_wire_encode(&msg, buf, sizeof(buf)), 0);
}

/* An earlier owner without an ID would hide the rest of the list. */
static void test_empty_earlier(void **state)
{
    static const char id[] = UUID_B;
    struct kmr_msg msg;
    size_t len, at = 0;

    (void)state;
    fill(&msg, KMR_MSG_PAXOS);
    len = kmr_wire_encode(&msg, buf, sizeof(buf));
    assert_true(decodes(buf, len));
    /* The first match is the earlier owner; a voter has the name, too. */
    for (size_t i = 0; at == 0 && i + 43 < len; i++) {
        if (memcmp(buf + i, "node3", 5) == 0) {
            at = i + 5;
        }
    }
    assert_true(at > 0 && memcmp(buf + at + 2, id, 36) == 0);
    buf[at + 1] = 0; /* the length of its id */
    memmove(buf + at + 2, buf + at + 2 + 36, len - at - 2 - 36);
    len -= 36;
    buf[10] = (uint8_t)(len >> 8);
    buf[11] = (uint8_t)len;
    assert_false(decodes(buf, len));
}

static size_t insert(size_t len, size_t at)
{
    memmove(buf + at + 3, buf + at, len - at);
    memcpy(buf + at, "new", 3);
    return len + 3;
}

/* A newer version may append fields to a part and to the body. */
static void test_later_version(void **state)
{
    struct kmr_msg msg,
        got = { .pairs = decoded_pairs, .health = &decoded_health };
    size_t len, pair_at = LATEST_AT + 2 + 2 + strlen("node1") + 8 + 3;
    uint32_t pair_len;

    (void)state;
    fill(&msg, KMR_MSG_STATUS);
    len = kmr_wire_encode(&msg, buf, sizeof(buf));
    pair_len = (uint32_t)buf[pair_at + 2] << 8 | buf[pair_at + 3];
    len = insert(len, pair_at + 4 + pair_len);
    pair_len += 3;
    buf[pair_at + 2] = (uint8_t)(pair_len >> 8);
    buf[pair_at + 3] = (uint8_t)pair_len;
    len = insert(len, len);
    buf[10] = (uint8_t)(len >> 8);
    buf[11] = (uint8_t)len;
    assert_false(kmr_wire_decode(buf, len, &got)); /* invalid in this version */
    buf[5] = buf[LATEST_AT + 1] = KMR_WIRE_VERSION + 1;
    assert_true(kmr_wire_decode(buf, len, &got));
    assert_int_equal(got.latest, KMR_WIRE_VERSION + 1);
    assert_int_equal(got.count, 2);
    assert_memory_equal(got.pairs, pairs, 2 * sizeof(pairs[0]));
    buf[5] = KMR_WIRE_OLDEST - 1;
    assert_false(kmr_wire_decode(buf, len, &got));
}

/* A reused buffer must keep nothing of the previous message. */
static void test_reused_buffer(void **state)
{
    struct kmr_msg msg,
        got = { .pairs = decoded_pairs, .health = &decoded_health };
    size_t len;

    (void)state;
    fill(&msg, KMR_MSG_STATUS);
    fill_voters(&pairs[0].record);
    len = kmr_wire_encode(&msg, buf, sizeof(buf));
    assert_true(kmr_wire_decode(buf, len, &got));
    assert_int_equal(kmr_record_voters(&got.pairs[0].record), KMR_VOTERS_MAX);
    fill(&msg, KMR_MSG_STATUS);
    len = kmr_wire_encode(&msg, buf, sizeof(buf));
    assert_true(kmr_wire_decode(buf, len, &got));
    assert_int_equal(kmr_record_voters(&got.pairs[0].record), 0);
    assert_int_equal(got.pairs[0].record.earlier[0].id[0], 0);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_health_of_the_sides),
        cmocka_unit_test(test_round_trip),
        cmocka_unit_test(test_older_releases_are_refused),
        cmocka_unit_test(test_paxos),
        cmocka_unit_test(test_lengths),
        cmocka_unit_test(test_corrupted_byte),
        cmocka_unit_test(test_random),
        cmocka_unit_test(test_limits),
        cmocka_unit_test(test_empty_earlier),
        cmocka_unit_test(test_later_version),
        cmocka_unit_test(test_reused_buffer),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
