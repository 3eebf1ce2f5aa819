/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests a cluster in which some nodes refuse the messages of the others. */
#include <string.h>

#include "core/ocf.h"
#include "tests/sim/scenario.h"

#define NODES 3u
#define SETTLE_MS 60000u

/* Restarts a node's kemarid in another release. */
static void install(unsigned n, bool too_old)
{
    scenario_kill_daemon(n);
    sim.node[n].script.too_old = too_old;
    scenario_start_daemon(n);
    scenario_run(SETTLE_MS);
}

static void init_old_cluster(void)
{
    scenario_init(NODES);
    for (unsigned n = 0; n < NODES; n++) {
        sim.node[n].script.too_old = true;
    }
}

static void expect_qemus(const struct sim_inst *primary,
                         const struct sim_inst *standby)
{
    assert_ptr_equal(scenario_qemu(0), primary);
    assert_ptr_equal(scenario_qemu(1), standby);
    assert_int_equal(primary->state, KMR_ENGINE_PROTECTED);
    assert_int_equal(standby->state, KMR_ENGINE_SYNCHRONIZED);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
}

static void test_guest_runs_on_in_each_order(void **state)
{
    (void)state;
    for (unsigned order = 0; order < 2 * NODES; order++) {
        const struct sim_inst *primary, *standby;

        init_old_cluster();
        scenario_protect();
        primary = scenario_qemu(0);
        standby = scenario_qemu(1);
        for (unsigned i = 0; i < NODES; i++) {
            unsigned n = (order / 2 + i * (1 + order % 2)) % NODES;

            install(n, false);
            assert_int_equal(kmr_pair_has_refused_peer(scenario_pair(n)),
                             i + 1 < NODES);
            expect_qemus(primary, standby);
        }
    }
}

/* The two new nodes are a majority, and no record tells them of the guest. */
static void test_unseen_guest_is_not_booted_again(void **state)
{
    (void)state;
    init_old_cluster();
    scenario_protect();
    for (unsigned n = 1; n < NODES; n++) {
        scenario_power_off(n);
        sim.node[n].has_file = false;
        sim.node[n].script.too_old = false;
    }
    for (unsigned n = 1; n < NODES; n++) {
        scenario_power_on(n);
        scenario_event(n, KMR_EVENT_START);
    }
    scenario_run(SETTLE_MS);
    assert_int_equal(scenario_pair(1)->consensus.record.generation, 0);
    assert_int_equal(kmr_ocf_promotion_score(scenario_pair(1)),
                     KMR_SCORE_NEVER);
    scenario_event(1, KMR_EVENT_PROMOTE);
    scenario_run(5000);
    assert_non_null(strstr(scenario_log(),
                           "node2 waits to boot: a node runs Kemari 0.2 or "
                           "older; upgrade it to 0.3 first"));
    scenario_event(1, KMR_EVENT_FORCE_BOOT);
    scenario_run(SETTLE_MS);
    assert_non_null(strstr(scenario_log(), "node2 force-boot refused: a node"));
    assert_int_equal(scenario_pair(1)->consensus.record.generation, 0);
    assert_false(kmr_phase_has_qemu(scenario_pair(1)->phase));
    assert_true(kmr_pair_owns(scenario_pair(0)));
}

static void test_boot_follows_the_upgrade(void **state)
{
    (void)state;
    scenario_init(NODES);
    install(2, true);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(5000);
    assert_false(kmr_phase_has_qemu(scenario_pair(0)->phase));
    install(2, false);
    assert_true(kmr_pair_owns(scenario_pair(0)));
}

static void test_majority_still_takes_over(void **state)
{
    (void)state;
    scenario_init(NODES);
    scenario_protect();
    install(2, true);
    scenario_kill_qemu(0);
    scenario_run(SETTLE_MS);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_PROTECTED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_guest_runs_on_in_each_order),
        cmocka_unit_test(test_unseen_guest_is_not_booted_again),
        cmocka_unit_test(test_boot_follows_the_upgrade),
        cmocka_unit_test(test_majority_still_takes_over),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
