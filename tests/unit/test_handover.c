/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests handovers that cannot begin at once, or that fail. */
#include <string.h>

#include "tests/sim/scenario.h"

/*
 * Pacemaker may move the VM just when it has no standby, for example after
 * corosync has briefly lost a node. The guest must wait for a new standby.
 */
static void test_demote_without_standby(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    sim.node[0].script.sync_fails = true;
    scenario_kill_qemu(1);
    scenario_run(100);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    sim.node[0].script.sync_fails = false;
    scenario_demote_for_move(0);
    scenario_event(1, KMR_EVENT_PROMOTE);
    scenario_run(20000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_true(strstr(scenario_log(), "node1 PROTECTED -> HANDING_OVER"));
    assert_null(strstr(scenario_log(), "SHUTTING_DOWN"));
    assert_int_equal(sim.max_running, 1);
}

/* The guest also waits if all other kemarids are offline. */
static void test_demote_without_peers(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    sim.node[0].script.sync_fails = true;
    scenario_kill_qemu(1);
    scenario_run(100);
    scenario_kill_daemon(1);
    scenario_kill_daemon(2);
    scenario_run(100);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    scenario_demote_for_move(0);
    scenario_run(5000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    assert_true(kmr_pair_handover_pending(scenario_pair(0)));
    sim.node[0].script.sync_fails = false;
    scenario_start_daemon(1);
    scenario_run(20000);
    assert_true(strstr(scenario_log(), "node1 PROTECTED -> HANDING_OVER"));
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_null(strstr(scenario_log(), "SHUTTING_DOWN"));
    assert_false(kmr_pair_handover_pending(scenario_pair(0)));
}

static void test_failed_handover_is_retried(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_DONE,
                               .done.command = KMR_COMMAND_HANDOVER };

    (void)state;
    scenario_init(3);
    scenario_protect();
    sim.node[0].script.hung = true;
    scenario_demote_for_move(0);
    scenario_run(50);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_HANDING_OVER);
    assert_false(kmr_pair_handover_pending(scenario_pair(0)));
    sim.node[0].script.hung = false;

    event.done.tag = scenario_pair(0)->tag;
    scenario_step(0, &event);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_true(kmr_pair_handover_pending(scenario_pair(0)));
    scenario_run(5000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_null(strstr(scenario_log(), "SHUTTING_DOWN"));
}

/*
 * Queued input is forwarded to a dead QEMU's successor. A standby has none, nor
 * has an owner without a standby.
 */
static void test_only_owner_has_successor(void **state)
{
    const struct kmr_record *record = &scenario_pair(0)->consensus.record;
    char old[KMR_UUID_MAX], new[KMR_UUID_MAX];

    (void)state;
    scenario_init(2);
    scenario_protect();
    strcpy(old, scenario_pair(0)->instance);
    strcpy(new, scenario_pair(1)->instance);
    assert_true(kmr_record_has_successor(record, old));
    assert_false(kmr_record_has_successor(record, new));
    scenario_demote_for_move(0);
    scenario_run(100);
    assert_true(kmr_inst_is(&record->owner, new));
    assert_true(kmr_record_has_successor(record, old));
    assert_false(kmr_record_has_successor(record, new));
    assert_false(kmr_record_has_successor(record, ""));
}

static void request_handover_during_claim(void)
{
    /* A new state file on node3 makes the owner change the voters. */
    struct kmr_event votes = { .type = KMR_EVENT_RECORD,
                               .record.node = "node3",
                               .record.voter =
                                   "00000000-0000-4000-8000-999999999999" };

    scenario_init(3);
    scenario_protect();
    scenario_step(0, &votes);
    assert_int_equal(scenario_pair(0)->claim, KMR_CLAIM_VOTERS);
    scenario_event(0, KMR_EVENT_HANDOVER);
    scenario_expect("");
}

/* A deferred handover keeps its reason. */
static void test_handover_waits(void **state)
{
    (void)state;
    request_handover_during_claim();
    scenario_run(50);
    scenario_expect(
        "node1 PROTECTED -> HANDING_OVER (requested)\n"
        "node1 HANDING_OVER -> HANDED_OVER (the standby has the final "
        "checkpoint)\n"
        "node2 SYNCHRONIZED -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n"
        "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the "
        "disks any more)\n"
        "node1 HANDED_OVER -> KILLING (handed over)\n"
        "node1 KILLING -> IDLE (QEMU is dead)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n");
}

/* A deferred handover is canceled if its standby dies. */
static void test_handover_forgotten(void **state)
{
    (void)state;
    request_handover_during_claim();
    scenario_kill_qemu(1);
    scenario_run(10000);
    assert_null(strstr(scenario_log(), "HANDING_OVER"));
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_demote_without_standby),
        cmocka_unit_test(test_demote_without_peers),
        cmocka_unit_test(test_failed_handover_is_retried),
        cmocka_unit_test(test_only_owner_has_successor),
        cmocka_unit_test(test_handover_waits),
        cmocka_unit_test(test_handover_forgotten),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
