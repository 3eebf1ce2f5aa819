/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the start, stop and migration of a non-promotable VM. */
#include <stdio.h>
#include <string.h>

#include "tests/sim/scenario.h"
#include "core/ocf.h"

static char reason[KMR_REASON_MAX];

static void start(unsigned node)
{
    struct kmr_event event = { .type = KMR_EVENT_START,
                               .start.nonpromotable = true };

    scenario_step(node, &event);
}

static int monitor(unsigned node)
{
    return kmr_ocf_monitor(scenario_pair(node), false, reason);
}

static void migrate(const char *to)
{
    struct kmr_event event = { .type = KMR_EVENT_MIGRATE_TO };

    snprintf(event.migrate_to.node, sizeof(event.migrate_to.node), "%s", to);
    scenario_step(0, &event);
}

static void boot_on_node1(void)
{
    scenario_init(3);
    start(0);
    scenario_run(5000);
    scenario_expect("node1 STOPPED -> IDLE (started by Pacemaker)\n"
                    "node1 IDLE -> BOOTING (started by Pacemaker)\n"
                    "node1 BOOTING -> DEGRADED (the guest is booting)\n");
    assert_int_equal(kmr_ocf_start(scenario_pair(0), reason), KMR_OCF_SUCCESS);
    assert_int_equal(monitor(0), KMR_OCF_SUCCESS);
    assert_int_equal(monitor(1), KMR_OCF_NOT_RUNNING);
    assert_true(kmr_ocf_promotion_score(scenario_pair(0)) == KMR_SCORE_NONE);
}

static int migrate_result(const char *instance, const char *to)
{
    return kmr_ocf_migrate_to(scenario_pair(0), instance, to, reason);
}

/* A stop shuts the guest down, and the next start may be on any node. */
static void test_stop(void **state)
{
    (void)state;
    boot_on_node1();
    scenario_event(0, KMR_EVENT_STOP);
    scenario_run(1000);
    scenario_expect(
        "node1 DEGRADED -> SHUTTING_DOWN (the resource is disabled)\n"
        "node1 SHUTTING_DOWN -> KILLING (the guest powered off)\n"
        "node1 KILLING -> STOPPED (QEMU is dead)\n");
    assert_int_equal(scenario_pair(1)->consensus.record.mode, KMR_MODE_DOWN);
    start(1);
    scenario_run(1000);
    scenario_expect("node2 STOPPED -> IDLE (started by Pacemaker)\n"
                    "node2 IDLE -> BOOTING (started by Pacemaker)\n"
                    "node2 BOOTING -> DEGRADED (the guest is booting)\n");
    assert_int_equal(sim.max_running, 1);
}

/* After QEMU's death, nothing happens until Pacemaker recovers the resource. */
static void test_qemu_dies(void **state)
{
    (void)state;
    boot_on_node1();
    scenario_kill_qemu(0);
    scenario_run(1000);
    scenario_expect("node1 DEGRADED -> IDLE (QEMU is dead)\n");
    assert_int_equal(monitor(0), KMR_OCF_NOT_RUNNING);
    scenario_event(0, KMR_EVENT_STOP);
    start(0);
    scenario_run(1000);
    scenario_expect("node1 IDLE -> STOPPED (stopped by Pacemaker)\n"
                    "node1 STOPPED -> IDLE (started by Pacemaker)\n"
                    "node1 IDLE -> BOOTING (started by Pacemaker)\n"
                    "node1 BOOTING -> DEGRADED (the guest is booting)\n");
}

/* R4: another node boots the VM only when fencing is confirmed. */
static void test_node_dies(void **state)
{
    (void)state;
    boot_on_node1();
    scenario_power_off(0);
    start(1);
    scenario_run(10000);
    scenario_expect(
        "node2 STOPPED -> IDLE (started by Pacemaker)\n"
        "node2 waits to boot: node1 ran the VM and is not fenced\n");
    assert_int_equal(kmr_ocf_start(scenario_pair(1), reason), KMR_OCF_PENDING);
    scenario_confirm_fencing(0);
    scenario_run(1000);
    scenario_expect("node2 IDLE -> BOOTING (started by Pacemaker)\n"
                    "node2 BOOTING -> DEGRADED (the guest is booting)\n");
    assert_int_equal(sim.max_running, 1);
}

/* A start fails in bounded time if the VM runs on another node. */
static void test_runs_elsewhere(void **state)
{
    (void)state;
    boot_on_node1();
    start(1);
    scenario_run(KMR_ELSEWHERE_MS - 500);
    assert_int_equal(kmr_ocf_start(scenario_pair(1), reason), KMR_OCF_PENDING);
    scenario_run(1000);
    assert_int_equal(kmr_ocf_start(scenario_pair(1), reason),
                     KMR_OCF_ERR_GENERIC);
    assert_string_equal(reason, "the VM already runs on node1");
    assert_int_equal(sim.max_running, 1);
}

/* A deadline that expires during the vote is extended, so no timer spins. */
static void test_start_takes_long(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_START,
                               .start.nonpromotable = true };
    uint64_t when;

    (void)state;
    scenario_init(3);
    scenario_step(0, &event);
    assert_int_equal(scenario_pair(0)->claim, KMR_CLAIM_BOOT);
    event.type = KMR_EVENT_TICK;
    for (unsigned i = 0; i < 10; i++) {
        sim.now_ms += KMR_ELSEWHERE_MS;
        scenario_step(0, &event);
        when = kmr_pair_deadline(scenario_pair(0));
        assert_true(when == 0 || when > sim.now_ms);
    }
}

