/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests core/group.c: membership, wire versions, and when a fencing counts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "core/group.h"

#define NODE1 11u /* the local node */
#define NODE2 12u
#define BOOT 100u

static struct kmr_group group;
static struct kmr_changes changes;
static uint64_t now_ms;

static void set_quorum(unsigned count)
{
    static const uint32_t ids[] = { NODE1, NODE2 };

    kmr_group_set_quorum(&group, count > 0, ids, count, 2, now_ms, &changes);
}

static void set_members(unsigned count)
{
    static const uint32_t ids[] = { NODE1, NODE2 };

    kmr_group_set_members(&group, ids, count, now_ms, now_ms * 1000, &changes);
}

static struct kmr_member *node2(void)
{
    return kmr_group_by_id(&group, NODE2);
}

static uint16_t latest = KMR_WIRE_VERSION; /* node2's newest wire version */

static void receive_status(uint32_t nodeid, uint64_t boot)
{
    struct kmr_member *member = kmr_group_by_id(&group, nodeid);
    struct kmr_msg msg = { .boot = boot,
                           .latest =
                               nodeid == NODE1 ? KMR_WIRE_VERSION : latest };

    strcpy(msg.node, nodeid == NODE1 ? "node1" : "node2");
    kmr_group_status_begin(member, &msg, now_ms);
    kmr_group_status_end(&group, member, &changes);
}

/* Sets up two nodes that have been online for an hour. */
static int setup(void **state)
{
    (void)state;
    memset(&group, 0, sizeof(group));
    group.nodeid = NODE1;
    now_ms = 1000;
    set_quorum(2);
    set_members(2);
    receive_status(NODE1, BOOT);
    receive_status(NODE2, BOOT);
    now_ms += 3600000;
    return 0;
}

static bool has_change(enum kmr_change_type type)
{
    for (unsigned i = 0; i < changes.count; i++) {
        if (changes.list[i].type == type) {
            return true;
        }
    }
    return false;
}

/* Removes node2 from corosync and from the process group. */
static void lose_node2(void)
{
    set_quorum(1);
    set_members(1);
}

static void rejoin_node2(uint64_t boot)
{
    set_quorum(2);
    set_members(2);
    receive_status(NODE2, boot);
}

static void test_synced(void **state)
{
    (void)state;
    assert_true(group.synced);
    assert_int_equal(kmr_group_online(&group), 2);
    set_members(1);
    assert_true(has_change(KMR_CHANGE_LEFT));
    assert_true(group.synced);
    set_members(2);
    assert_false(group.synced); /* node2 has not sent its status yet. */
    receive_status(NODE2, BOOT);
    assert_true(group.synced);
    set_quorum(1); /* node2 is in the group, but not a member of corosync. */
    assert_false(group.synced);
}

static void test_order_ignores_who_joined_first(void **state)
{
    const uint32_t joined[] = { 7, UINT32_MAX, 1, 3 };
    const uint32_t expected[] = { 1, 3, 7, UINT32_MAX };
    uint32_t listed[KMR_GROUP_MAX] = {};
    unsigned count = 0;

    (void)state;
    group = (struct kmr_group){ .nodeid = joined[0] };
    kmr_group_set_members(&group, joined, 4, now_ms, 0, &changes);
    KMR_GROUP_EACH(member, &group) {
        listed[count++] = member->nodeid;
    }
    assert_int_equal(count, 4);
    assert_memory_equal(listed, expected, sizeof(expected));
}

static void test_lowest_wire_version_is_used(void **state)
{
    (void)state;
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION),
                     KMR_WIRE_VERSION);
    set_members(1);
    latest = KMR_WIRE_VERSION - 1;
    set_members(2);
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION),
                     KMR_WIRE_VERSION);
    receive_status(NODE2, BOOT);
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION), latest);
    set_members(1);
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION),
                     KMR_WIRE_VERSION);
    latest = KMR_WIRE_VERSION + 1;
    set_members(2);
    receive_status(NODE2, BOOT);
    assert_int_equal(kmr_group_wire_version(&group, KMR_WIRE_VERSION),
                     KMR_WIRE_VERSION);
    latest = KMR_WIRE_VERSION;
}

/* Kemari 0.3 falls back to the old version when a node with 0.2 joins. */
static void test_refusal_voids_the_status(void **state)
{
    struct kmr_msg header = { .node = "node2",
                              .boot = BOOT + 1,
                              .latest = KMR_WIRE_OLDEST };

    (void)state;
    assert_true(kmr_group_refuse(&group, node2(), &header, &changes));
    assert_true(has_change(KMR_CHANGE_PEER));
    assert_false(kmr_group_refuse(&group, node2(), &header, &changes));
    assert_true(group.synced);
    assert_false(kmr_group_is_complete(&group));
    assert_false(kmr_group_accepts_datagram(node2(), BOOT));
    assert_int_equal(node2()->boot, BOOT);
    receive_status(NODE2, BOOT);
    assert_false(node2()->refused);
    assert_true(kmr_group_is_complete(&group));
}

