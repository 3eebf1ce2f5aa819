/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how the health of the nodes decides where the standby runs. */
#include <stdio.h>
#include <string.h>

#include "core/placement.h"
#include "core/rebalance.h"
#include "core/sync_queue.h"
#include "tests/sim/scenario.h"

/* Tells every kemarid the health of `node`. */
static void set_health(unsigned node, enum kmr_color color)
{
    for (unsigned i = 0; i < sim.nodes; i++) {
        struct kmr_event event = { .type = KMR_EVENT_HEALTH };

        event.health.color = color;
        snprintf(event.health.node, sizeof(event.health.node), "node%u",
                 node + 1);
        scenario_step(i, &event);
    }
}

static void expect_replacement(unsigned to)
{
    assert_non_null(strstr(scenario_log(), "its node reports hardware errors"));
    assert_non_null(strstr(scenario_log(), "switching to the spare"));
    assert_int_equal(scenario_pair(to)->phase, KMR_PHASE_SYNCHRONIZED);
    scenario_clear_log();
}

/* A standby on a failing node is replaced by one on a healthier node. */
static void test_standby_replaced(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(2, KMR_EVENT_START);
    scenario_run(1000);
    set_health(2, KMR_COLOR_YELLOW);
    set_health(1, KMR_COLOR_YELLOW); /* No other node is healthier. */
    scenario_run(1000);
    scenario_expect("node3 STOPPED -> IDLE (started by Pacemaker)\n");
    set_health(1, KMR_COLOR_RED);
    scenario_run(3000);
    expect_replacement(2);
    assert_int_equal(sim.max_running, 1);
    /* There is no second replacement within a minute. */
    set_health(2, KMR_COLOR_RED);
    set_health(1, KMR_COLOR_GREEN);
    scenario_run(KMR_MOVE_REST_MS - 5000);
    scenario_expect("");
    scenario_run(10000);
    expect_replacement(1);
    set_health(2, KMR_COLOR_GREEN);
    /* A standby stays if its node is healthier than the owner's. */
    set_health(1, KMR_COLOR_YELLOW);
    set_health(0, KMR_COLOR_RED);
    scenario_run(60000);
    scenario_expect("");
    assert_int_equal(sim.max_running, 1);
}

/* The first standby starts on the healthiest node. */
static void test_best_place(void **state)
{
    (void)state;
    scenario_init(3);
    set_health(1, KMR_COLOR_RED);
    set_health(2, KMR_COLOR_YELLOW);
    for (unsigned i = 0; i < sim.nodes; i++) {
        scenario_event(i, KMR_EVENT_START);
    }
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
    /* A standby on a red node is better than none. */
    scenario_kill_qemu(2);
    scenario_event(2, KMR_EVENT_STOP);
    scenario_run(5000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
}

/* A restore gives up all other replicas, but they are not equally far off. */
static void test_former_standby_after_a_restore(void **state)
{
    static struct kmr_pair pair;
    const struct kmr_event event = { 0 };
    const struct kmr_step step = { .pair = &pair, .event = &event };

    (void)state;
    pair.consensus.record.replicated = true;
    pair.disks.replica.meta.vm = 1;
    for (unsigned i = 0; i < 3; i++) {
        struct kmr_peer *peer = &pair.peers[i];

        snprintf(peer->node, sizeof(peer->node), "node%u", i + 2);
        peer->present = peer->started = peer->idle = true;
        peer->replica = (struct kmr_replica){
            .meta = { .vm = 1, .history = { { .id = 7 } } },
            .images = KMR_IMAGES_INTACT,
            .empty = i == 0,
            .stamp = i,
            .written_s = i == 0 ? 3000 : 1000 * i,
        };
        pair.disks.replica.meta.replaces[i] =
            kmr_replica_fingerprint(&peer->replica);
    }
    assert_ptr_equal(kmr_placement_best(&step), &pair.peers[2]);
    pair.peers[2].idle = false;
    assert_ptr_equal(kmr_placement_best(&step), &pair.peers[1]);
}

/* A restarted kemarid invites another node, so the first standby is killed. */
static void test_forgotten_standby_goes(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    sim.node[1].script.hung = true;
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_STANDBY_STARTING);
    scenario_event(2, KMR_EVENT_START);
    scenario_kill_daemon(0);
    scenario_start_daemon(0);
    scenario_run(3000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_KILLING);
}

