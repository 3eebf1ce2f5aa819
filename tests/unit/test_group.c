/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Who is there, who counts, and whose end a fencing proves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "core/group.h"

#define NODE1 11u /* this one */
#define NODE2 12u
#define BOOT 100u

static struct kmr_group group;
static struct kmr_changes news;
static uint64_t now_ms;

static void quorum(unsigned count)
{
    static const uint32_t ids[] = { NODE1, NODE2 };

    kmr_group_set_quorum(&group, count > 0, ids, count, 2, now_ms, &news);
}

static void members(unsigned count)
{
    static const uint32_t ids[] = { NODE1, NODE2 };

    kmr_group_set_members(&group, ids, count, now_ms, now_ms * 1000, &news);
}

static struct kmr_member *node2(void)
{
    return kmr_group_by_id(&group, NODE2);
}

static uint16_t latest = KMR_WIRE_VERSION; /* of node2 */

static void says(uint32_t nodeid, uint64_t boot)
{
    struct kmr_member *member = kmr_group_by_id(&group, nodeid);
    struct kmr_msg msg = { .boot = boot,
                           .latest =
                               nodeid == NODE1 ? KMR_WIRE_VERSION : latest };

    strcpy(msg.node, nodeid == NODE1 ? "node1" : "node2");
    kmr_group_status_begin(member, &msg, now_ms);
    kmr_group_status_end(&group, member, &news);
}

/* Two nodes that have known each other for an hour. */
static int begin(void **state)
{
    (void)state;
    memset(&group, 0, sizeof(group));
    group.nodeid = NODE1;
    now_ms = 1000;
    quorum(2);
    members(2);
    says(NODE1, BOOT);
    says(NODE2, BOOT);
    now_ms += 3600000;
    return 0;
}

static bool has(enum kmr_change_type type)
{
    for (unsigned i = 0; i < news.count; i++) {
        if (news.list[i].type == type) {
            return true;
        }
    }
    return false;
}

/* It is lost, as corosync says it. */
static void lose_node2(void)
{
    quorum(1);
    members(1);
}

static void back(uint64_t boot)
{
    quorum(2);
    members(2);
    says(NODE2, boot);
}

static void test_synced(void **state)
{
    (void)state;
    assert_true(group.synced);
    assert_int_equal(kmr_group_online(&group), 2);
    members(1);
    assert_true(has(KMR_CHANGE_LEFT));
    assert_true(group.synced);
    members(2);
    assert_false(group.synced); /* it has told nothing yet */
    says(NODE2, BOOT);
    assert_true(group.synced);
    quorum(1); /* in the group, and not in the membership */
    assert_false(group.synced);
}

/* Nobody is told what he does not know. */
static void test_versions(void **state)
{
    (void)state;
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION),
                     KMR_WIRE_VERSION);
    members(1);
    latest = KMR_WIRE_VERSION - 1; /* a version that is no more */
    members(2);
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION),
                     KMR_WIRE_OLDEST);
    says(NODE2, BOOT);
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION), latest);
    members(1);
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION),
                     KMR_WIRE_VERSION);
    latest = KMR_WIRE_VERSION + 1;
    members(2);
    says(NODE2, BOOT);
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION),
                     KMR_WIRE_VERSION);
    latest = KMR_WIRE_VERSION;
}

static void test_mute(void **state)
{
    struct kmr_member *found;

    (void)state;
    members(1);
    members(2);
    assert_null(kmr_group_find_unresponsive(&group, now_ms, &news));
    now_ms += KMR_UNRESPONSIVE_MS;
    found = kmr_group_find_unresponsive(&group, now_ms, &news);
    assert_ptr_equal(found, node2());
    assert_true(group.synced); /* not waited for */
    assert_null(kmr_group_find_unresponsive(&group, now_ms, &news));
}

static enum kmr_fencing fenced(void)
{
    return kmr_group_fenced(&group, "node2", now_ms);
}

static void test_fenced_after_it_left(void **state)
{
    (void)state;
    lose_node2();
    assert_false(has(KMR_CHANGE_FENCED));
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    assert_int_equal(fenced(), KMR_FENCING_EFFECTIVE);
    assert_int_equal(fenced(), KMR_FENCING_EFFECTIVE); /* told twice */
    assert_int_equal(kmr_group_fenced(&group, "node7", now_ms),
                     KMR_FENCING_EFFECTIVE); /* never heard */
}

