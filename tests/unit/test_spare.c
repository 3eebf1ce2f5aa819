/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the spare, and the moves that use it. node1 runs the guest at first. */
#include <string.h>

#include "core/ocf.h"
#include "core/sync_queue.h"
#include "tests/sim/scenario.h"

#define COPY_MS 10000 /* a full synchronization, or the first round */
#define GAP_MS 400

static uint64_t unprotected_ms;

static int three_hosts(void **state)
{
    (void)state;
    scenario_init(3);
    sim.replicated = true;
    for (unsigned n = 0; n < sim.nodes; n++) {
        sim_daemon_set_disks(&sim, n);
    }
    scenario_protect();
    scenario_event(2, KMR_EVENT_START);
    scenario_run(1000);
    for (unsigned n = 0; n < sim.nodes; n++) {
        sim.node[n].script.sync_ms = COPY_MS;
    }
    unprotected_ms = kmr_unprotected_total_ms(scenario_pair(2), sim.now_ms);
    scenario_clear_log();
    return 0;
}

static void expect_spare(unsigned owner, unsigned n)
{
    assert_int_equal(scenario_pair(owner)->spare.feed.state,
                     KMR_FEED_FOLLOWING);
    assert_int_equal(scenario_pair(n)->phase, KMR_PHASE_SPARE);
}

static int permanent_spare(void **state)
{
    three_hosts(state);
    sim.permanent_spare = true;
    scenario_run(2 * COPY_MS);
    expect_spare(0, 2);
    scenario_clear_log();
    return 0;
}

/* Repeats the request, as `kemarictl drain` does. */
static void drain(unsigned n, unsigned seconds)
{
    struct kmr_event event = { .type = KMR_EVENT_MOVE };

    strcpy(event.move.from, sim.node[n].name);
    while (seconds-- > 0) {
        for (unsigned m = 0; m < sim.nodes; m++) {
            scenario_step(m, &event);
        }
        scenario_run(1000);
    }
}

static void expect_pair(unsigned owner, unsigned standby)
{
    assert_int_equal(scenario_pair(owner)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(standby)->phase, KMR_PHASE_SYNCHRONIZED);
}

static void expect_short_gap(unsigned owner)
{
    expect_pair(owner, 2);
    assert_in_range(kmr_unprotected_total_ms(scenario_pair(2), sim.now_ms) -
                        unprotected_ms,
                    1, GAP_MS);
}

static void expect_untouched_pair(void)
{
    expect_pair(0, 1);
    assert_null(strstr(scenario_log(), "node1 PROTECTED -> H"));
}

static void test_drain_of_standby(void **state)
{
    (void)state;
    drain(1, 15);
    scenario_expect_next(
        "node3 IDLE -> STANDBY_STARTING (invited by node1 as a spare)\n"
        "node3 STANDBY_STARTING -> SPARE (QEMU has started)\n"
        "node3 SPARE -> STANDBY_PREPARING (the spare becomes the standby)\n"
        "node3 STANDBY_PREPARING -> STANDBY_READY (listening for the primary)\n"
        "node1 PROTECTED -> HOLDING (the standby on node2 is replaced)\n");
    expect_short_gap(0);
}

static void test_drain_of_primary(void **state)
{
    (void)state;
    drain(0, 15);
    expect_short_gap(1);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_IDLE);
}

static void test_abandoned_drain_moves_nothing(void **state)
{
    (void)state;
    sim.node[0].script.sync_ms = 2 * KMR_MOVE_LEASE_MS;
    drain(1, 1);
    scenario_run(3 * KMR_MOVE_LEASE_MS);
    expect_spare(0, 2);
    scenario_run(KMR_SPARE_LINGER_MS);
    expect_untouched_pair();
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_IDLE);
    assert_int_equal(scenario_qemu(0)->feed.spare, 0);
}

