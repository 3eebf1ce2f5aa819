/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests Pacemaker's stop, demote and promote actions at awkward moments. None
 * of them may terminate a guest that should keep running.
 */
#include <string.h>

#include "tests/sim/scenario.h"
#include "core/ocf.h"
#include "core/text.h"

/* Moves the guest to node2 by stopping the resource on node1. */
static void move_away(void)
{
    scenario_init(3);
    scenario_protect();
    scenario_stop_for_move(0);
    scenario_run(5000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
}

/* A stop hands the guest over if the resource stays started elsewhere. */
static void test_stop_hands_over(void **state)
{
    (void)state;
    move_away();
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_STOPPED);
    assert_int_equal(kmr_ocf_promotion_score(scenario_pair(0)),
                     KMR_SCORE_NEVER);
    assert_null(strstr(scenario_log(), "SHUTTING_DOWN"));
    assert_int_equal(sim.max_running, 1);
}

static void test_stop_waits_for_an_absent_peer(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(2, KMR_EVENT_STOP);
    scenario_kill_daemon(1);
    scenario_run(100);
    scenario_stop_for_move(0);
    scenario_run(30000);
    assert_true(kmr_pair_owns(scenario_pair(0)));
    assert_null(strstr(scenario_log(), "SHUTTING_DOWN"));
}

/*
 * The nodes stop one after another. The last shuts the guest down gracefully.
 */
static void test_cluster_stops(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_stop_for_move(0);
    scenario_run(300);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    scenario_event(2, KMR_EVENT_STOP);
    scenario_stop_for_move(1);
    scenario_run(5000);
    assert_non_null(
        strstr(scenario_log(),
               "node2 SHUTTING_DOWN -> KILLING (the guest powered"));
    assert_int_equal(scenario_pair(1)->consensus.record.mode, KMR_MODE_DOWN);
    assert_true(kmr_ocf_promotion_score(scenario_pair(0)) == KMR_SCORE_NONE);
}

/* A booting guest ignores the power button at first. */
static void test_power_button_is_repeated(void **state)
{
    struct kmr_event stop = { .type = KMR_EVENT_STOP,
                              .stop.shutdown_ms = 90000,
                              .stop.end = KMR_END_DISABLED };

    (void)state;
    scenario_init(3);
    scenario_protect();
    sim.node[0].script.ignored_presses = 4;
    scenario_step(0, &stop);
    scenario_run(15000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_SHUTTING_DOWN);
    scenario_run(10000);
    assert_non_null(strstr(scenario_log(), "(the guest powered off)"));

    /* A guest that never reacts is killed after the timeout. */
    scenario_init(3);
    scenario_protect();
    sim.node[0].script.ignored_presses = 1000;
    scenario_step(0, &stop);
    scenario_run(89000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_SHUTTING_DOWN);
    scenario_run(2000);
    assert_non_null(
        strstr(scenario_log(), "(the guest did not power off in time)"));
}

/* The guest's writes must be released, so that it can finish its shutdown. */
static void test_standby_lost_during_shutdown(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    sim.node[0].script.ignored_presses = 2;
    scenario_event(0, KMR_EVENT_DEMOTE);
    scenario_run(1000);
    scenario_kill_qemu(1);
    scenario_run(20000);
    assert_non_null(strstr(scenario_log(), "node1 SHUTTING_DOWN -> HOLDING"));
    assert_non_null(strstr(scenario_log(), "(the guest powered off)"));
}

/* A shutdown cancels a synchronization, so that no output stays held. */
static void test_shut_down_while_syncing(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    sim.node[0].script.hung = true;
    scenario_event(1, KMR_EVENT_START);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_SYNCING);
    sim.node[0].script.hung = false;
    scenario_event(0, KMR_EVENT_DEMOTE);
    scenario_run(1000);
    assert_non_null(strstr(scenario_log(), "node1 SYNCING -> DEGRADED"));
    assert_non_null(strstr(scenario_log(), "(the guest powered off)"));
}

static void progress(unsigned percent, bool disks)
{
    for (unsigned i = 0; i < 2; i++) {
        struct kmr_event event = { .type = KMR_EVENT_PROGRESS,
                                   .progress.advanced = disks,
                                   .progress.percent = percent };

        scenario_step(i, &event);
    }
}

