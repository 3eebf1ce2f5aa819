/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the recovery from I/O errors, panics and other guest faults. */
#include <string.h>

#include "tests/sim/scenario.h"
#include "tests/sim/stall.h"

static const char handover_log[] =
    "node1 PROTECTED -> HANDING_OVER (I/O error on virtio-disk0)\n"
    "node1 HANDING_OVER -> HANDED_OVER (the standby has the final "
    "checkpoint)\n"
    "node2 SYNCHRONIZED -> CLAIMED (the cluster chose this QEMU as the new "
    "primary)\n"
    "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the disks "
    "any more)\n"
    "node1 HANDED_OVER -> KILLING (handed over)\n"
    "node1 KILLING -> IDLE (QEMU is dead)\n"
    "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n";

static void protect(struct kmr_guest_policy policy)
{
    scenario_init(2);
    scenario_pair(0)->policy = scenario_pair(1)->policy = policy;
    scenario_protect();
}

/* Completes the command that the hung QEMU on node 0 has ignored. */
static void complete_command(enum kmr_command command, bool ok)
{
    struct kmr_event event = { .type = KMR_EVENT_DONE,
                               .done.command = command };

    event.done.tag = scenario_pair(0)->tag;
    event.done.ok = ok;
    strcpy(event.reason, ok ? "" : "no");
    scenario_step(0, &event);
}

/* Returns how often `what` occurs in the log. */
static unsigned count(const char *what)
{
    unsigned n = 0;

    for (const char *at = strstr(scenario_log(), what); at;
         at = strstr(at + 1, what)) {
        n++;
    }
    return n;
}

/* Runs until node `owner` is the owner of a protected pair. */
static void await_protected(unsigned owner)
{
    for (unsigned i = 0; i < 100; i++) {
        if (scenario_pair(owner)->phase == KMR_PHASE_PROTECTED) {
            return;
        }
        scenario_run(100);
    }
    fail_msg("not protected:\n%s", scenario_log());
}

/* ---- I/O errors ---- */

/* The guest moves to the standby, which retries the failed request. */
static void test_io_error_hands_over(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(100);
    scenario_expect_next("node1 I/O error on virtio-disk0\n");
    scenario_expect_next(handover_log);
    assert_int_equal(sim.max_running, 1);
}

/* If both paths fail, the guest moves back once, and then stays for a while. */
static void test_both_paths_fail(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    sim.node[0].script.retry_fails = sim.node[1].script.retry_fails = true;
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(100);
    scenario_clear_log();
    scenario_guest(1, KMR_RUN_IO_ERROR, "virtio-disk0");
    assert_string_equal(kmr_pair_reason(scenario_pair(1)),
                        "I/O error on virtio-disk0");
    while (scenario_pair(0)->phase != KMR_PHASE_DEGRADED) {
        scenario_run(10);
        assert_in_range(sim.now_ms, 0, 60000);
    }
    assert_int_equal(count("PROTECTED -> HANDING_OVER"), 1);
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_clear_log();
    await_protected(0);
    scenario_run(9000);
    assert_int_equal(count("HANDING_OVER"), 0);
    /* The retries are 1, 1, 2 and 4 s apart. */
    assert_int_equal(count("retrying the request"), 4);
    /* The path recovers. */
    sim.node[0].script.retry_fails = false;
    scenario_run(8000);
    assert_int_equal(count("the guest runs again"), 1);
    assert_string_not_equal(kmr_pair_reason(scenario_pair(0)),
                            "I/O error on virtio-disk0");
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(sim.max_running, 1);
}

/* After a while, the other node's path may have recovered. */
static void test_later_error_hands_over_again(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(100);
    await_protected(1);
    scenario_event(1, KMR_EVENT_HANDOVER);
    scenario_run(1000);
    await_protected(0);
    scenario_run(KMR_IO_HANDOVER_INTERVAL_MS);
    scenario_clear_log();
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(100);
    scenario_expect_next("node1 I/O error on virtio-disk0\n");
    scenario_expect_next(handover_log);
}

/* The next attempt follows after one second. */
static void test_failed_handover_is_retried(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    sim.node[0].script.hung = sim.node[0].script.retry_fails = true;
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(100);
    scenario_expect(
        "node1 I/O error on virtio-disk0\n"
        "node1 PROTECTED -> HANDING_OVER (I/O error on virtio-disk0)\n");
    sim.node[0].script.hung = false;
    complete_command(KMR_COMMAND_HANDOVER, false);
    scenario_run(900);
    scenario_expect("node1 HANDING_OVER -> PROTECTED (no)\n"
                    "node1 I/O error on virtio-disk0: retrying the request\n");
    scenario_run(200);
    scenario_expect_next(handover_log);
}

