/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests R10, with a post-copy migration from node1 to node2. */
#include <string.h>

#include "tests/sim/scenario.h"
#include "core/ocf.h"
#include "core/postcopy.h"

enum { SOURCE, TARGET };

static char reason[KMR_REASON_MAX], source[KMR_UUID_MAX];

static int boot(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_step(SOURCE, &(struct kmr_event){ .type = KMR_EVENT_START,
                                               .start.nonpromotable = true });
    scenario_run(5000);
    strcpy(source, scenario_pair(SOURCE)->instance);
    return 0;
}

static void request(enum kmr_migration_mode mode)
{
    scenario_step(SOURCE,
                  &(struct kmr_event){ .type = KMR_EVENT_MIGRATE_TO,
                                       .migrate_to = { "node2", mode } });
}

static int migrate_to(void)
{
    return kmr_ocf_migrate_to(scenario_pair(SOURCE), source, "node2", reason);
}

static int migrate_from(void)
{
    return kmr_ocf_migrate_from(scenario_pair(TARGET), reason);
}

static int monitor_target(void)
{
    return kmr_ocf_monitor(scenario_pair(TARGET), false, reason);
}

/* The guest runs on the target, and lacks pages. */
static int switch_over(void **state)
{
    boot(state);
    request(KMR_MIGRATION_POSTCOPY);
    for (int i = 0; i < 100 && !strstr(scenario_log(), "took over"); i++) {
        scenario_run(100);
    }
    assert_true(scenario_qemu(TARGET)->running);
    assert_true(kmr_postcopy_is_serving(scenario_pair(SOURCE)));
    assert_int_equal(migrate_to(), KMR_OCF_PENDING);
    assert_int_equal(migrate_from(), KMR_OCF_PENDING);
    scenario_clear_log();
    return 0;
}

static void assert_completes(void)
{
    scenario_run(20000);
    assert_int_equal(migrate_to(), KMR_OCF_SUCCESS);
    assert_int_equal(migrate_from(), KMR_OCF_SUCCESS);
    assert_int_equal(sim.node[SOURCE].qemu, -1);
    assert_int_equal(sim.max_running, 1);
}

static void test_cut_link_has_no_timeout(void **state)
{
    (void)state;
    sim.repl[SOURCE]++;
    scenario_run(600000);
    scenario_expect("node1 post-copy is paused: repair the replication link to "
                    "node1\n");
    sim.repl[SOURCE]--;
    assert_completes();
}

static void test_reset_needs_all_pages(void **state)
{
    (void)state;
    assert_non_null(kmr_guest_fault_why_no_reset(scenario_pair(SOURCE)));
    assert_non_null(kmr_guest_fault_why_no_reset(scenario_pair(TARGET)));
    assert_completes();
    assert_null(kmr_guest_fault_why_no_reset(scenario_pair(TARGET)));
}

static void test_both_daemons_restart(void **state)
{
    (void)state;
    for (unsigned n = SOURCE; n <= TARGET; n++) {
        scenario_kill_daemon(n);
        scenario_start_daemon(n);
    }
    assert_completes();
}

static void test_stop_of_source_waits(void **state)
{
    (void)state;
    scenario_event(SOURCE, KMR_EVENT_STOP);
    assert_completes();
}

static void test_stop_of_source_keeps_its_timeout(void **state)
{
    (void)state;
    sim.repl[SOURCE]++;
    scenario_step(SOURCE, &(struct kmr_event){ .type = KMR_EVENT_STOP,
                                               .stop.shutdown_ms = 10000,
                                               .stop.end = KMR_END_DISABLED });
    scenario_run(11000);
    assert_int_equal(kmr_ocf_stop(scenario_pair(SOURCE), reason),
                     KMR_OCF_SUCCESS);
}

static void test_either_death_ends_both(void **state)
{
    for (unsigned n = SOURCE; n <= TARGET; n++) {
        switch_over(state);
        scenario_kill_qemu(n);
        scenario_run(5000);
        assert_int_equal(migrate_from(), KMR_OCF_ERR_GENERIC);
        assert_int_equal(kmr_pair_may_boot(scenario_pair(2)), KMR_BLOCKER_NONE);
    }
}

static void complete_without_event(void)
{
    struct sim_inst *target = scenario_qemu(TARGET);

    target->missing = 0;
    target->pages_ms = 0;
    target->postcopy = KMR_POSTCOPY_COMPLETED;
}

/* The event of the completion is lost, and the source dies before a poll. */
static void test_source_dies_after_last_page(void **state)
{
    (void)state;
    complete_without_event();
    scenario_kill_qemu(SOURCE);
    assert_completes();
}

/* The pending QUERY of a hung target times out. */
static void time_out_query(void)
{
    scenario_run(5000);
    assert_int_equal(monitor_target(), KMR_OCF_SUCCESS);
    sim.node[TARGET].script.hung = false;
    scenario_step(TARGET,
                  &(struct kmr_event){ .type = KMR_EVENT_DONE,
                                       .done.command = KMR_COMMAND_QUERY,
                                       .done.tag = scenario_pair(TARGET)->tag,
                                       .done.uncertain = true });
}

