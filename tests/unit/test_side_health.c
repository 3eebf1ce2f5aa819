/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests which side gives way when storage hangs or a main loop is blocked. */
#include <string.h>

#include "core/message.h"
#include "tests/sim/daemon.h"
#include "tests/sim/scenario.h"
#include "tests/sim/stream.h"

enum disks { SHARED, REPLICATED, RESERVED };

static void protect(enum disks disks)
{
    scenario_init(3);
    sim.replicated = disks == REPLICATED;
    sim.reserved = disks == RESERVED;
    sim.faults.stalls = true;
    for (unsigned n = 0; n < 3; n++) {
        sim_daemon_set_disks(&sim, n);
        sim_stall_start(&sim, n);
    }
    scenario_protect();
    scenario_event(2, KMR_EVENT_START);
    scenario_run(100);
    scenario_clear_log();
}

static void hang(unsigned n, bool hangs)
{
    sim_stall_storage(&sim, n, hangs);
}

static void assert_logged(const char *text, bool logged)
{
    if ((strstr(scenario_log(), text) != NULL) != logged) {
        fail_msg("\"%s\" is %s:\n%s", text, logged ? "missing" : "unexpected",
                 scenario_log());
    }
}

static void assert_guest_stayed(void)
{
    assert_true(kmr_pair_owns(scenario_pair(0)));
    assert_logged("HANDING_OVER", false);
    assert_logged("CLAIMED", false);
}

static const struct kmr_pair_status *status_of(unsigned n)
{
    static struct kmr_pair_status status;

    kmr_message_status(scenario_pair(n), "", &status);
    return &status;
}

/* ---- A stalled primary ---- */

static void test_hung_disk_gives_way(void **state)
{
    (void)state;
    for (enum disks disks = REPLICATED; disks <= RESERVED; disks++) {
        protect(disks);
        hang(0, true);
        scenario_run(9000);
        assert_guest_stayed();
        scenario_run(4000);
        assert_true(scenario_qemu(1)->running);
    }
}

/* The old QEMU could not exit, and the takeover would wait for that. */
static void test_hung_shared_disk_is_only_reported(void **state)
{
    (void)state;
    protect(SHARED);
    hang(0, true);
    scenario_run(11000);
    assert_int_equal(status_of(0)->side.fault, KMR_SIDE_DISK);
    assert_int_equal(status_of(0)->reason_code, KMR_REASON_STORAGE);
    scenario_run(60000);
    assert_guest_stayed();
}

static void test_slow_disk_stays(void **state)
{
    (void)state;
    protect(RESERVED);
    for (unsigned request = 0; request < 20; request++) {
        hang(0, true);
        scenario_run(5000);
        hang(0, false);
        scenario_run(300);
    }
    scenario_expect("");
}

/* The standby's storage is back first, at any moment of the outage. */
static void test_common_hang_moves_nothing(void **state)
{
    (void)state;
    for (unsigned ms = 8000; ms < 20000; ms += 250) {
        protect(RESERVED);
        hang(0, true);
        hang(1, true);
        scenario_run(ms);
        hang(1, false);
        scenario_run(ms < 13000 ? 100 : 8000);
        hang(0, false);
        scenario_run(20000);
        assert_guest_stayed();
    }
}

static void test_blocked_primary_gives_way_without_its_kemarid(void **state)
{
    (void)state;
    protect(REPLICATED);
    scenario_kill_daemon(0);
    sim_stall_main_loop(&sim, 0);
    scenario_run(9000);
    assert_true(scenario_qemu(1)->running);
}

/* Checkpoints go on while another monitor command takes long. */
static void test_busy_monitor_is_only_reported(void **state)
{
    (void)state;
    protect(REPLICATED);
    sim.node[0].unresponsive = true;
    scenario_run(60000);
    assert_int_equal(status_of(0)->reason_code, KMR_REASON_GUEST_FAULT);
    assert_guest_stayed();
}

static void test_handover_from_hung_disk_keeps_standby(void **state)
{
    (void)state;
    protect(REPLICATED);
    scenario_pair(0)->timeouts.handover_ms = 2000;
    hang(0, true);
    scenario_event(0, KMR_EVENT_HANDOVER);
    scenario_run(9000);
    assert_logged("timed out", false);
    assert_true(scenario_qemu(1)->running);
}

/* ---- A sick standby ---- */

static void test_blocked_standby_is_dropped(void **state)
{
    (void)state;
    protect(SHARED);
    sim_stall_main_loop(&sim, 1);
    scenario_run(4000);
    assert_logged("HOLDING (the standby's main loop is blocked)", true);
    assert_logged("node1 HOLDING -> DEGRADED", true);
}