#define STATUS_MS 6000 /* Each node reports its load within this time. */
#define VM_MIB 1000

static int four_nodes(void **state)
{
    (void)state;
    scenario_init(4);
    for (unsigned i = 0; i < sim.nodes; i++) {
        scenario_pair(i)->demand.memory_mib = VM_MIB;
        sim.node[i].load.memory_mib = 4 * VM_MIB;
        sim.node[i].load.max_syncs = 2;
        scenario_event(i, KMR_EVENT_START);
    }
    return 0;
}

static void boot(void)
{
    scenario_run(STATUS_MS);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
}

static void expect_standby(unsigned n)
{
    scenario_run(STATUS_MS);
    assert_int_equal(scenario_pair(n)->phase, KMR_PHASE_SYNCHRONIZED);
}

static void test_fewest_pairs_then_most_memory(void **state)
{
    (void)state;
    sim.node[1].load.pairs = 2;
    sim.node[2].load.pairs = sim.node[3].load.pairs = 1;
    sim.node[2].load.used_mib = VM_MIB;
    boot();
    expect_standby(3);
}

/* Another room is worth both a higher load and a wait. */
static void test_other_room(void **state)
{
    (void)state;
    for (unsigned i = 0; i < sim.nodes; i++) {
        strcpy(sim.node[i].load.room, i == 2 ? "west" : "east");
    }
    sim.node[2].load.pairs = sim.node[2].load.receiving.all = 2;
    boot();
    assert_string_equal(scenario_pair(0)->reason,
                        "queued: node3 synchronizes other VMs first");
    sim.node[2].load.receiving.all = 1;
    expect_standby(2);
}

static void test_fits_nowhere(void **state)
{
    (void)state;
    scenario_event(1, KMR_EVENT_STOP);
    sim.node[2].load.used_mib = 3 * VM_MIB + 200;
    sim.node[3].load.used_mib = 3 * VM_MIB + 1;
    boot();
    assert_string_equal(
        scenario_pair(0)->reason,
        "no node for a standby: node3 lacks 200 MiB of memory, "
        "node4 lacks 1 MiB, node2 has not started the resource");
    sim.node[3].load.used_mib--;
    expect_standby(3);
    /* A standby is not given up for a healthier node that is full. */
    scenario_clear_log();
    set_health(3, KMR_COLOR_RED);
    scenario_run(STATUS_MS);
    scenario_expect("");
}

/* Other owners have filled a node since its last report. */
static void test_target_has_the_last_word(void **state)
{
    (void)state;
    sim.node[0].load.sending.all = 2;
    boot();
    sim.node[0].load.sending.all = 0;
    sim.node[1].load.receiving.all = 2;
    scenario_event(0, KMR_EVENT_TICK);
    scenario_run(1000);
    assert_non_null(strstr(scenario_log(), "node2: it synchronizes other VMs"));
    assert_int_equal(scenario_pair(0)->failures, 0);
    sim.node[1].load.used_mib = 4 * VM_MIB;
    expect_standby(2);
    assert_non_null(strstr(scenario_log(), "node2: it lacks 1000 MiB"));
}

/* Two old emulators refuse after a copy that outlasts their backoff. */
static void test_failing_nodes_take_turns(void **state)
{
    (void)state;
    sim.node[0].script.sync_stalls = true;
    sim.node[3].load.pairs = 1;
    boot();
    for (unsigned i = 0; i < 2; i++) {
        scenario_run(STATUS_MS);
        assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_SYNCING);
        scenario_kill_qemu(1 + i);
    }
    sim.node[0].script.sync_stalls = false;
    expect_standby(3);

    /* Those failures do not count against the next standby's node. */
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        assert_int_equal(scenario_pair(0)->peers[i].failed_ms, 0);
    }
}

static void test_slow_syncs_are_overtaken(void **state)
{
    (void)state;
    sim.node[0].load.sending.all = 2;
    boot();
    assert_int_equal(scenario_pair(0)->reason_code, KMR_REASON_QUEUED);
    sim.node[0].load.sending.slow = 1;
    expect_standby(1);
}