/* A drain has to ask. A move of one QEMU goes ahead. */
static void expect_obstacle(enum kmr_spare_obstacle obstacle, unsigned standby)
{
    int before = sim.node[1].qemu;

    scenario_run(6000);
    drain(1, 60);
    assert_int_equal(scenario_pair(0)->spare.obstacle, obstacle);
    expect_untouched_pair();
    scenario_run(KMR_MOVE_LEASE_MS);
    scenario_move(1, "");
    scenario_run(3 * COPY_MS);
    expect_pair(0, standby);
    assert_int_not_equal(sim.node[1].qemu, before);
}

static void test_two_hosts(void **state)
{
    (void)state;
    scenario_event(2, KMR_EVENT_STOP);
    expect_obstacle(KMR_OBSTACLE_NO_NODE, 1);
}

static void test_differing_replicas(void **state)
{
    (void)state;
    scenario_pair(0)->demand.mismatched = true;
    expect_obstacle(KMR_OBSTACLE_UNSUPPORTED, 1);
}

static void test_busy_guest(void **state)
{
    (void)state;
    sim.node[0].script.round_ms = 2400;
    expect_obstacle(KMR_OBSTACLE_SLOW, 2);
}

static void test_failed_switch_goes_back(void **state)
{
    (void)state;
    sim.node[0].script.sync_stalls = true;
    drain(1, 15);
    assert_string_equal(scenario_pair(0)->peer_node, "node3");
    sim.node[0].script = (struct sim_script){ 0 };
    scenario_kill_qemu(2);
    drain(1, 3);
    expect_pair(0, 1);
    assert_int_equal(scenario_pair(0)->spare.obstacle, KMR_OBSTACLE_FAILED);
}

static void test_standby_without_network_is_replaced(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_NETWORK,
                               .network = { KMR_NETWORK_MOVE_REFUSED,
                                            KMR_NETWORK_MOVE_REFUSED } };

    (void)state;
    scenario_step(0, &event);
    scenario_run(KMR_MOVE_REST_MS + 3 * COPY_MS);
    expect_untouched_pair();
    event.network.spare_move = KMR_NETWORK_MOVE_ALLOWED;
    scenario_step(0, &event);
    scenario_run(2000);
    expect_short_gap(0);
}

static void test_idle_host_does_not_settle(void **state)
{
    (void)state;
    scenario_pair(0)->demand.idle_cpus = true;
    scenario_pair(1)->demand.idle_cpus = true;
    scenario_event(0, KMR_EVENT_HANDOVER);
    scenario_run(KMR_SETTLE_MS - 100);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCING);
}

static void test_primary_is_lost(void **state)
{
    (void)state;
    scenario_power_off(0);
    scenario_run(1000);
    expect_short_gap(1);
}

static void test_standby_is_lost(void **state)
{
    (void)state;
    scenario_kill_qemu(1);
    scenario_run(2 * COPY_MS);
    expect_short_gap(0);
    expect_spare(0, 1);
}

static void test_spare_never_boots(void **state)
{
    char reason[KMR_REASON_MAX];

    (void)state;
    scenario_event(2, KMR_EVENT_TAKEOVER);
    scenario_event(2, KMR_EVENT_PROMOTE);
    scenario_run(KMR_ELSEWHERE_MS + 100);
    assert_int_equal(kmr_ocf_promote(scenario_pair(2), reason),
                     KMR_OCF_ERR_GENERIC);
    scenario_kill_qemu(1);
    scenario_kill_qemu(0);
    scenario_run(10000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_IDLE);
    assert_true(scenario_pair(2)->disks.replica.meta.outdated);
    assert_int_equal(kmr_pair_may_boot(scenario_pair(2)), KMR_BLOCKER_STALE);
}

static void test_restarts_keep_the_spare(void **state)
{
    int spare = sim.node[2].qemu;

    (void)state;
    for (unsigned n = 0; n < sim.nodes; n++) {
        scenario_kill_daemon(n);
        scenario_run(3000);
        scenario_start_daemon(n);
        scenario_run(7000);
        expect_spare(0, 2);
    }
    scenario_kill_qemu(0);
    scenario_run(GAP_MS);
    expect_pair(1, 2);
    assert_int_equal(sim.node[2].qemu, spare);
}