/* The hang is too young to be a fault. Its end must not revive the request. */
static void test_no_move_into_hung_storage(void **state)
{
    (void)state;
    for (unsigned n = 0; n < 2; n++) {
        protect(SHARED);
        hang(1, true);
        scenario_event(n, n == 0 ? KMR_EVENT_HANDOVER : KMR_EVENT_TAKEOVER);
        scenario_run(15000);
        assert_int_equal(status_of(1)->reason_code, KMR_REASON_STANDBY_STORAGE);
        hang(1, false);
        scenario_run(15000);
        assert_guest_stayed();
    }
}

static void test_handover_waits_for_slow_standby(void **state)
{
    (void)state;
    protect(SHARED);
    hang(1, true);
    scenario_event(0, KMR_EVENT_HANDOVER);
    scenario_run(5000);
    assert_guest_stayed();
    hang(1, false);
    scenario_run(1000);
    assert_true(scenario_qemu(1)->running);
}

static void test_io_error_does_not_enter_hung_storage(void **state)
{
    (void)state;
    protect(SHARED);
    hang(1, true);
    sim.node[0].script.retry_fails = true;
    scenario_guest(0, KMR_RUN_IO_ERROR, "vda");
    scenario_run(30000);
    assert_guest_stayed();
}

static void test_broken_stream_spares_live_primary(void **state)
{
    (void)state;
    protect(REPLICATED);
    hang(1, true);
    scenario_kill_daemon(0);
    sim_stream_break(&sim, sim.node[0].qemu);
    scenario_run(20000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_PRIMARY_LOST);
    scenario_start_daemon(0);
    scenario_run(5000);
    assert_guest_stayed();
}

/* It has the only copy of the guest. */
static void test_sick_standby_follows_dead_primary(void **state)
{
    (void)state;
    protect(REPLICATED);
    hang(1, true);
    scenario_run(15000);
    scenario_kill_qemu(0);
    scenario_run(200);
    assert_true(kmr_pair_owns(scenario_pair(1)));
}

static void test_sick_standby_is_replaced(void **state)
{
    (void)state;
    protect(SHARED);
    hang(1, true);
    scenario_run(90000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_string_equal(scenario_pair(0)->peer_node, "node3");
}

static void test_no_switch_to_spare_without_vote(void **state)
{
    (void)state;
    protect(SHARED);
    sim.node[2].disk_full = true;
    for (unsigned i = 0; i < 4; i++) {
        scenario_step(0, &(struct kmr_event){ .type = KMR_EVENT_MOVE,
                                              .move.from = "node2" });
        scenario_run(5000);
    }
    assert_string_equal(scenario_pair(0)->peer_node, "node2");
    assert_logged("HOLDING", false);
    assert_non_null(strstr(status_of(0)->spare.reason, "node3 cannot write"));
}

/* ---- The guest ---- */

static void test_sleeping_guest_is_reported(void **state)
{
    (void)state;
    protect(SHARED);
    scenario_guest(0, KMR_RUN_SUSPENDED, "");
    assert_int_equal(status_of(0)->reason_code, KMR_REASON_GUEST_PAUSED);
    assert_non_null(strstr(status_of(0)->reason, "the guest sleeps"));
    scenario_guest(0, KMR_RUN_RUNNING, "");
    assert_string_equal(status_of(0)->reason, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hung_disk_gives_way),
        cmocka_unit_test(test_hung_shared_disk_is_only_reported),
        cmocka_unit_test(test_slow_disk_stays),
        cmocka_unit_test(test_common_hang_moves_nothing),
        cmocka_unit_test(test_blocked_primary_gives_way_without_its_kemarid),
        cmocka_unit_test(test_busy_monitor_is_only_reported),
        cmocka_unit_test(test_handover_from_hung_disk_keeps_standby),
        cmocka_unit_test(test_blocked_standby_is_dropped),
        cmocka_unit_test(test_no_move_into_hung_storage),
        cmocka_unit_test(test_handover_waits_for_slow_standby),
        cmocka_unit_test(test_io_error_does_not_enter_hung_storage),
        cmocka_unit_test(test_broken_stream_spares_live_primary),
        cmocka_unit_test(test_sick_standby_follows_dead_primary),
        cmocka_unit_test(test_sick_standby_is_replaced),
        cmocka_unit_test(test_no_switch_to_spare_without_vote),
        cmocka_unit_test(test_sleeping_guest_is_reported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
