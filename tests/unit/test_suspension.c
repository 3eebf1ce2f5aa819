/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests when a suspension of the protection begins and ends. */
#include "tests/sim/scenario.h"

static void suspend(uint32_t seconds)
{
    for (unsigned n = 0; n < sim.nodes; n++) {
        if (sim.node[n].kemarid) {
            scenario_step(n, &(struct kmr_event){ .type = KMR_EVENT_SUSPEND,
                                                  .suspend.seconds = seconds });
        }
    }
}

static void expect_phase_after(uint64_t ms, enum kmr_phase phase)
{
    scenario_run(ms);
    assert_int_equal(scenario_pair(0)->phase, phase);
}

static int setup(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    suspend(60);
    expect_phase_after(1000, KMR_PHASE_DEGRADED);
    assert_int_equal(scenario_pair(0)->reason_code, KMR_REASON_SUSPENDED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_IDLE);
    return 0;
}

static void test_expires(void **state)
{
    (void)state;
    scenario_event(0, KMR_EVENT_RESYNC);
    expect_phase_after(58000, KMR_PHASE_DEGRADED);
    expect_phase_after(3000, KMR_PHASE_PROTECTED);
}

static void test_drops_a_new_standby(void **state)
{
    (void)state;
    suspend(0);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_INVITING);
    suspend(60);
    expect_phase_after(30000, KMR_PHASE_DEGRADED);
    suspend(0);
    expect_phase_after(2000, KMR_PHASE_PROTECTED);
}

static void test_drain_ends_it(void **state)
{
    (void)state;
    scenario_demote_for_move(0);
    scenario_run(10000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_PROTECTED);
}

static void test_red_node_ends_it(void **state)
{
    (void)state;
    scenario_step(0,
                  &(struct kmr_event){ .type = KMR_EVENT_HEALTH,
                                       .health = { "node1", KMR_COLOR_RED } });
    expect_phase_after(2000, KMR_PHASE_PROTECTED);
}

static void test_io_error_ends_it(void **state)
{
    (void)state;
    sim.node[0].script.retry_fails = true;
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(10000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
}

static void test_needs_a_majority(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_daemon(1);
    scenario_kill_daemon(2);
    suspend(60);
    expect_phase_after(5000, KMR_PHASE_PROTECTED);
}

static void test_new_network_fault_ends_it(void **state)
{
    struct kmr_event down = { .type = KMR_EVENT_NETWORK, .network.down = true };

    (void)state;
    scenario_step(0, &down);
    expect_phase_after(2000, KMR_PHASE_PROTECTED);
    suspend(60);
    scenario_step(0, &down);
    expect_phase_after(5000, KMR_PHASE_DEGRADED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_expires, setup),
        cmocka_unit_test_setup(test_drops_a_new_standby, setup),
        cmocka_unit_test_setup(test_drain_ends_it, setup),
        cmocka_unit_test_setup(test_red_node_ends_it, setup),
        cmocka_unit_test_setup(test_io_error_ends_it, setup),
        cmocka_unit_test(test_needs_a_majority),
        cmocka_unit_test_setup(test_new_network_fault_ends_it, setup),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