/* A synchronization may take any time, as long as it makes progress. */
static void test_slow_sync_continues(void **state)
{
    uint32_t timeout_ms = kmr_timeouts_default().sync_stall_ms;

    (void)state;
    scenario_init(2);
    sim.node[0].script.sync_stalls = true;
    sim.node[1].script.load_stalls = true;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    for (unsigned step = 1; step < 15; step++) {
        /* At the end only the disks advance, by less than one percent. */
        progress(step < 10 ? step : 9, step >= 10);
        scenario_run(timeout_ms - 1000);
        assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_SYNCING);
        assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_STANDBY_SYNCING);
    }
    assert_null(strstr(scenario_log(), "node1 SYNCING -> "));
    progress(9, false); /* There is no more progress. */
    scenario_run(2000);
    assert_non_null(strstr(scenario_log(), "node1 SYNCING -> "));
}

/* Until all memory has arrived, only the owner's reports show progress. */
static void test_standby_waits_for_large_guest(void **state)
{
    uint32_t timeout_ms = kmr_timeouts_default().standby_ready_ms;

    (void)state;
    scenario_init(2);
    sim.node[0].script.sync_stalls = true;
    sim.node[1].script.sync_unreported = true;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    for (uint32_t ms = 0; ms < 3 * timeout_ms; ms += KMR_PROGRESS_MS) {
        progress(0, false);
        scenario_run(KMR_PROGRESS_MS);
    }
    assert_null(strstr(scenario_log(), "KILLING"));
    scenario_run(timeout_ms + KMR_PROGRESS_MS);
    assert_non_null(
        strstr(scenario_log(),
               "KILLING (timed out waiting for the primary's stream)"));
}

/* The primary dies while the standby's new kemarid waits for its query. */
static void test_event_while_adopting(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.unsolicited = true,
                               .engine.role = KMR_ENGINE_ROLE_STANDBY,
                               .engine.state = KMR_ENGINE_PRIMARY_LOST };

    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_daemon(1);
    sim.node[1].script.hung = true;
    scenario_start_daemon(1);
    scenario_run(10);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_ADOPTING);
    scenario_step(1, &event);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_ADOPTING);
}

static void set_unmanaged(unsigned node, bool exists)
{
    struct kmr_event event = { .type = KMR_EVENT_UNMANAGED,
                               .unmanaged.exists = exists };

    scenario_step(node, &event);
}

/* While an unmanaged domain has the VM's name, no node may be promoted. */
static void test_unmanaged_domain_blocks_boot(void **state)
{
    char reason[KMR_REASON_MAX];

    (void)state;
    for (unsigned where = 0; where < 3; where++) {
        scenario_init(3);
        for (unsigned i = 0; i < 3; i++) {
            scenario_event(i, KMR_EVENT_START);
        }
        scenario_run(100);
        assert_int_equal(kmr_ocf_promotion_score(scenario_pair(0)),
                         KMR_SCORE_MEMBER);
        set_unmanaged(where, true);
        scenario_run(100);
        for (unsigned i = 0; i < 3; i++) {
            assert_int_equal(kmr_ocf_promotion_score(scenario_pair(i)),
                             KMR_SCORE_NEVER);
        }
        scenario_event(0, KMR_EVENT_PROMOTE);
        scenario_run(60000);
        assert_int_equal(sim.max_running, 0);
        assert_int_equal(kmr_ocf_promote(scenario_pair(0), reason),
                         KMR_OCF_PENDING);
        assert_non_null(strstr(reason, sim.node[where].name));
        set_unmanaged(where, false);
        scenario_run(1000);
        assert_true(kmr_pair_owns(scenario_pair(0)));
    }
}

/*
 * Pacemaker may not act for hours after a takeover, for example in maintenance
 * mode. Monitors keep reporting the old roles, and the scores show the new
 * ones.
 */