static void test_unresponsive_member(void **state)
{
    struct kmr_member *found;

    (void)state;
    set_members(1);
    set_members(2);
    assert_null(kmr_group_find_unresponsive(&group, now_ms, &changes));
    now_ms += KMR_UNRESPONSIVE_MS;
    found = kmr_group_find_unresponsive(&group, now_ms, &changes);
    assert_ptr_equal(found, node2());
    assert_true(group.synced); /* node2 is no longer awaited. */
    assert_null(kmr_group_find_unresponsive(&group, now_ms, &changes));
}

static enum kmr_fencing confirm_fencing(void)
{
    return kmr_group_fenced(&group, "node2", now_ms);
}

static void test_fenced_after_it_left(void **state)
{
    (void)state;
    lose_node2();
    assert_false(has_change(KMR_CHANGE_FENCED));
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    assert_int_equal(confirm_fencing(), KMR_FENCING_EFFECTIVE);
    assert_int_equal(confirm_fencing(),
                     KMR_FENCING_EFFECTIVE); /* a duplicate */
    assert_int_equal(kmr_group_fenced(&group, "node7", now_ms),
                     KMR_FENCING_EFFECTIVE); /* an unknown node */
}

static void test_fenced_before_it_left(void **state)
{
    (void)state;
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    assert_int_equal(confirm_fencing(), KMR_FENCING_DEFERRED);
    now_ms += 3000;
    set_members(1);
    assert_false(has_change(KMR_CHANGE_FENCED)); /* The node is still up. */
    set_quorum(1);
    assert_true(has_change(KMR_CHANGE_FENCED));
}

/* A node that still sends after the grace time has survived its fencing. */
static void test_fenced_and_alive(void **state)
{
    (void)state;
    assert_int_equal(confirm_fencing(), KMR_FENCING_DEFERRED);
    now_ms += KMR_FENCING_GRACE_MS + 1000;
    receive_status(NODE2, BOOT);
    now_ms += 1000;
    lose_node2();
    assert_false(has_change(KMR_CHANGE_FENCED));
}

/* With SBD, the node may have rebooted before its fencing is confirmed. */
static void test_confirmed_late(void **state)
{
    (void)state;
    lose_node2();
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    now_ms += 40000;
    rejoin_node2(BOOT + 1);
    now_ms += 30000;
    lose_node2();
    assert_int_equal(confirm_fencing(), KMR_FENCING_STALE);
    assert_int_equal(confirm_fencing(), KMR_FENCING_STALE); /* a duplicate */
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    assert_int_equal(confirm_fencing(), KMR_FENCING_EFFECTIVE);
}

/* The fencing began before this kemarid started, so its boot is unknown. */
static void test_fencing_predates_daemon(void **state)
{
    (void)state;
    memset(&group, 0, sizeof(group));
    group.nodeid = NODE1;
    kmr_group_fencing_begins(&group, "node2", true, now_ms);
    set_quorum(2);
    set_members(2);
    receive_status(NODE2, BOOT);
    lose_node2();
    assert_int_equal(confirm_fencing(), KMR_FENCING_STALE);
}

/* The fenced node has rebooted, but has not started its kemarid. */
static void test_up_without_kemarid(void **state)
{
    (void)state;
    lose_node2();
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    set_quorum(2);
    assert_int_equal(confirm_fencing(), KMR_FENCING_EFFECTIVE);
}

/* An operation whose end was missed must not invalidate the next one. */
static void test_end_was_missed(void **state)
{
    (void)state;
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    lose_node2();
    rejoin_node2(BOOT + 1);
    now_ms += KMR_FENCING_MAX_MS;
    lose_node2();
    kmr_group_fencing_begins(&group, "node2", false, now_ms);
    assert_int_equal(confirm_fencing(), KMR_FENCING_EFFECTIVE);
}

/* A boot that is older than any fencing operation must be its target. */
static void test_fencing_of_long_running_node(void **state)
{
    (void)state;
    lose_node2();
    kmr_group_fencing_begins(&group, "node2", true, now_ms);
    assert_int_equal(confirm_fencing(), KMR_FENCING_EFFECTIVE);
}

