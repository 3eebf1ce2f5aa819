/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests that a guest outlives a demote and a stop for which nobody has asked,
 * and that Pacemaker gets results with which it can go on, also after the guest
 * has gone off without those actions.
 */
#include <string.h>

#include "tests/sim/scenario.h"
#include "core/guest_off.h"
#include "core/ocf.h"
#include "core/verdict.h"
#include "core/vm_state.h"

static char reason[KMR_REASON_MAX];

/* Sends an action that has no reason to end the guest, or to move it. */
static void recover(unsigned n, enum kmr_event_type type)
{
    scenario_step(n, &(struct kmr_event){ .type = type });
    assert_int_equal(type == KMR_EVENT_STOP
                         ? kmr_ocf_stop(scenario_pair(n), reason)
                         : kmr_ocf_demote(scenario_pair(n), reason),
                     KMR_OCF_SUCCESS);
}

static void stop_all(void)
{
    scenario_init(3);
    scenario_protect();
    recover(0, KMR_EVENT_DEMOTE);
    for (unsigned n = 0; n < 3; n++) {
        recover(n, KMR_EVENT_STOP);
    }
    scenario_run(600000);
}

static void test_pair_outlives_recovery(void **state)
{
    (void)state;
    stop_all();
    for (unsigned n = 0; n < 3; n++) {
        scenario_event(n, KMR_EVENT_START);
        assert_int_equal(kmr_ocf_start(scenario_pair(n), reason),
                         KMR_OCF_SUCCESS);
    }
    assert_int_equal(kmr_ocf_promotion_score(scenario_pair(0)),
                     KMR_SCORE_OWNER);
    scenario_event(0, KMR_EVENT_PROMOTE);
    assert_int_equal(kmr_ocf_monitor(scenario_pair(0), false, reason),
                     KMR_OCF_RUNNING_PROMOTED);
    assert_false(kmr_verdict_is_needed(scenario_pair(0)));
    assert_null(strstr(scenario_log(), "PROTECTED ->"));
}

static void test_stopped_pair_takes_over(void **state)
{
    (void)state;
    stop_all();
    scenario_kill_qemu(0);
    scenario_run(5000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
}

/* Pacemaker takes the VM for stopped, and promotes the third node. */
static void test_no_second_boot(void **state)
{
    (void)state;
    stop_all();
    scenario_event(2, KMR_EVENT_START);
    scenario_event(2, KMR_EVENT_PROMOTE);
    scenario_run(KMR_ELSEWHERE_MS + 100);
    assert_int_equal(kmr_ocf_promote(scenario_pair(2), reason),
                     KMR_OCF_ERR_GENERIC);
    assert_int_equal(sim.max_running, 1);
}

static void test_later_request_ends_guest(void **state)
{
    struct kmr_event event;

    (void)state;
    stop_all();
    assert_true(kmr_verdict_is_needed(scenario_pair(0)));
    assert_false(kmr_verdict_to_event(scenario_pair(0),
                                      &(struct kmr_event_stop){ 0 }, &event));
    assert_true(
        kmr_verdict_to_event(scenario_pair(0),
                             &(struct kmr_event_stop){ .end = KMR_END_TICKET },
                             &event));
    scenario_step(0, &event);
    scenario_run(5000);
    assert_non_null(strstr(scenario_log(), kmr_end_text(KMR_END_TICKET)));
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_STOPPED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_STOPPED);
}

/* The primary's host fails while the third node is off. */
static void test_last_copy_outlives_lost_quorum(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_power_off(2);
    scenario_power_off(0);
    scenario_run(5000);
    recover(1, KMR_EVENT_STOP);
    scenario_run(60000);
    scenario_power_on(2);
    scenario_confirm_fencing(0);
    scenario_run(10000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_null(strstr(scenario_log(), "BOOTING"));
}

/* A guest that should leave waits for a target, however long that takes. */
static void test_guest_waits_to_leave(void **state)
{
    (void)state;
    scenario_init(2);
    scenario_protect();
    scenario_event(1, KMR_EVENT_STOP);
    scenario_run(5000);
    scenario_step(0, &(struct kmr_event){ .type = KMR_EVENT_STOP,
                                          .stop.hand_over = true });
    scenario_event(0, KMR_EVENT_HANDOVER_TIMEOUT);
    scenario_run(600000);
    assert_true(kmr_pair_owns(scenario_pair(0)));
    scenario_event(1, KMR_EVENT_START);
    scenario_run(60000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_STOPPED);
}

static void begin_slow_shutdown(void)
{
    scenario_init(3);
    scenario_protect();
    sim.node[0].script.ignored_presses = 1000;
    scenario_step(0, &(struct kmr_event){ .type = KMR_EVENT_DEMOTE,
                                          .demote.end = KMR_END_DISABLED });
    scenario_run(100);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_SHUTTING_DOWN);
}

static void test_later_stop_limits_a_shutdown(void **state)
{
    (void)state;
    begin_slow_shutdown();
    scenario_step(0, &(struct kmr_event){ .type = KMR_EVENT_STOP,
                                          .stop.end = KMR_END_DISABLED,
                                          .stop.shutdown_ms = 20000 });
    scenario_run(21000);
    assert_int_equal(kmr_ocf_stop(scenario_pair(0), reason), KMR_OCF_SUCCESS);
}

static void test_late_handover_does_not_freeze_a_shutdown(void **state)
{
    (void)state;
    begin_slow_shutdown();
    scenario_engine(0, KMR_ENGINE_HANDED_OVER, "");
    scenario_run(1000);
    assert_non_null(strstr(scenario_log(), "DEGRADED -> SHUTTING_DOWN"));
}

