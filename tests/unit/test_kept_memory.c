/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how long a node keeps a guest's memory, and when it is preferred. */
#include <string.h>

#include "core/kept_memory.h"
#include "tests/sim/scenario.h"

#define KEPT_MS 60000

static struct kmr_kept_memory kept; /* on node 1, the first standby's */

static const char *discard_reason(void)
{
    const char *reason =
        kmr_kept_memory_step(&kept, scenario_pair(1), sim.now_ms);

    return reason ? reason : "";
}

static void init(void)
{
    scenario_init(3);
    for (unsigned n = 0; n < sim.nodes; n++) {
        scenario_pair(n)->timeouts.kept_memory_ms = KEPT_MS;
        scenario_pair(n)->demand.keeps_memory = true;
    }
}

static void stop_standby(void)
{
    scenario_stop_for_move(1);
    scenario_run(1000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_STOPPED);
}

static int keep(void **state)
{
    (void)state;
    init();
    scenario_protect();
    kept = (struct kmr_kept_memory){ 0 };
    assert_true(kmr_kept_memory_is_due(scenario_pair(0)));
    assert_true(kmr_kept_memory_is_due(scenario_pair(1)));
    stop_standby();
    assert_string_equal(discard_reason(), "");
    return 0;
}

static void test_switched_off(void **state)
{
    (void)state;
    init();
    scenario_pair(0)->timeouts.kept_memory_ms = 0;
    scenario_pair(1)->timeouts.kept_memory_ms = 0;
    scenario_protect();
    assert_false(kmr_kept_memory_is_due(scenario_pair(0)));
    assert_false(kmr_kept_memory_is_due(scenario_pair(1)));
}

static void test_expiry(void **state)
{
    (void)state;
    scenario_run(KEPT_MS - 100);
    assert_string_equal(discard_reason(), "");
    scenario_run(100);
    assert_string_equal(discard_reason(),
                        "no standby has started within kept_memory_ms");
}

static void test_standby_elsewhere(void **state)
{
    (void)state;
    scenario_event(2, KMR_EVENT_START);
    scenario_run(3000);
    assert_string_equal(discard_reason(), "another node has the standby");
}

static void test_guest_stopped(void **state)
{
    (void)state;
    scenario_event(0, KMR_EVENT_POWEROFF);
    scenario_run(3000);
    assert_string_equal(discard_reason(), "the guest has stopped");
}

static void test_hardware_errors(void **state)
{
    (void)state;
    scenario_step(1, &(struct kmr_event){ .type = KMR_EVENT_HEALTH,
                                          .health.node = "node2",
                                          .health.color = KMR_COLOR_RED });
    assert_string_equal(discard_reason(), "this node reports hardware errors");
}

/* Only consecutive failures count, and memory in use does not expire. */
static void test_failed_standbys(void **state)
{
    (void)state;
    kmr_kept_memory_reuse(&kept);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(2 * KEPT_MS);
    assert_string_equal(discard_reason(), "");
    stop_standby();
    for (unsigned i = 0; i < KMR_KEPT_MEMORY_TRIES; i++) {
        assert_string_equal(discard_reason(), "");
        kmr_kept_memory_reuse(&kept);
    }
    assert_string_equal(discard_reason(),
                        "several standbys in a row have failed with it");
}

/* ---- Placement ---- */

/* Node 2 has the least load, and would get the next standby. */
static int protect(void **state)
{
    (void)state;
    init();
    sim.node[0].load.pairs = sim.node[1].load.pairs = 5;
    scenario_protect();
    scenario_event(2, KMR_EVENT_START);
    scenario_run(2 * KEPT_MS);
    return 0;
}

static void expect_standby(unsigned n, uint64_t within_ms)
{
    scenario_run(within_ms);
    assert_int_equal(scenario_pair(n)->phase, KMR_PHASE_SYNCHRONIZED);
}

static void test_handover_swaps_roles(void **state)
{
    (void)state;
    scenario_demote_for_move(0);
    expect_standby(0, 3000);
}

static void test_standby_returns(void **state)
{
    (void)state;
    scenario_engine(0, KMR_ENGINE_HOLDING, "the link is cut");
    expect_standby(1, 1000);
    scenario_pair(0)->demand.keeps_memory = false;
    scenario_engine(0, KMR_ENGINE_HOLDING, "the link is cut");
    expect_standby(2, 1000);
}

static void test_wait_is_limited(void **state)
{
    (void)state;
    sim.node[1].script.hung = true;
    scenario_engine(0, KMR_ENGINE_HOLDING, "the link is cut");
    scenario_run(KMR_KEPT_MEMORY_WAIT_MS - 500);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    expect_standby(2, 1500);
}

static void report_standby_health(enum kmr_color color)
{
    scenario_step(0, &(struct kmr_event){ .type = KMR_EVENT_HEALTH,
                                          .health.node = "node2",
                                          .health.color = color });
}

static void cut_cable(uint32_t memory_mib)
{
    scenario_pair(0)->demand.memory_mib = memory_mib;
    scenario_engine(0, KMR_ENGINE_HOLDING, "the link is cut");
    report_standby_health(KMR_COLOR_YELLOW);
}

static void test_large_guest_waits_for_carrier(void **state)
{
    (void)state;
    cut_cable(4096);
    scenario_run(2000);
    report_standby_health(KMR_COLOR_GREEN);
    expect_standby(1, 1000);
}

static void test_small_guest_does_not_wait(void **state)
{
    (void)state;
    cut_cable(256);
    expect_standby(2, 1000);
}

static void test_demoted_guest_waits_for_the_exit(void **state)
{
    (void)state;
    scenario_pair(0)->demand.memory_mib = 4096;
    sim.node[1].script.hung = true;
    scenario_engine(0, KMR_ENGINE_HOLDING, "the link is cut");
    scenario_demote_for_move(0);
    scenario_run(2000);
    assert_null(strstr(scenario_log(), "starting a standby on node3"));
}

static void test_requested_node_wins(void **state)
{
    (void)state;
    scenario_pair(0)->demand.mismatched = true; /* The move has no spare. */
    scenario_run(5000);
    scenario_move(1, "node3");
    expect_standby(2, 1000);
}

static void test_drained_node_is_avoided(void **state)
{
    (void)state;
    scenario_step(1, &(struct kmr_event){ .type = KMR_EVENT_DRAIN,
                                          .drain.planned = true });
    scenario_run(500);
    scenario_kill_qemu(1);
    expect_standby(2, 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_switched_off),
        cmocka_unit_test_setup(test_expiry, keep),
        cmocka_unit_test_setup(test_standby_elsewhere, keep),
        cmocka_unit_test_setup(test_guest_stopped, keep),
        cmocka_unit_test_setup(test_hardware_errors, keep),
        cmocka_unit_test_setup(test_failed_standbys, keep),
        cmocka_unit_test_setup(test_handover_swaps_roles, protect),
        cmocka_unit_test_setup(test_standby_returns, protect),
        cmocka_unit_test_setup(test_wait_is_limited, protect),
        cmocka_unit_test_setup(test_large_guest_waits_for_carrier, protect),
        cmocka_unit_test_setup(test_small_guest_does_not_wait, protect),
        cmocka_unit_test_setup(test_demoted_guest_waits_for_the_exit, protect),
        cmocka_unit_test_setup(test_requested_node_wins, protect),
        cmocka_unit_test_setup(test_drained_node_is_avoided, protect),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