static void test_fenced_before_it_left(void **state)
{
    (void)state;
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    assert_int_equal(fenced(), KMR_FENCING_DEFERRED);
    now_ms += 3000;
    members(1);
    assert_false(
        has(KMR_CHANGE_FENCED)); /* its kemarid ended, the node didn't */
    quorum(1);
    assert_true(has(KMR_CHANGE_FENCED));
}

/* Whoever speaks after its fencing was confirmed has not been fenced. */
static void test_fenced_and_alive(void **state)
{
    (void)state;
    assert_int_equal(fenced(), KMR_FENCING_DEFERRED);
    now_ms += KMR_FENCING_GRACE_MS + 1000;
    says(NODE2, BOOT);
    now_ms += 1000;
    lose_node2();
    assert_false(has(KMR_CHANGE_FENCED));
}

/* SBD, say: the node has booted again when its fencing is confirmed. */
static void test_confirmed_late(void **state)
{
    (void)state;
    lose_node2();
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    now_ms += 40000;
    back(BOOT + 1);
    now_ms += 30000;
    lose_node2();
    assert_int_equal(fenced(), KMR_FENCING_STALE);
    assert_int_equal(fenced(), KMR_FENCING_STALE); /* told twice */
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    assert_int_equal(fenced(), KMR_FENCING_EFFECTIVE);
}

/* The same, and this kemarid was started after it had begun. */
static void test_began_before_us(void **state)
{
    (void)state;
    memset(&group, 0, sizeof(group));
    group.nodeid = NODE1;
    kmr_group_fencing_begins(&group, "node2", true, now_ms);
    quorum(2);
    members(2);
    says(NODE2, BOOT);
    lose_node2();
    assert_int_equal(fenced(), KMR_FENCING_STALE);
}

/* It has booted again, and its kemarid was not started. */
static void test_up_without_kemarid(void **state)
{
    (void)state;
    lose_node2();
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    quorum(2);
    assert_int_equal(fenced(), KMR_FENCING_EFFECTIVE);
}

/* Nobody told us how one ended: the next one counts all the same. */
static void test_end_was_missed(void **state)
{
    (void)state;
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    lose_node2();
    back(BOOT + 1);
    now_ms += KMR_FENCING_MAX_MS;
    lose_node2();
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    assert_int_equal(fenced(), KMR_FENCING_EFFECTIVE);
}

/* Who was there for hours is the one that is meant, whenever we heard of it. */
static void test_heard_too_late(void **state)
{
    (void)state;
    lose_node2();
    kmr_group_fencing_begins(&group, "node2", true, now_ms);
    assert_int_equal(fenced(), KMR_FENCING_EFFECTIVE);
}

static void test_history(void **state)
{
    uint64_t left_us = now_ms * 1000;
    const struct kmr_member *member = node2();

    (void)state;
    assert_true(kmr_group_fencing_may_be_stale(NULL, left_us, now_ms));
    assert_true(
        kmr_group_fencing_may_be_stale(member, left_us, now_ms)); /* there */
    lose_node2();
    assert_true(
        kmr_group_fencing_may_be_stale(member, left_us - 2000000, now_ms));
    assert_false(kmr_group_fencing_may_be_stale(member, left_us + 1, now_ms));
    back(BOOT + 1);
    now_ms += 60000; /* the fencing may have begun before that */
    lose_node2();
    assert_true(
        kmr_group_fencing_may_be_stale(member, now_ms * 1000 + 1, now_ms));
}

static void test_events(void **state)
{
    struct kmr_pair_status view = { .want = KMR_WANT_PROMOTED,
                                    .phase = KMR_PHASE_DEGRADED,
                                    .instance = "i" };
    struct kmr_change item = { .type = KMR_CHANGE_PEER };
    static struct kmr_pair pair;
    struct kmr_event event;

    (void)state;
    item.member = (unsigned)(node2() - group.members);
    assert_true(kmr_group_event(&group, &item, &pair, &view, &event));
    assert_int_equal(event.type, KMR_EVENT_PEER);
    assert_string_equal(event.peer.node, "node2");
    assert_true(event.peer.present && event.peer.up && event.peer.reported &&
                event.peer.started && event.peer.has_qemu);
    assert_true(kmr_group_event(&group, &item, &pair, NULL, &event));
    assert_false(event.peer.reported || event.peer.started);
    item.member = (unsigned)(kmr_group_by_id(&group, NODE1) - group.members);
    assert_false(kmr_group_event(&group, &item, &pair, &view, &event));
    item.type = KMR_CHANGE_CLUSTER;
    assert_true(kmr_group_event(&group, &item, &pair, NULL, &event));
    assert_true(event.cluster.quorate && event.cluster.synced);
    pair.quorate = pair.synced = true;
    pair.consensus.nodes = pair.consensus.online = 2;
    assert_false(kmr_group_event(&group, &item, &pair, NULL, &event));
}