static void test_order_and_bandwidth(void **state)
{
    static struct kmr_pair vms[4];
    static struct kmr_group group;
    const struct kmr_pair *pairs[] = { vms, vms + 1, vms + 2, vms + 3 };
    struct kmr_sync_queue queue = { .group = &group,
                                    .pairs = pairs,
                                    .count = 4 };
    const unsigned expected[] = { 1, 0, 3, 2 };
    unsigned order[4];

    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        vms[i].phase = KMR_PHASE_DEGRADED;
        vms[i].quorate = vms[i].synced = true;
        vms[i].since_ms = 10 - i;
        vms[i].demand.rank = i != 1;
    }
    vms[0].demoted = true;
    assert_int_equal(kmr_sync_queue_order(&queue, order), 4);
    assert_memory_equal(order, expected, sizeof(order));

    vms[0].phase = vms[1].phase = KMR_PHASE_SYNCING;
    strcpy(vms[0].peer_node, "node2");
    assert_int_equal(kmr_sync_queue_rate_mib_s(&queue, vms, 999), 999);
    queue.limits.rate_mib_s = 100;
    assert_int_equal(kmr_sync_queue_rate_mib_s(&queue, vms, 999), 50);
    group.members[0] = (struct kmr_member){
        .name = "node2",
        .present = true,
        .load.rate_mib_s = 90,
        .load.receiving.all = 3,
    };
    assert_int_equal(kmr_sync_queue_rate_mib_s(&queue, vms, 999), 30);
    queue.limits.rate_mib_s = 1;
    assert_int_equal(kmr_sync_queue_rate_mib_s(&queue, vms, 999), 1);
}

static void announce_stop(unsigned n)
{
    scenario_step(n, &(struct kmr_event){ .type = KMR_EVENT_DRAIN,
                                          .drain.planned = true });
    scenario_run(100);
}

static void test_no_copy_to_draining_node(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    announce_stop(0);
    scenario_demote_for_move(0);
    scenario_run(KMR_DRAIN_MS - 1000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_DEGRADED);
    assert_null(strstr(scenario_log(), "INVITING"));
    expect_standby(0); /* The stop has never come. */

    announce_stop(0);
    scenario_event(0, KMR_EVENT_STOP);
    scenario_run(1000);
    assert_non_null(strstr(scenario_log(), "HOLDING (Pacemaker stops"));
    scenario_event(0, KMR_EVENT_START);
    expect_standby(0);
}

/* The node that only votes counts as well as the others. */
static void test_time_without_protection(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_stop_for_move(0);
    scenario_run(20000);
    assert_in_range(kmr_unprotected_total_ms(scenario_pair(2), sim.now_ms),
                    19500, 20500);
    scenario_event(0, KMR_EVENT_START);
    scenario_run(20000);
    for (unsigned n = 0; n < sim.nodes; n++) {
        assert_in_range(kmr_unprotected_total_ms(scenario_pair(n), sim.now_ms),
                        19500, 20500);
    }
}

static void move_standby_to_node4(void)
{
    scenario_move(1, "node4");
}

static void test_standby_moves_only_where_it_fits(void **state)
{
    (void)state;
    sim.node[3].load.used_mib = 4 * VM_MIB;
    boot();
    scenario_clear_log();
    move_standby_to_node4();
    expect_standby(1);
    scenario_expect("");
    assert_non_null(
        strstr(scenario_pair(0)->spare.reason, "node4 lacks the memory"));
    sim.node[3].load.used_mib = 3 * VM_MIB;
    scenario_run(STATUS_MS);
    expect_standby(3);
}