static void hit_bad_sector(unsigned node)
{
    struct kmr_event event = {
        .type = KMR_EVENT_GUEST,
        .guest = { .state = KMR_RUN_IO_ERROR, .bad_sector = true },
    };

    scenario_clear_log();
    sim.faults.guest_faults = true;
    scenario_qemu(node)->bad_sector = true;
    scenario_qemu(node)->running = false;
    scenario_qemu(node)->run = KMR_RUN_IO_ERROR;
    scenario_step(node, &event);
    scenario_run(2 * KMR_BAD_SECTOR_RETRY_MS);
}

/* Each replica has a sector that no rewrite repairs. The guest uses both. */
static void test_bad_sectors_move_the_guest_only_so_often(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    for (unsigned i = 0; i < 2 * KMR_BAD_SECTOR_HANDOVERS_MAX; i++) {
        hit_bad_sector(i % 2);
        await_protected(1 - i % 2);
        assert_int_equal(count("retrying the request"), 0);
    }
    for (unsigned i = 0; i < 10; i++) {
        hit_bad_sector(0);
        assert_int_equal(count("the guest runs again"), 1);
        scenario_run(KMR_IO_HANDOVER_INTERVAL_MS);
        assert_int_equal(count("HANDING_OVER"), 0);
    }
    scenario_pair(0)->sector_moved_ms -= KMR_BAD_SECTOR_RESET_MS;
    hit_bad_sector(0);
    await_protected(1);
}

/* The guest gets the error only if the handover does not come about. */
static void test_bad_sector_awaits_the_probe_of_the_standby(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    sim_stall_storage(&sim, 1, true);
    hit_bad_sector(0);
    scenario_run(KMR_RECOVERY_WAIT_MS - 1000);
    assert_false(scenario_qemu(0)->running);
    scenario_run(1000);
    assert_true(scenario_qemu(0)->running);
}

static void boot_without_standby(struct kmr_guest_policy policy)
{
    scenario_init(1);
    scenario_pair(0)->policy = policy;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
}

static void test_report_policy(void **state)
{
    struct kmr_guest_policy policy = kmr_guest_policy_default();

    (void)state;
    policy.io_error = KMR_RECOVERY_REPORT;
    boot_without_standby(policy);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    scenario_clear_log();
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(10);
    scenario_expect_next(
        "node1 I/O error on virtio-disk0\n"
        "node1 I/O error on virtio-disk0: reporting the error to the guest\n"
        "node1 the guest runs again\n");
    /*
     * Later errors stop the guest again, because a standby may exist by then.
     */
    scenario_run(KMR_REPORT_MS - 100);
    assert_true(scenario_pair(0)->fault.report_ms != 0);
    scenario_run(200);
    assert_true(scenario_pair(0)->fault.report_ms == 0);
    assert_int_equal(count("retrying the request"), 0);
}

/* The error may come from storage fencing, which the guest must not see. */
static void test_reserved_never_reports(void **state)
{
    struct kmr_guest_policy policy = kmr_guest_policy_default();

    (void)state;
    policy.io_error = KMR_RECOVERY_REPORT;
    protect(policy);
    scenario_pair(0)->consensus.record.reserved = true;
    scenario_pair(0)->io_moved_ms = sim.now_ms; /* so it does not hand over */
    sim.node[0].script.retry_fails = true;
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(2 * KMR_RECOVERY_WAIT_MS);
    assert_int_not_equal(count("retrying the request"), 0);
    assert_int_equal(count("reporting the error to the guest"), 0);
}