#define UP_TO_SYNCING                                                        \
    "node1 DEGRADED -> INVITING (starting a standby on node2)\n"             \
    "node2 STOPPED -> STANDBY_STARTING (invited by node1)\n"                 \
    "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"       \
    "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the primary)\n" \
    "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"

/* The stop on a migration's source must not record the VM as down. */
static void test_migrate(void **state)
{
    char instance[KMR_UUID_MAX];

    (void)state;
    boot_on_node1();
    strcpy(instance, scenario_pair(0)->instance);
    migrate("node2");
    assert_int_equal(migrate_result(instance, "node2"), KMR_OCF_PENDING);
    scenario_run(5000);
    scenario_expect(
        UP_TO_SYNCING
        "node2 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"
        "node2 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node1 SYNCING -> IN_SYNC (standby on node2 acknowledged checkpoint "
        "1)\n"
        "node1 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)\n"
        "node1 PROTECTED -> HANDING_OVER (migrated by Pacemaker)\n"
        "node1 HANDING_OVER -> HANDED_OVER (the standby has the final "
        "checkpoint)\n"
        "node2 SYNCHRONIZED -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n"
        "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the "
        "disks any more)\n"
        "node1 HANDED_OVER -> KILLING (handed over)\n"
        "node1 KILLING -> IDLE (QEMU is dead)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n");
    assert_int_equal(migrate_result(instance, "node2"), KMR_OCF_SUCCESS);
    scenario_event(1, KMR_EVENT_MIGRATE_FROM);
    assert_int_equal(kmr_ocf_migrate_from(scenario_pair(1), reason),
                     KMR_OCF_SUCCESS);
    assert_int_equal(monitor(0), KMR_OCF_NOT_RUNNING);
    assert_int_equal(monitor(1), KMR_OCF_SUCCESS);
    scenario_event(0, KMR_EVENT_STOP);
    scenario_run(5000);
    scenario_expect("node1 IDLE -> STOPPED (stopped by Pacemaker)\n");
    assert_int_equal(scenario_pair(1)->consensus.record.mode,
                     KMR_MODE_DEGRADED);
    assert_int_equal(sim.max_running, 1);
}

/* If the target fails, the guest keeps running on the source. */
static void test_migration_fails(void **state)
{
    char instance[KMR_UUID_MAX];

    (void)state;
    boot_on_node1();
    strcpy(instance, scenario_pair(0)->instance);
    sim.node[0].script.sync_fails = true;
    migrate("node2");
    scenario_run(10000);
    scenario_expect(
        UP_TO_SYNCING
        "node1 SYNCING -> DEGRADED (standby on node2: refused by QEMU)\n"
        "node2 STANDBY_READY -> KILLING (the primary dropped this standby)\n"
        "node2 KILLING -> STOPPED (QEMU is dead)\n");
    assert_int_equal(migrate_result(instance, "node2"), KMR_OCF_ERR_GENERIC);
    assert_string_equal(reason,
                        "not migrated: standby on node2: refused by QEMU");
    migrate("node9");
    assert_int_equal(migrate_result(instance, "node9"), KMR_OCF_ERR_GENERIC);
    assert_int_equal(monitor(0), KMR_OCF_SUCCESS);
    assert_int_equal(sim.max_running, 1);
}

/* A canceled migration kills the standby, and the source continues. */
static void test_migration_times_out(void **state)
{
    (void)state;
    boot_on_node1();
    sim.node[0].script.hung = true;
    migrate("node2");
    scenario_run(1000);
    sim.node[0].script.hung = false;
    migrate("");
    scenario_run(5000);
    scenario_expect(
        UP_TO_SYNCING
        "node1 SYNCING -> DEGRADED (standby on node2: no migration is "
        "pending)\n"
        "node2 STANDBY_READY -> KILLING (the primary dropped this standby)\n"
        "node2 KILLING -> STOPPED (QEMU is dead)\n");
    assert_int_equal(monitor(0), KMR_OCF_SUCCESS);
}

/* A restarted kemarid drops the standby of an interrupted migration. */
static void test_kemarid_restarts(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_daemon(0);
    sim.node[0].disk.nonpromotable = true;
    scenario_pair(1)->nonpromotable = true;
    scenario_pair(1)->want = KMR_WANT_STOPPED;
    scenario_start_daemon(0);
    scenario_run(5000);
    scenario_expect(
        "node1 IDLE -> ADOPTING (found a running QEMU)\n"
        "node1 ADOPTING -> PROTECTED (adopted)\n"
        "node2 SYNCHRONIZED -> KILLING (no migration is pending)\n"
        "node1 PROTECTED -> HOLDING (connection reset)\n"
        "node2 KILLING -> STOPPED (QEMU is dead)\n"
        "node1 HOLDING -> DEGRADED (continuing without a standby)\n");
    assert_int_equal(monitor(0), KMR_OCF_SUCCESS);
    assert_int_equal(monitor(1), KMR_OCF_NOT_RUNNING);
    assert_int_equal(sim.max_running, 1);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_stop),
        cmocka_unit_test(test_qemu_dies),
        cmocka_unit_test(test_node_dies),
        cmocka_unit_test(test_runs_elsewhere),
        cmocka_unit_test(test_start_takes_long),
        cmocka_unit_test(test_migrate),
        cmocka_unit_test(test_migration_fails),
        cmocka_unit_test(test_migration_times_out),
        cmocka_unit_test(test_kemarid_restarts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