/* The record that names what ran there comes after the confirmation. */
static void test_named_later(void **state)
{
    static struct kmr_effects effects;
    static struct kmr_pair pair;
    struct kmr_event event = { .type = KMR_EVENT_PEER,
                               .now_ms = 1,
                               .peer.boot = BOOT,
                               .peer.present = true };
    struct kmr_inst *owner = &event.record.value.owner;
    bool told = false;

    (void)state;
    kmr_pair_init(&pair, "vm0", "node1", BOOT);
    strcpy(event.peer.node, "node2");
    kmr_pair_step(&pair, &event, &effects);
    event.peer.present = false;
    kmr_pair_step(&pair, &event, &effects);
    event = (struct kmr_event){ .type = KMR_EVENT_FENCED,
                                .now_ms = 1,
                                .fenced.node = "node2" };
    kmr_pair_step(&pair, &event, &effects);
    event = (struct kmr_event){ .type = KMR_EVENT_RECORD, .now_ms = 1 };
    event.record.value.generation = 1;
    event.record.value.mode = KMR_MODE_DEGRADED;
    strcpy(event.record.node, "node3");
    strcpy(owner->node, "node2");
    strcpy(owner->id, "11111111-2222-4333-8444-555555555555");
    owner->boot = BOOT;
    kmr_pair_step(&pair, &event, &effects);
    for (unsigned i = 0; i < effects.count; i++) {
        told |= effects.list[i].type == KMR_EFFECT_DEATH &&
                strcmp(effects.list[i].id, owner->id) == 0;
    }
    assert_true(told);
}

/* What comes directly counts only from who is there. */
static void test_direct_messages(void **state)
{
    (void)state;
    assert_true(kmr_group_accepts_datagram(node2(), BOOT));
    assert_false(kmr_group_accepts_datagram(node2(), BOOT - 1));
    lose_node2();
    assert_false(kmr_group_accepts_datagram(node2(), BOOT));
    assert_false(kmr_group_accepts_datagram(NULL, BOOT));
    quorum(2);
    members(2);
    assert_false(kmr_group_accepts_datagram(node2(), BOOT)); /* not heard yet */
    says(NODE2, BOOT + 1);
    assert_false(kmr_group_accepts_datagram(node2(), BOOT)); /* it was late */
    assert_true(kmr_group_accepts_datagram(node2(), BOOT + 1));
}

static void test_beats(void **state)
{
    (void)state;
    kmr_group_set_reachability(&group, NODE2, KMR_REACH_DIRECT, &news);
    assert_true(has(KMR_CHANGE_PEER));
    assert_int_equal(node2()->reachability, KMR_REACH_DIRECT);
    kmr_group_set_reachability(&group, NODE2, KMR_REACH_LOST, &news);
    assert_int_equal(node2()->reachability, KMR_REACH_LOST);
    lose_node2();
    assert_int_equal(node2()->reachability, KMR_REACH_UNKNOWN);
    kmr_group_set_reachability(&group, NODE2, KMR_REACH_DIRECT,
                               &news); /* on its way since before */
    assert_int_equal(node2()->reachability, KMR_REACH_UNKNOWN);
    assert_int_equal(news.count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_synced, begin),
        cmocka_unit_test_setup(test_versions, begin),
        cmocka_unit_test_setup(test_mute, begin),
        cmocka_unit_test_setup(test_fenced_after_it_left, begin),
        cmocka_unit_test_setup(test_fenced_before_it_left, begin),
        cmocka_unit_test_setup(test_fenced_and_alive, begin),
        cmocka_unit_test_setup(test_confirmed_late, begin),
        cmocka_unit_test_setup(test_began_before_us, begin),
        cmocka_unit_test_setup(test_up_without_kemarid, begin),
        cmocka_unit_test_setup(test_end_was_missed, begin),
        cmocka_unit_test_setup(test_heard_too_late, begin),
        cmocka_unit_test_setup(test_history, begin),
        cmocka_unit_test_setup(test_events, begin),
        cmocka_unit_test_setup(test_direct_messages, begin),
        cmocka_unit_test_setup(test_beats, begin),
        cmocka_unit_test(test_named_later),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