/* QEMU has no timer for reporting, so a restarted kemarid must turn it off. */
static void test_reporting_ends_after_restart(void **state)
{
    struct kmr_guest_policy policy = kmr_guest_policy_default();

    (void)state;
    policy.io_error = KMR_RECOVERY_REPORT;
    boot_without_standby(policy);
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(10);
    assert_true(scenario_qemu(0)->reports_errors);
    scenario_kill_daemon(0);
    scenario_run(1000);
    scenario_start_daemon(0);
    scenario_run(KMR_REPORT_MS - 100);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    assert_true(scenario_qemu(0)->reports_errors);
    scenario_run(2000);
    assert_false(scenario_qemu(0)->reports_errors);

    /* It does so at once if the policy has changed. */
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_run(2000);
    assert_true(scenario_qemu(0)->reports_errors);
    scenario_kill_daemon(0);
    scenario_pair(0)->policy = kmr_guest_policy_default();
    scenario_start_daemon(0);
    scenario_run(5000);
    assert_false(scenario_qemu(0)->reports_errors);

    /* If QEMU refuses the command, the retries back off. */
    scenario_kill_daemon(0);
    scenario_pair(0)->policy = policy;
    scenario_start_daemon(0);
    scenario_run(KMR_REPORT_MS - 100);
    sim.node[0].script.hung = true;
    scenario_clear_log();
    for (unsigned i = 0; i < 300; i++) {
        scenario_run(1000);
        if (scenario_pair(0)->command == KMR_COMMAND_RETRY_IO) {
            complete_command(KMR_COMMAND_RETRY_IO, false);
        }
    }
    assert_in_range(count("no\n"), 8, 12);
}

static void test_stop_policy(void **state)
{
    struct kmr_guest_policy policy = kmr_guest_policy_default();

    (void)state;
    policy.panic = KMR_RECOVERY_STOP;
    boot_without_standby(policy);
    scenario_clear_log();
    scenario_guest(0, KMR_RUN_PANICKED, "");
    scenario_run(100);
    scenario_expect("node1 the guest panicked\n"
                    "node1 DEGRADED -> KILLING (the guest panicked)\n"
                    "node1 KILLING -> IDLE (QEMU is dead)\n");
    assert_int_equal(scenario_pair(0)->consensus.record.mode, KMR_MODE_DOWN);
}

/* ---- Crashes ---- */

/*
 * A panicked guest is restarted in place, because the standby has the same
 * memory. Repeated restarts back off.
 */
static void test_panic(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    scenario_guest(0, KMR_RUN_PANICKED, "");
    scenario_run(10);
    scenario_expect("node1 the guest panicked\n"
                    "node1 the guest panicked: restarting the guest\n"
                    "node1 the guest runs again\n");
    scenario_run(5000);
    scenario_guest(0, KMR_RUN_PANICKED, "");
    scenario_run(900);
    scenario_expect("node1 the guest panicked\n");
    scenario_run(200);
    scenario_expect("node1 the guest panicked: restarting the guest\n"
                    "node1 the guest runs again\n");
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    /* The backoff is reset when the guest has run for a while. */
    scenario_run(KMR_FAULT_RESET_MS);
    scenario_guest(0, KMR_RUN_PANICKED, "");
    scenario_run(10);
    assert_int_equal(count("restarting the guest"), 1);
}

static void test_panic_held(void **state)
{
    struct kmr_guest_policy policy = kmr_guest_policy_default();

    (void)state;
    policy.panic = KMR_RECOVERY_HOLD;
    protect(policy);
    scenario_guest(0, KMR_RUN_PANICKED, "");
    scenario_run(200000);
    scenario_expect("node1 the guest panicked\n");
    scenario_guest(0, KMR_RUN_RUNNING, "");
    scenario_expect("node1 the guest runs again\n");
}

static void test_reset_resumes_held_guest(void **state)
{
    struct kmr_guest_policy policy = kmr_guest_policy_default();

    (void)state;
    policy.watchdog = KMR_RECOVERY_HOLD;
    protect(policy);
    scenario_guest(0, KMR_RUN_WATCHDOG, "");
    scenario_event(0, KMR_EVENT_RESET);
    scenario_run(10000);
    scenario_expect("node1 the guest's watchdog expired\n"
                    "node1 an operator resets the guest\n"
                    "node1 the guest runs again\n");
    assert_true(scenario_pair(0)->fault.reset_done);
    /* That success does not count for the next reset. */
    sim.node[0].script.hung = true;
    scenario_event(0, KMR_EVENT_RESET);
    assert_false(scenario_pair(0)->fault.reset_done);
    complete_command(KMR_COMMAND_RESTART, false);
    assert_false(scenario_pair(0)->fault.reset_done);
    assert_int_equal(scenario_pair(0)->command, KMR_COMMAND_NONE);
}

/* A standby, a paused guest and one that is being handed over stay stopped. */
static void test_reset_is_refused(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    scenario_event(1, KMR_EVENT_RESET);
    scenario_guest(0, KMR_RUN_PAUSED, "");
    scenario_event(0, KMR_EVENT_RESET);
    scenario_guest(0, KMR_RUN_RUNNING, "");
    scenario_event(0, KMR_EVENT_HANDOVER);
    for (unsigned ms = 0; ms < 100; ms++) {
        if (!scenario_pair(0)->handover_wanted) {
            scenario_event(0, KMR_EVENT_RESET);
        }
        scenario_run(1);
    }
    await_protected(1);
    assert_int_equal(count("resets the guest"), 0);
}