static void test_fencing_history(void **state)
{
    uint64_t left_us = now_ms * 1000;
    const struct kmr_member *member = node2();

    (void)state;
    assert_true(kmr_group_fencing_may_be_stale(NULL, left_us, now_ms));
    assert_true(kmr_group_fencing_may_be_stale(member, left_us, now_ms));
    lose_node2();
    assert_true(
        kmr_group_fencing_may_be_stale(member, left_us - 2000000, now_ms));
    assert_false(kmr_group_fencing_may_be_stale(member, left_us + 1, now_ms));
    rejoin_node2(BOOT + 1);
    now_ms += 60000; /* The fencing may have begun before the reboot. */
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

/* The record that names the instance arrives after the fencing. */
static void test_instance_recorded_after_fencing(void **state)
{
    static struct kmr_effects effects;
    static struct kmr_pair pair;
    struct kmr_event event = { .type = KMR_EVENT_PEER,
                               .now_ms = 1,
                               .peer.boot = BOOT,
                               .peer.present = true };
    struct kmr_inst *owner = &event.record.value.owner;
    bool announced = false;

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
        announced |= effects.list[i].type == KMR_EFFECT_DEATH &&
                     strcmp(effects.list[i].id, owner->id) == 0;
    }
    assert_true(announced);
}

static void test_datagram_needs_current_boot(void **state)
{
    (void)state;
    assert_true(kmr_group_accepts_datagram(node2(), BOOT));
    assert_false(kmr_group_accepts_datagram(node2(), BOOT - 1));
    lose_node2();
    assert_false(kmr_group_accepts_datagram(node2(), BOOT));
    assert_false(kmr_group_accepts_datagram(NULL, BOOT));
    set_quorum(2);
    set_members(2);
    assert_false(kmr_group_accepts_datagram(node2(), BOOT));
    receive_status(NODE2, BOOT + 1);
    assert_false(kmr_group_accepts_datagram(node2(), BOOT));
    assert_true(kmr_group_accepts_datagram(node2(), BOOT + 1));
}

static void test_reachability(void **state)
{
    (void)state;
    kmr_group_set_reachability(&group, NODE2, KMR_REACH_DIRECT, &changes);
    assert_true(has_change(KMR_CHANGE_PEER));
    assert_int_equal(node2()->reachability, KMR_REACH_DIRECT);
    kmr_group_set_reachability(&group, NODE2, KMR_REACH_LOST, &changes);
    assert_int_equal(node2()->reachability, KMR_REACH_LOST);
    lose_node2();
    assert_int_equal(node2()->reachability, KMR_REACH_UNKNOWN);
    kmr_group_set_reachability(&group, NODE2, KMR_REACH_DIRECT,
                               &changes); /* a delayed heartbeat */
    assert_int_equal(node2()->reachability, KMR_REACH_UNKNOWN);
    assert_int_equal(changes.count, 0);
}

static void test_newest_release(void **state)
{
    const uint16_t old = KMR_RELEASE(10, 0), new = KMR_RELEASE(10, 2);
    const struct {
        struct kmr_releases node2;
        uint16_t newest;
    } cases[] = {
        { { true, 2, { old, new } }, new },
        { { true, 1, { old } }, old },
        { { true, 1, { KMR_RELEASE(11, 0) } }, 0 },
        { { .known = false }, 0 },
        { { .known = true }, new }, /* This node only votes. */
    };

    (void)state;
    receive_status(NODE2, BOOT);
    kmr_group_by_id(&group, NODE1)->releases =
        (struct kmr_releases){ true, 2, { new, old } };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        node2()->releases = cases[i].node2;
        assert_int_equal(kmr_group_newest_release(&group), cases[i].newest);
    }
    set_members(1);
    assert_int_equal(kmr_group_newest_release(&group), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_synced, setup),
        cmocka_unit_test(test_order_ignores_who_joined_first),
        cmocka_unit_test_setup(test_lowest_wire_version_is_used, setup),
        cmocka_unit_test_setup(test_refusal_voids_the_status, setup),
        cmocka_unit_test_setup(test_newest_release, setup),
        cmocka_unit_test_setup(test_unresponsive_member, setup),
        cmocka_unit_test_setup(test_fenced_after_it_left, setup),
        cmocka_unit_test_setup(test_fenced_before_it_left, setup),
        cmocka_unit_test_setup(test_fenced_and_alive, setup),
        cmocka_unit_test_setup(test_confirmed_late, setup),
        cmocka_unit_test_setup(test_fencing_predates_daemon, setup),
        cmocka_unit_test_setup(test_up_without_kemarid, setup),
        cmocka_unit_test_setup(test_end_was_missed, setup),
        cmocka_unit_test_setup(test_fencing_of_long_running_node, setup),
        cmocka_unit_test_setup(test_fencing_history, setup),
        cmocka_unit_test_setup(test_events, setup),
        cmocka_unit_test_setup(test_datagram_needs_current_boot, setup),
        cmocka_unit_test_setup(test_reachability, setup),
        cmocka_unit_test(test_instance_recorded_after_fencing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