/* The emptiest node is in the primary's room, and the next one is full. */
static void test_rebalance_separates_rooms(void **state)
{
    struct kmr_rebalance_vm vm = { .standby = 1,
                                   .targets = 0x1c,
                                   .memory_mib = VM_MIB };
    struct kmr_rebalance cluster = {
        .loads = { { .room = "east", .pairs = 1 },
                   { .room = "east", .pairs = 3 },
                   { .room = "east" },
                   { .room = "west", .memory_mib = VM_MIB - 1 },
                   { .room = "west", .pairs = 9 } },
        .vms = &vm,
        .count = 1,
    };
    struct kmr_rebalance_move move;

    (void)state;
    assert_true(kmr_rebalance_next(&cluster, &move));
    assert_int_equal(move.to, 4);
    vm.targets = 0x0e;
    assert_false(kmr_rebalance_next(&cluster, &move));
}

static void test_draining_node_refuses(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_INVITE,
                               .invite.node = "node1",
                               .invite.standby =
                                   "00000000-0000-4000-8000-00000000ffff" };

    (void)state;
    sim.node[0].load.sending.all = 2;
    boot();
    announce_stop(1);
    strcpy(event.invite.owner, scenario_pair(0)->instance);
    scenario_step(1, &event);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_IDLE);
}

static void test_move_outlasts_a_busy_target(void **state)
{
    (void)state;
    boot();
    sim.node[3].load.receiving.all = 2;
    move_standby_to_node4();
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(0)->spare.failures, 0);
    assert_int_equal(scenario_pair(3)->phase, KMR_PHASE_IDLE);
    sim.node[3].load.receiving.all = 0;
    scenario_run(STATUS_MS);
    expect_standby(3);
}

static void test_full_node_hides_no_failure(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_REFUSED,
                               .reason = "no bridge" };

    (void)state;
    sim.node[2].load.used_mib = sim.node[3].load.used_mib = 4 * VM_MIB;
    sim.node[1].script.hung = true;
    boot();
    strcpy(event.invite_reply.id, scenario_pair(0)->peer);
    scenario_step(0, &event);
    scenario_run(KMR_BACKOFF_MIN_MS - 100);
    assert_string_equal(scenario_pair(0)->reason,
                        "standby on node2: no bridge");
}

/* The standby moves to node 2, which then gets the guest and sends the copy. */
static void test_rebalance_waits_for_syncs(void **state)
{
    (void)state;
    for (unsigned sends = 0; sends <= 1; sends++) {
        struct kmr_rebalance_vm vm = { .standby = 1,
                                       .targets = 0x04,
                                       .may_hand_over = true };
        struct kmr_rebalance cluster = {
            .loads[1].pairs = 2,
            .loads[2] = { .max_syncs = 1,
                          .sending.all = sends,
                          .receiving.all = !sends },
            .guests = { 2 },
            .vms = &vm,
            .count = 1,
        };
        struct kmr_rebalance_move move;

        assert_true(kmr_rebalance_next(&cluster, &move));
        assert_int_equal(move.must_wait, !sends);
        assert_true(kmr_rebalance_next(&cluster, &move));
        assert_int_equal(move.must_wait, sends);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_standby_replaced),
        cmocka_unit_test(test_best_place),
        cmocka_unit_test(test_former_standby_after_a_restore),
        cmocka_unit_test(test_forgotten_standby_goes),
        cmocka_unit_test_setup(test_fewest_pairs_then_most_memory, four_nodes),
        cmocka_unit_test_setup(test_other_room, four_nodes),
        cmocka_unit_test_setup(test_fits_nowhere, four_nodes),
        cmocka_unit_test_setup(test_target_has_the_last_word, four_nodes),
        cmocka_unit_test_setup(test_failing_nodes_take_turns, four_nodes),
        cmocka_unit_test_setup(test_slow_syncs_are_overtaken, four_nodes),
        cmocka_unit_test(test_order_and_bandwidth),
        cmocka_unit_test(test_no_copy_to_draining_node),
        cmocka_unit_test(test_time_without_protection),
        cmocka_unit_test_setup(test_standby_moves_only_where_it_fits,
                               four_nodes),
        cmocka_unit_test(test_rebalance_separates_rooms),
        cmocka_unit_test_setup(test_draining_node_refuses, four_nodes),
        cmocka_unit_test_setup(test_move_outlasts_a_busy_target, four_nodes),
        cmocka_unit_test_setup(test_full_node_hides_no_failure, four_nodes),
        cmocka_unit_test(test_rebalance_waits_for_syncs),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