/* The old QEMU may have held the press, or no checkpoint had it yet. */
static void test_press_that_a_takeover_loses_is_repeated(void **)
{
    begin_slow_shutdown();
    scenario_kill_qemu(0);
    scenario_run(1000);
    assert_int_equal(kmr_ocf_demote(scenario_pair(0), reason), KMR_OCF_SUCCESS);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    for (unsigned n = 0; n < 3; n++) {
        scenario_step(n, &(struct kmr_event){ .type = KMR_EVENT_STOP,
                                              .stop.end = KMR_END_DISABLED });
    }
    scenario_run(5000);
    assert_non_null(
        strstr(scenario_log(),
               "node2 SHUTTING_DOWN -> KILLING (the guest powered off)"));
}

/* Lets time pass, in which node 0 must look promoted and healthy. */
static void keep_role(unsigned ms)
{
    for (unsigned passed = 0; passed < ms; passed += 10) {
        int code = kmr_ocf_monitor(scenario_pair(0), false, reason);

        assert_true(code == KMR_OCF_RUNNING_PROMOTED ||
                    code == KMR_OCF_DEGRADED_PROMOTED);
        assert_int_equal(kmr_ocf_promotion_score(scenario_pair(0)),
                         KMR_SCORE_OWNER);
        scenario_run(10);
    }
}

static void turn_off(enum kmr_event_type type)
{
    scenario_init(3);
    scenario_protect();
    scenario_event(0, type);
    keep_role(5000);
    assert_int_equal(scenario_pair(1)->consensus.record.mode, KMR_MODE_DOWN);
    assert_true(kmr_guest_off_needs_verdict(scenario_pair(0)));
}

static void give_verdict(bool boot)
{
    scenario_step(0, &(struct kmr_event){ .type = KMR_EVENT_OFF_VERDICT,
                                          .off_verdict.boot = boot });
}

static void test_guest_boots_again_without_a_failure(void **state)
{
    (void)state;
    turn_off(KMR_EVENT_POWEROFF);
    give_verdict(true);
    keep_role(60000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
}

static void test_off_guest_waits_for_its_stop(void **state)
{
    (void)state;
    turn_off(KMR_EVENT_DESTROY);
    for (unsigned i = 0; i < 10; i++) {
        give_verdict(false);
        keep_role(KMR_OFF_MS - 1000);
    }
    scenario_event(0, KMR_EVENT_DEMOTE);
    give_verdict(true); /* This one comes too late. */
    scenario_run(5000);
    assert_int_equal(kmr_ocf_demote(scenario_pair(0), reason), KMR_OCF_SUCCESS);
    assert_null(strstr(scenario_log(), "BOOTING"));
}

static void assert_left_to_pacemaker(void)
{
    assert_int_equal(kmr_ocf_monitor(scenario_pair(0), false, reason),
                     KMR_OCF_NOT_RUNNING);
    assert_false(scenario_pair(0)->promote);
}

static void test_off_guest_fails_without_a_verdict(void **state)
{
    (void)state;
    turn_off(KMR_EVENT_POWEROFF);
    scenario_run(KMR_OFF_MS);
    assert_left_to_pacemaker();
}

static void test_blocked_boot_fails_in_time(void **state)
{
    (void)state;
    turn_off(KMR_EVENT_POWEROFF);
    scenario_power_off(1);
    scenario_power_off(2);
    give_verdict(true);
    scenario_run(KMR_OFF_MS + 1000);
    assert_left_to_pacemaker();
}

static void test_crash_is_a_failure(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_qemu(1);
    scenario_kill_qemu(0);
    scenario_run(5000);
    assert_false(kmr_guest_off_needs_verdict(scenario_pair(0)));
    assert_left_to_pacemaker();
}

static void test_release_is_a_stop(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(0, KMR_EVENT_RELEASED);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    scenario_event(2, KMR_EVENT_STOP);
    scenario_event(1, KMR_EVENT_STOP);
    scenario_run(5000);
    scenario_event(0, KMR_EVENT_RELEASED);
    scenario_run(1000);
    assert_int_equal(kmr_vm_state_of_pair(scenario_pair(1)),
                     KMR_VM_STATE_STOPPED);
    assert_false(kmr_guest_off_needs_verdict(scenario_pair(0)));
}

static void test_force_ends_a_shutdown(void **state)
{
    (void)state;
    begin_slow_shutdown();
    scenario_event(1, KMR_EVENT_DESTROY);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
    scenario_event(0, KMR_EVENT_DESTROY);
    scenario_run(1000);
    assert_int_equal(kmr_ocf_demote(scenario_pair(0), reason), KMR_OCF_SUCCESS);
    assert_null(strstr(scenario_log(), "TAKING_OVER"));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_pair_outlives_recovery),
        cmocka_unit_test(test_stopped_pair_takes_over),
        cmocka_unit_test(test_no_second_boot),
        cmocka_unit_test(test_later_request_ends_guest),
        cmocka_unit_test(test_last_copy_outlives_lost_quorum),
        cmocka_unit_test(test_guest_waits_to_leave),
        cmocka_unit_test(test_later_stop_limits_a_shutdown),
        cmocka_unit_test(test_late_handover_does_not_freeze_a_shutdown),
        cmocka_unit_test(test_press_that_a_takeover_loses_is_repeated),
        cmocka_unit_test(test_guest_boots_again_without_a_failure),
        cmocka_unit_test(test_off_guest_waits_for_its_stop),
        cmocka_unit_test(test_off_guest_fails_without_a_verdict),
        cmocka_unit_test(test_blocked_boot_fails_in_time),
        cmocka_unit_test(test_crash_is_a_failure),
        cmocka_unit_test(test_release_is_a_stop),
        cmocka_unit_test(test_force_ends_a_shutdown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
