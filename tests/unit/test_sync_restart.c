/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests that a synchronization outlasts a restart of either kemarid. */
#include <string.h>

#include "tests/sim/scenario.h"

#define SYNC_MS 120000 /* longer than each timeout of a waiting standby */

static char standby[KMR_UUID_MAX];

/* kemarid makes a PROGRESS event of each status of a synchronizing owner. */
static void run(unsigned ms)
{
    for (unsigned done_ms = 0; done_ms < ms; done_ms += 1000) {
        if (done_ms % KMR_PROGRESS_MS == 0 && sim.node[0].kemarid &&
            sim.node[1].kemarid &&
            scenario_pair(0)->phase == KMR_PHASE_SYNCING) {
            scenario_event(1, KMR_EVENT_PROGRESS);
        }
        scenario_run(1000);
    }
}

static void begin_sync(unsigned nodes, bool replicated)
{
    scenario_init(nodes);
    sim.replicated = replicated;
    sim.node[0].script.sync_ms = SYNC_MS;
    /* Like the real engine, the standby is silent while it gets the memory. */
    sim.node[1].script.sync_unreported = true;
    for (unsigned n = 0; n < 2; n++) {
        sim_daemon_set_disks(&sim, n);
        scenario_event(n, KMR_EVENT_START);
    }
    scenario_run(100);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(5000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_SYNCING);
    memcpy(standby, scenario_pair(1)->instance, sizeof(standby));
}

static void restart(unsigned n)
{
    scenario_kill_daemon(n);
    scenario_run(3000);
    scenario_start_daemon(n);
}

static void expect_first_standby(void)
{
    run(SYNC_MS);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
    assert_string_equal(scenario_pair(1)->instance, standby);
}

static void test_either_restarts([[maybe_unused]] void **state)
{
    for (unsigned variant = 0; variant < 8; variant++) {
        begin_sync(variant & 4 ? 3 : 2, variant & 2);
        restart(variant & 1);
        expect_first_standby();
    }
}

static void test_both_restart([[maybe_unused]] void **state)
{
    for (unsigned first = 0; first < 2; first++) {
        begin_sync(3, true);
        scenario_kill_daemon(!first);
        restart(first);
        scenario_run(3000);
        scenario_start_daemon(!first);
        expect_first_standby();
    }
}

static void test_copy_ends_without_the_owner([[maybe_unused]] void **state)
{
    begin_sync(3, true);
    run(SYNC_MS - 8000);
    scenario_kill_daemon(0);
    scenario_run(8000);
    assert_int_equal(scenario_qemu(0)->state, KMR_ENGINE_IN_SYNC);
    scenario_start_daemon(0);
    expect_first_standby();
}

static void test_wait_is_limited([[maybe_unused]] void **state)
{
    begin_sync(3, false);
    scenario_kill_daemon(1);
    scenario_run(KMR_RESTART_MS + 1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
}

/* With two nodes, the standby cannot be recorded without its kemarid. */
static void test_output_is_not_held([[maybe_unused]] void **state)
{
    begin_sync(2, false);
    run(SYNC_MS - 8000);
    scenario_kill_daemon(1);
    scenario_run(8000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    assert_false(scenario_qemu(0)->buffering);
}

/* R7: that release would let a recorded standby miss the guest's output. */
static void test_late_release_is_refused([[maybe_unused]] void **state)
{
    uint64_t late;

    begin_sync(3, false);
    late = sim.now_ms * 1000;
    restart(0);
    scenario_run(1000);
    assert_string_equal(scenario_pair(0)->peer_node, "node2");
    assert_true(scenario_qemu(0)->generation > late);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_either_restarts),
        cmocka_unit_test(test_both_restart),
        cmocka_unit_test(test_copy_ends_without_the_owner),
        cmocka_unit_test(test_wait_is_limited),
        cmocka_unit_test(test_output_is_not_held),
        cmocka_unit_test(test_late_release_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