static void test_hung_spare_gets_no_switch(void **state)
{
    (void)state;
    sim.node[2].script.hung = true;
    drain(1, 10);
    drain(0, 60);
    expect_untouched_pair();
    assert_non_null(strstr(scenario_log(), "it makes no progress"));
}

/* The spare's kemarid misses the suspension, in which devices may change. */
static void test_suspension_ends_the_spare(void **state)
{
    int spare = sim.node[2].qemu;

    (void)state;
    scenario_kill_daemon(2);
    scenario_step(0, &(struct kmr_event){ .type = KMR_EVENT_SUSPEND,
                                          .suspend.seconds = 2 });
    scenario_run(3000);
    scenario_start_daemon(2);
    scenario_run(4 * COPY_MS);
    assert_false(sim.insts[spare].exists);
    expect_spare(0, 2);
}

static void test_overwritten_image_ends_the_spare(void **state)
{
    int spare = sim.node[2].qemu;

    (void)state;
    scenario_step(0, &(struct kmr_event){ .type = KMR_EVENT_DAMAGE,
                                          .damage.kind = KMR_DAMAGE_WRITTEN });
    scenario_run(1000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_false(sim.insts[spare].exists);
}

static void test_mismatch_ends_the_spare(void **state)
{
    (void)state;
    scenario_pair(0)->demand.mismatched = true;
    drain(1, 15);
    expect_untouched_pair();
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_IDLE);
    assert_int_equal(scenario_pair(1)->spare.choice.stage, KMR_SPARE_NONE);
}

static void test_spare_that_keeps_failing_backs_off(void **state)
{
    unsigned kills = 0;

    (void)state;
    for (unsigned s = 0; s < 600; s++) {
        if (scenario_pair(0)->spare.choice.stage == KMR_SPARE_FOLLOWING) {
            scenario_kill_qemu(2);
            kills++;
        }
        scenario_clear_log();
        scenario_run(1000);
    }
    assert_in_range(kills, 5, 10);
}

static void test_spare_gives_way(void **state)
{
    const struct kmr_pair *pair = scenario_pair(2);
    const struct kmr_sync_queue queue = { .limits.memory_mib = 100,
                                          .pairs = &pair,
                                          .count = 1 };
    struct kmr_load *load = &sim.node[2].load;

    (void)state;
    scenario_pair(2)->demand.memory_mib = 60;
    *load = kmr_sync_queue_load(&queue);
    assert_int_equal(kmr_load_lacks_mib(load, 60), 0);
    load->used_mib += 60;
    scenario_run(6000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_IDLE);
    expect_untouched_pair();
}

#define MOVE(test) cmocka_unit_test_setup(test, three_hosts)
#define PERMANENT(test) cmocka_unit_test_setup(test, permanent_spare)

int main(void)
{
    const struct CMUnitTest tests[] = {
        MOVE(test_drain_of_standby),
        MOVE(test_drain_of_primary),
        MOVE(test_abandoned_drain_moves_nothing),
        MOVE(test_two_hosts),
        MOVE(test_differing_replicas),
        MOVE(test_busy_guest),
        MOVE(test_failed_switch_goes_back),
        MOVE(test_standby_without_network_is_replaced),
        MOVE(test_idle_host_does_not_settle),
        PERMANENT(test_primary_is_lost),
        PERMANENT(test_standby_is_lost),
        PERMANENT(test_spare_never_boots),
        PERMANENT(test_restarts_keep_the_spare),
        PERMANENT(test_hung_spare_gets_no_switch),
        PERMANENT(test_suspension_ends_the_spare),
        PERMANENT(test_overwritten_image_ends_the_spare),
        PERMANENT(test_mismatch_ends_the_spare),
        PERMANENT(test_spare_that_keeps_failing_backs_off),
        PERMANENT(test_spare_gives_way),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