static void starve_target(void)
{
    sim.node[TARGET].script.hung = true;
    scenario_kill_qemu(SOURCE);
    time_out_query();
}

/* Pacemaker has started the target, instead of running migrate_from. */
static void adopt_hung_target(void)
{
    scenario_step(TARGET, &(struct kmr_event){ .type = KMR_EVENT_START,
                                               .start.nonpromotable = true });
    scenario_run(100);
    sim.node[TARGET].script.hung = true;
    scenario_kill_daemon(TARGET);
    scenario_start_daemon(TARGET);
}

/* After an aborted transition, Pacemaker may never run migrate_from. */
static void test_silent_target_fails_its_monitor(void **state)
{
    (void)state;
    starve_target();
    assert_int_equal(monitor_target(), KMR_OCF_ERR_GENERIC);
    assert_int_equal(migrate_from(), KMR_OCF_ERR_GENERIC);
    assert_int_equal(scenario_pair(TARGET)->phase, KMR_PHASE_DEGRADED);
}

static void test_silent_target_recovers_with_all_pages(void **state)
{
    (void)state;
    complete_without_event();
    starve_target();
    assert_completes();
    assert_int_equal(monitor_target(), KMR_OCF_SUCCESS);
}

static void test_adopted_silent_target_fails_its_monitor(void **state)
{
    (void)state;
    sim.node[TARGET].script.hung = true;
    scenario_kill_qemu(SOURCE);
    scenario_run(5000);
    adopt_hung_target();
    time_out_query();
    assert_int_equal(monitor_target(), KMR_OCF_ERR_GENERIC);
}

/* Its source is either alive, or no longer needed. */
static void test_adopted_silent_target_may_recover(void **state)
{
    for (int completed = 0; completed <= 1; completed++) {
        switch_over(state);
        if (completed) {
            assert_completes();
        }
        adopt_hung_target();
        time_out_query();
        assert_int_equal(monitor_target(), KMR_OCF_SUCCESS);
        assert_int_equal(kmr_pair_reason_code(scenario_pair(TARGET)),
                         KMR_REASON_GUEST_FAULT);
        assert_completes();
        assert_int_not_equal(kmr_pair_reason_code(scenario_pair(TARGET)),
                             KMR_REASON_GUEST_FAULT);
    }
}

static void test_failure_falls_back_to_precopy(void **state)
{
    (void)state;
    sim.node[SOURCE].script.sync_fails = true;
    request(KMR_MIGRATION_HYBRID);
    scenario_run(10000);
    assert_int_equal(migrate_to(), KMR_OCF_PENDING);
    sim.node[SOURCE].script.sync_fails = false;
    assert_completes();
    assert_int_equal(scenario_qemu(TARGET)->postcopy, KMR_POSTCOPY_NONE);
}

static void test_fallback_ends(void **state)
{
    (void)state;
    sim.node[SOURCE].script.sync_fails = true;
    request(KMR_MIGRATION_POSTCOPY);
    scenario_run(2 * KMR_FALLBACK_MS);
    assert_int_equal(migrate_to(), KMR_OCF_ERR_GENERIC);
    assert_true(scenario_qemu(SOURCE)->running);
}

static void test_red_node_is_left_by_postcopy(void **state)
{
    for (enum kmr_migration_mode mode = 0; mode < KMR_MIGRATION_INVALID;
         mode++) {
        boot(state);
        scenario_step(SOURCE, &(struct kmr_event){
                                  .type = KMR_EVENT_HEALTH,
                                  .health = { "node1", KMR_COLOR_RED } });
        request(mode);
        assert_int_equal(scenario_pair(SOURCE)->migration,
                         mode == KMR_MIGRATION_PRECOPY
                             ? mode
                             : KMR_MIGRATION_POSTCOPY);
        assert_completes();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_cut_link_has_no_timeout, switch_over),
        cmocka_unit_test_setup(test_reset_needs_all_pages, switch_over),
        cmocka_unit_test_setup(test_both_daemons_restart, switch_over),
        cmocka_unit_test_setup(test_stop_of_source_waits, switch_over),
        cmocka_unit_test_setup(test_stop_of_source_keeps_its_timeout,
                               switch_over),
        cmocka_unit_test(test_either_death_ends_both),
        cmocka_unit_test_setup(test_source_dies_after_last_page, switch_over),
        cmocka_unit_test_setup(test_silent_target_fails_its_monitor,
                               switch_over),
        cmocka_unit_test_setup(test_silent_target_recovers_with_all_pages,
                               switch_over),
        cmocka_unit_test_setup(test_adopted_silent_target_fails_its_monitor,
                               switch_over),
        cmocka_unit_test(test_adopted_silent_target_may_recover),
        cmocka_unit_test_setup(test_failure_falls_back_to_precopy, boot),
        cmocka_unit_test_setup(test_fallback_ends, boot),
        cmocka_unit_test(test_red_node_is_left_by_postcopy),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