static void test_monitor_keeps_old_roles(void **state)
{
    char reason[KMR_REASON_MAX];

    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_qemu(0);
    scenario_run(3600000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_int_equal(kmr_ocf_monitor(scenario_pair(0), false, reason),
                     KMR_OCF_DEGRADED_PROMOTED);
    assert_int_equal(kmr_ocf_monitor(scenario_pair(1), false, reason),
                     KMR_OCF_SUCCESS);
    assert_true(kmr_ocf_promotion_score(scenario_pair(1)) >
                kmr_ocf_promotion_score(scenario_pair(0)));
}

/* If a score fell during an adoption, Pacemaker would move the guest. */
static void test_adoption_keeps_scores(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        int32_t score;

        scenario_init(3);
        scenario_protect();
        score = kmr_ocf_promotion_score(scenario_pair(i));
        sim.node[i].script.hung = true;
        scenario_kill_daemon(i);
        scenario_start_daemon(i);
        assert_int_equal(scenario_pair(i)->phase, KMR_PHASE_ADOPTING);
        assert_int_equal(kmr_ocf_promotion_score(scenario_pair(i)), score);
    }
}

/*
 * Corosync is upgraded on the owner's node, in maintenance mode. The stream is
 * intact, so the standby does not take over.
 */
static void test_owner_leaves_corosync(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_daemon(0);
    sim.cluster[0] = 1;
    sim_corosync_reform(&sim);
    scenario_run(10000);
    scenario_expect("");
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
}

static int promote_result(unsigned node)
{
    char reason[KMR_REASON_MAX];

    return kmr_ocf_promote(scenario_pair(node), reason);
}

/* Pacemaker promotes the node that it has just demoted. */
static void test_promote_before_invitation(void **state)
{
    (void)state;
    move_away();
    scenario_event(0, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(10000);
    assert_int_equal(promote_result(0), KMR_OCF_SUCCESS);
    assert_int_equal(sim.max_running, 1);
}

static void test_promote_of_a_third_node(void **state)
{
    (void)state;
    move_away();
    scenario_event(2, KMR_EVENT_START);
    scenario_run(5000);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(KMR_ELSEWHERE_MS + 100);
    assert_int_equal(promote_result(0), KMR_OCF_ERR_GENERIC);
    assert_string_equal(
        scenario_pair(0)->failure,
        "the VM already runs on node2, and its standby on node3");
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_PROTECTED);
}

/* The owner's kemarid is offline for 5 s, and misses the first request. */
static void promote_while_owner_offline(uint32_t timeout_ms)
{
    struct kmr_event event = { .type = KMR_EVENT_PROMOTE,
                               .promote.timeout_ms = timeout_ms };

    scenario_init(3);
    scenario_protect();
    scenario_kill_daemon(0);
    scenario_step(1, &event);
    scenario_run(5000);
    scenario_start_daemon(0);
    scenario_run(10000);
}

static void test_promote_asks_again(void **state)
{
    (void)state;
    promote_while_owner_offline(60000);
    assert_int_equal(promote_result(1), KMR_OCF_SUCCESS);
}

/* After half of its timeout, a promote neither moves nor boots the guest. */
static void test_promote_expires(void **state)
{
    (void)state;
    promote_while_owner_offline(8000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    scenario_event(0, KMR_EVENT_POWEROFF);
    scenario_run(10000);
    assert_int_equal(scenario_pair(1)->consensus.record.mode, KMR_MODE_DOWN);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_stop_hands_over),
        cmocka_unit_test(test_stop_waits_for_an_absent_peer),
        cmocka_unit_test(test_cluster_stops),
        cmocka_unit_test(test_power_button_is_repeated),
        cmocka_unit_test(test_standby_lost_during_shutdown),
        cmocka_unit_test(test_shut_down_while_syncing),
        cmocka_unit_test(test_slow_sync_continues),
        cmocka_unit_test(test_standby_waits_for_large_guest),
        cmocka_unit_test(test_event_while_adopting),
        cmocka_unit_test(test_unmanaged_domain_blocks_boot),
        cmocka_unit_test(test_monitor_keeps_old_roles),
        cmocka_unit_test(test_adoption_keeps_scores),
        cmocka_unit_test(test_owner_leaves_corosync),
        cmocka_unit_test(test_promote_before_invitation),
        cmocka_unit_test(test_promote_of_a_third_node),
        cmocka_unit_test(test_promote_asks_again),
        cmocka_unit_test(test_promote_expires),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