static void begin_endless_dump(void)
{
    struct kmr_guest_policy policy = kmr_guest_policy_default();

    policy.dump = true;
    protect(policy);
    sim.node[0].script.hung = true;
    scenario_guest(0, KMR_RUN_WATCHDOG, "");
}

static void test_dump_first(void **state)
{
    (void)state;
    begin_endless_dump();
    scenario_run(500000);
    scenario_expect(
        "node1 the guest's watchdog expired\n"
        "node1 the guest's watchdog expired: dumping the guest's memory\n");
    /* The guest is restarted even if the dump fails. */
    sim.node[0].script.hung = false;
    complete_command(KMR_COMMAND_DUMP, false);
    scenario_run(10);
    scenario_expect("node1 no\n"
                    "node1 the guest's watchdog expired: restarting the guest\n"
                    "node1 the guest runs again\n");
    /* The same fault is dumped again only after a minute of normal running. */
    scenario_guest(0, KMR_RUN_WATCHDOG, "");
    scenario_run(2000);
    assert_int_equal(count("dumping"), 0);
    assert_int_equal(count("restarting the guest"), 1);
    scenario_guest(0, KMR_RUN_PANICKED, "");
    scenario_run(5000);
    assert_int_equal(count("dumping"), 1);
    scenario_run(KMR_FAULT_RESET_MS);
    scenario_guest(0, KMR_RUN_PANICKED, "");
    scenario_run(5000);
    assert_int_equal(count("dumping"), 2);
}

/* The standby takes over, because its checkpoint predates the error. */
static void test_internal_error(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    scenario_guest(0, KMR_RUN_INTERNAL_ERROR, "");
    scenario_run(100);
    scenario_expect_next(
        "node1 QEMU stopped with an internal error\n"
        "node2 SYNCHRONIZED -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n");
    scenario_run(500);
    assert_int_equal(count("node2 TAKING_OVER -> DEGRADED"), 1);
    assert_int_equal(sim.max_running, 1);
    /* Without a standby, the guest is restarted. */
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_DEGRADED);
    scenario_guest(1, KMR_RUN_INTERNAL_ERROR, "");
    scenario_run(10);
    assert_int_equal(
        count(
            "node2 QEMU stopped with an internal error: restarting the guest"),
        1);
}

static void test_fault_is_cleared_with_qemu(void **state)
{
    (void)state;
    protect(kmr_guest_policy_default());
    sim.node[0].script.retry_fails = true;
    scenario_kill_qemu(1);
    scenario_run(300);
    scenario_guest(0, KMR_RUN_IO_ERROR, "virtio-disk0");
    scenario_kill_qemu(0);
    scenario_run(100);
    assert_int_equal(scenario_pair(0)->fault.run, KMR_RUN_UNKNOWN);
    assert_string_equal(scenario_pair(0)->fault_text, "");
}

static void test_stop_ends_a_dump(void **state)
{
    (void)state;
    begin_endless_dump();
    assert_int_equal(scenario_pair(0)->command, KMR_COMMAND_DUMP);
    scenario_event(0, KMR_EVENT_STOP);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_KILLING);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_io_error_hands_over),
        cmocka_unit_test(test_bad_sectors_move_the_guest_only_so_often),
        cmocka_unit_test(test_bad_sector_awaits_the_probe_of_the_standby),
        cmocka_unit_test(test_both_paths_fail),
        cmocka_unit_test(test_later_error_hands_over_again),
        cmocka_unit_test(test_failed_handover_is_retried),
        cmocka_unit_test(test_report_policy),
        cmocka_unit_test(test_reserved_never_reports),
        cmocka_unit_test(test_reporting_ends_after_restart),
        cmocka_unit_test(test_stop_policy),
        cmocka_unit_test(test_panic),
        cmocka_unit_test(test_panic_held),
        cmocka_unit_test(test_reset_resumes_held_guest),
        cmocka_unit_test(test_reset_is_refused),
        cmocka_unit_test(test_dump_first),
        cmocka_unit_test(test_internal_error),
        cmocka_unit_test(test_fault_is_cleared_with_qemu),
        cmocka_unit_test(test_stop_ends_a_dump),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
