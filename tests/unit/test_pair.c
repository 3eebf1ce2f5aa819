/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests the life cycle of a pair on the simulated cluster: boot, failover,
 * handover and stop. Each expected log was reviewed by hand, so a different
 * sequence of transitions is a change of behavior.
 */

#include "core/ocf.h"
#include "tests/sim/scenario.h"

/* An early promote needs a started resource, and leaves its role as it is. */
static void test_early_promote(void **state)
{
    struct kmr_event early = { .type = KMR_EVENT_PROMOTE,
                               .promote.early = true };
    char reason[KMR_REASON_MAX];

    (void)state;
    scenario_init(3);
    scenario_step(0, &early);
    scenario_event(0, KMR_EVENT_START);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_IDLE);
    scenario_step(0, &early);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    assert_int_equal(kmr_ocf_monitor(scenario_pair(0), false, reason),
                     KMR_OCF_SUCCESS);
    assert_int_equal(kmr_ocf_promotion_score(scenario_pair(0)),
                     KMR_SCORE_OWNER);
}

/* A promote boots the guest, and the other started node gets its standby. */
static void test_boot_and_protect(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    scenario_expect(
        "node1 STOPPED -> IDLE (started by Pacemaker)\n"
        "node2 STOPPED -> IDLE (started by Pacemaker)\n"
        "node1 IDLE -> BOOTING (promoted by Pacemaker)\n"
        "node1 BOOTING -> DEGRADED (the guest is booting)\n"
        "node1 DEGRADED -> INVITING (starting a standby on node2)\n"
        "node2 IDLE -> STANDBY_STARTING (invited by node1)\n"
        "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the "
        "primary)\n"
        "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"
        "node2 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"
        "node2 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node1 SYNCING -> IN_SYNC (standby on node2 acknowledged checkpoint "
        "1)\n"
        "node1 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)\n");
    /* R4 b: the owner's QEMU has exited, so its standby may take over. */
    scenario_kill_qemu(0);
    scenario_run(5000);
    scenario_expect(
        "node1 PROTECTED -> IDLE (QEMU is dead)\n"
        "node2 SYNCHRONIZED -> PRIMARY_LOST (connection reset)\n"
        "node2 PRIMARY_LOST -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n"
        "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the "
        "disks any more)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n"
        "node2 DEGRADED -> INVITING (starting a standby on node1)\n"
        "node1 IDLE -> STANDBY_STARTING (invited by node2)\n"
        "node1 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node1 STANDBY_PREPARING -> STANDBY_READY (listening for the "
        "primary)\n"
        "node2 INVITING -> SYNCING (the standby on node1 is ready)\n"
        "node1 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"
        "node1 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node2 SYNCING -> IN_SYNC (standby on node1 acknowledged checkpoint "
        "1)\n"
        "node2 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)\n");
    assert_int_equal(sim.max_running, 1);
}

/* R1: output is held until the standby is certainly dead. */
static void test_standby_dies(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_qemu(1);
    scenario_run(5000);
    scenario_expect(
        "node1 PROTECTED -> HOLDING (connection reset)\n"
        "node2 SYNCHRONIZED -> IDLE (QEMU is dead)\n"
        "node1 HOLDING -> DEGRADED (continuing without a standby)\n"
        "node1 DEGRADED -> INVITING (starting a standby on node2)\n"
        "node2 IDLE -> STANDBY_STARTING (invited by node1)\n"
        "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the "
        "primary)\n"
        "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"
        "node2 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"
        "node2 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node1 SYNCING -> IN_SYNC (standby on node2 acknowledged checkpoint "
        "1)\n"
        "node1 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)\n");
    assert_int_equal(sim.max_running, 1);
}

/* R4 c: the standby resumes as soon as fencing is confirmed, and not before. */
static void test_primary_node_dies(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_power_off(0);
    scenario_run(5000);
    scenario_expect(
        "node2 SYNCHRONIZED -> PRIMARY_LOST (connection reset)\n"
        "node2 PRIMARY_LOST -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n"
        "node2 waits to take over: node1 ran the VM and is not fenced\n");
    scenario_confirm_fencing(0);
    scenario_run(100);
    scenario_expect(
        "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the "
        "disks any more)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n");
    scenario_power_on(0);
    scenario_event(0, KMR_EVENT_START);
    scenario_run(5000);
    scenario_expect(
        "node1 STOPPED -> IDLE (started by Pacemaker)\n"
        "node2 DEGRADED -> INVITING (starting a standby on node1)\n"
        "node1 IDLE -> STANDBY_STARTING (invited by node2)\n"
        "node1 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node1 STANDBY_PREPARING -> STANDBY_READY (listening for the "
        "primary)\n"
        "node2 INVITING -> SYNCING (the standby on node1 is ready)\n"
        "node1 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"
        "node1 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node2 SYNCING -> IN_SYNC (standby on node1 acknowledged checkpoint "
        "1)\n"
        "node2 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)\n");
    assert_int_equal(sim.max_running, 1);
}

/* R3: with two of three voters, the primary continues without fencing. */
static void test_standby_node_dies(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_power_off(1);
    scenario_run(5000);
    scenario_expect(
        "node1 PROTECTED -> HOLDING (connection reset)\n"
        "node1 HOLDING -> DEGRADED (continuing without a standby)\n");
    assert_int_equal(sim.max_running, 1);
}

/* With two voters, the primary holds its output until its peer is fenced. */
static void test_two_voters(void **state)
{
    (void)state;
    scenario_init(2);
    scenario_protect();
    scenario_power_off(1);
    scenario_run(5000);
    scenario_expect(
        "node1 PROTECTED -> HOLDING (connection reset)\n"
        "node1 waits to run degraded: no majority without node2, which is not "
        "fenced\n");
    assert_int_equal(scenario_pair(0)->wait.kind, KMR_WAIT_FENCING);
    assert_string_equal(scenario_pair(0)->wait.node, "node2");
    scenario_confirm_fencing(1);
    scenario_run(100);
    scenario_expect(
        "node1 HOLDING -> DEGRADED (continuing without a standby)\n");
    /* The node gets its vote back when it returns. */
    scenario_power_on(1);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(5000);
    scenario_expect(
        "node2 STOPPED -> IDLE (started by Pacemaker)\n"
        "node1 DEGRADED -> INVITING (starting a standby on node2)\n"
        "node2 IDLE -> STANDBY_STARTING (invited by node1)\n"
        "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the "
        "primary)\n"
        "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"
        "node2 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"
        "node2 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node1 SYNCING -> IN_SYNC (standby on node2 acknowledged checkpoint "
        "1)\n"
        "node1 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)\n");
    assert_int_equal(kmr_record_voters(&scenario_pair(0)->consensus.record), 2);
}

/* The log of a handover, after which node1 becomes the standby. */
#define HANDOVER                                                               \
    "node1 HANDING_OVER -> HANDED_OVER (the standby has the final "            \
    "checkpoint)\n"                                                            \
    "node2 SYNCHRONIZED -> CLAIMED (the cluster chose this QEMU as the new "   \
    "primary)\n"                                                               \
    "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the disks " \
    "any more)\n"                                                              \
    "node1 HANDED_OVER -> KILLING (handed over)\n"                             \
    "node1 KILLING -> IDLE (QEMU is dead)\n"                                   \
    "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n"              \
    "node2 DEGRADED -> INVITING (starting a standby on node1)\n"               \
    "node1 IDLE -> STANDBY_STARTING (invited by node2)\n"                      \
    "node1 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"         \
    "node1 STANDBY_PREPARING -> STANDBY_READY (listening for the primary)\n"   \
    "node2 INVITING -> SYNCING (the standby on node1 is ready)\n"              \
    "node1 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"              \
    "node1 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed checkpoint)\n"   \
    "node2 SYNCING -> IN_SYNC (standby on node1 acknowledged checkpoint 1)\n"  \
    "node2 IN_SYNC -> PROTECTED (the cluster has registered the standby; the " \
    "guest's output is released)\n"

/* A demote hands the guest over. The following promote has nothing to do. */
static void test_handover(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_demote_for_move(0);
    scenario_run(5000);
    scenario_expect(
        "node1 PROTECTED -> HANDING_OVER (demoted by Pacemaker)\n" HANDOVER);
    scenario_event(1, KMR_EVENT_PROMOTE);
    scenario_run(10);
    scenario_expect("");
    assert_int_equal(sim.max_running, 1);
}

/* A promote on the standby asks the owner for a handover. */
static void test_promote_of_the_standby(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(1, KMR_EVENT_PROMOTE);
    scenario_run(5000);
    scenario_expect(
        "node1 PROTECTED -> HANDING_OVER (requested by node2)\n" HANDOVER);
    assert_int_equal(sim.max_running, 1);
}

/* The standby then sees its stream break before it learns the reason. */
static void delay_messages_to_standby(void)
{
    sim.node[1].script.lag_ms = 10;
}

/* The standby must not resurrect a guest that powered itself off. */
static void test_poweroff(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    delay_messages_to_standby();
    scenario_event(0, KMR_EVENT_POWEROFF);
    scenario_run(5000);
    scenario_expect("node1 PROTECTED -> KILLING (the guest powered off)\n"
                    "node1 KILLING -> IDLE (QEMU is dead)\n"
                    "node2 SYNCHRONIZED -> PRIMARY_LOST (connection reset)\n"
                    "node2 PRIMARY_LOST -> KILLING (the guest powered off)\n"
                    "node2 KILLING -> IDLE (QEMU is dead)\n");
    assert_int_equal(sim.max_running, 1);
}

/* A demote without a successor shuts the guest down. */
static void test_disable(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    delay_messages_to_standby();
    scenario_event(0, KMR_EVENT_DEMOTE);
    scenario_run(5000);
    scenario_expect("node1 PROTECTED -> SHUTTING_DOWN "
                    "(the resource is disabled)\n"
                    "node1 SHUTTING_DOWN -> KILLING (the guest powered off)\n"
                    "node1 KILLING -> IDLE (QEMU is dead)\n"
                    "node2 SYNCHRONIZED -> PRIMARY_LOST (connection reset)\n"
                    "node2 PRIMARY_LOST -> KILLING (the guest powered off)\n"
                    "node2 KILLING -> IDLE (QEMU is dead)\n");
    scenario_event(0, KMR_EVENT_STOP);
    scenario_event(1, KMR_EVENT_STOP);
    scenario_run(100);
    scenario_expect("node1 IDLE -> STOPPED (stopped by Pacemaker)\n"
                    "node2 IDLE -> STOPPED (stopped by Pacemaker)\n");
    assert_int_equal(sim.max_running, 1);
}

/* A stop on all nodes shuts the guest down, and kills the standby. */
static void test_stop_of_the_owner(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    delay_messages_to_standby();
    scenario_event(0, KMR_EVENT_STOP);
    scenario_run(5000);
    scenario_expect(
        "node1 PROTECTED -> SHUTTING_DOWN (the resource is disabled)\n"
        "node1 SHUTTING_DOWN -> KILLING (the guest powered off)\n"
        "node1 KILLING -> STOPPED (QEMU is dead)\n"
        "node2 SYNCHRONIZED -> PRIMARY_LOST (connection reset)\n"
        "node2 PRIMARY_LOST -> KILLING (the guest powered off)\n"
        "node2 KILLING -> IDLE (QEMU is dead)\n");
    assert_int_equal(sim.max_running, 1);
}

/* A restarted kemarid adopts its QEMU, which has run on meanwhile. */
static void test_kemarid_restarts(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_daemon(0);
    scenario_run(5000);
    scenario_expect("");
    scenario_start_daemon(0);
    scenario_run(100);
    scenario_expect("node1 IDLE -> ADOPTING (found a running QEMU)\n"
                    "node1 ADOPTING -> PROTECTED (adopted)\n");
    scenario_kill_daemon(1);
    scenario_run(5000);
    scenario_expect("");
    scenario_start_daemon(1);
    scenario_run(100);
    scenario_expect("node2 IDLE -> ADOPTING (found a running QEMU)\n"
                    "node2 ADOPTING -> SYNCHRONIZED (adopted)\n");
    /* A node that has sent no status yet does not count as lost. */
    scenario_kill_daemon(0);
    scenario_kill_daemon(1);
    scenario_start_daemon(1);
    scenario_run(1000);
    scenario_expect("node2 IDLE -> ADOPTING (found a running QEMU)\n"
                    "node2 ADOPTING -> SYNCHRONIZED (adopted)\n");
    /* A QEMU's death cannot be confirmed while its kemarid is offline. */
    scenario_kill_qemu(0);
    scenario_run(5000);
    scenario_expect(
        "node2 SYNCHRONIZED -> PRIMARY_LOST (connection reset)\n"
        "node2 PRIMARY_LOST -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n"
        "node2 waits to take over: node1 ran the VM and is not fenced\n");
    scenario_start_daemon(0);
    scenario_run(3000);
    scenario_expect(
        "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the "
        "disks any more)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n"
        "node2 DEGRADED -> INVITING (starting a standby on node1)\n"
        "node1 IDLE -> STANDBY_STARTING (invited by node2)\n"
        "node1 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node1 STANDBY_PREPARING -> STANDBY_READY (listening for the "
        "primary)\n"
        "node2 INVITING -> SYNCING (the standby on node1 is ready)\n"
        "node1 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"
        "node1 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node2 SYNCING -> IN_SYNC (standby on node1 acknowledged checkpoint "
        "1)\n"
        "node2 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)\n");
    assert_int_equal(sim.max_running, 1);
}

/* R5: without a majority of the voters nobody decides anything. */
static void test_no_majority(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_daemon(0);
    scenario_kill_daemon(2);
    scenario_kill_qemu(0);
    scenario_run(5000);
    scenario_expect(
        "node2 SYNCHRONIZED -> PRIMARY_LOST (connection reset)\n"
        "node2 waits to take over: no majority without node1's kemarid\n");
    scenario_start_daemon(2);
    scenario_run(3000);
    scenario_expect(
        "node2 PRIMARY_LOST -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n"
        "node2 waits to take over: node1 ran the VM and has no kemarid\n");
    scenario_start_daemon(0);
    scenario_run(500);
    scenario_expect(
        "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the "
        "disks any more)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n");
    assert_int_equal(sim.max_running, 1);
}

/* If the stream breaks, the owner continues and the standby is replaced. */
static void test_replication_link(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_engine(0, KMR_ENGINE_HOLDING, "reset");
    scenario_engine(1, KMR_ENGINE_PRIMARY_LOST, "reset");
    scenario_run(5000);
    scenario_expect(
        "node1 PROTECTED -> HOLDING (reset)\n"
        "node2 SYNCHRONIZED -> PRIMARY_LOST (reset)\n"
        "node1 HOLDING -> DEGRADED (continuing without a standby)\n"
        "node2 PRIMARY_LOST -> KILLING (the primary continues without this "
        "standby)\n"
        "node2 KILLING -> IDLE (QEMU is dead)\n"
        "node1 DEGRADED -> INVITING (starting a standby on node2)\n"
        "node2 IDLE -> STANDBY_STARTING (invited by node1)\n"
        "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the "
        "primary)\n"
        "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"
        "node2 STANDBY_READY -> STANDBY_SYNCING (receiving memory)\n"
        "node2 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node1 SYNCING -> IN_SYNC (standby on node2 acknowledged checkpoint "
        "1)\n"
        "node1 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)\n");
    assert_int_equal(sim.max_running, 1);
}

/* A failed synchronization is retried with backoff, while the guest runs. */
static void test_sync_fails(void **state)
{
    (void)state;
    scenario_init(3);
    sim.node[0].script.sync_fails = true;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(10000);
    scenario_expect(
        "node1 STOPPED -> IDLE (started by Pacemaker)\n"
        "node2 STOPPED -> IDLE (started by Pacemaker)\n"
        "node1 IDLE -> BOOTING (promoted by Pacemaker)\n"
        "node1 BOOTING -> DEGRADED (the guest is booting)\n"
        "node1 DEGRADED -> INVITING (starting a standby on node2)\n"
        "node2 IDLE -> STANDBY_STARTING (invited by node1)\n"
        "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the primary)\n"
        "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"
        "node1 SYNCING -> DEGRADED (standby on node2: refused by QEMU)\n"
        "node2 STANDBY_READY -> KILLING (the primary dropped this standby)\n"
        "node2 KILLING -> IDLE (QEMU is dead)\n"
        "node1 DEGRADED -> INVITING (starting a standby on node2)\n"
        "node2 IDLE -> STANDBY_STARTING (invited by node1)\n"
        "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the primary)\n"
        "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"
        "node1 SYNCING -> DEGRADED (standby on node2: refused by QEMU)\n"
        "node2 STANDBY_READY -> KILLING (the primary dropped this standby)\n"
        "node2 KILLING -> IDLE (QEMU is dead)\n"
        "node1 DEGRADED -> INVITING (starting a standby on node2)\n"
        "node2 IDLE -> STANDBY_STARTING (invited by node1)\n"
        "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the primary)\n"
        "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"
        "node1 SYNCING -> DEGRADED (standby on node2: refused by QEMU)\n"
        "node2 STANDBY_READY -> KILLING (the primary dropped this standby)\n"
        "node2 KILLING -> IDLE (QEMU is dead)\n"
        "node1 DEGRADED -> INVITING (starting a standby on node2)\n"
        "node2 IDLE -> STANDBY_STARTING (invited by node1)\n"
        "node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)\n"
        "node2 STANDBY_PREPARING -> STANDBY_READY (listening for the primary)\n"
        "node1 INVITING -> SYNCING (the standby on node2 is ready)\n"
        "node1 SYNCING -> DEGRADED (standby on node2: refused by QEMU)\n"
        "node2 STANDBY_READY -> KILLING (the primary dropped this standby)\n"
        "node2 KILLING -> IDLE (QEMU is dead)\n");
    assert_int_equal(sim.max_running, 1);
}

/* A takeover waits for a standby that is still loading its checkpoint. */
static void test_slow_load(void **state)
{
    (void)state;
    scenario_init(3);
    sim.node[1].script.load_stalls = true;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    scenario_clear_log();
    scenario_kill_qemu(0);
    scenario_run(1000);
    scenario_expect("node1 PROTECTED -> IDLE (QEMU is dead)\n");
    scenario_engine(1, KMR_ENGINE_SYNCHRONIZED, "");
    scenario_run(100);
    scenario_expect(
        "node2 STANDBY_SYNCING -> SYNCHRONIZED (holds a committed "
        "checkpoint)\n"
        "node2 SYNCHRONIZED -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n"
        "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the "
        "disks any more)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n");
    assert_int_equal(sim.max_running, 1);
}

/* The wait for a loading standby has a timeout. */
static void test_load_times_out(void **state)
{
    (void)state;
    scenario_init(3);
    sim.node[1].script.load_stalls = true;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    scenario_clear_log();
    scenario_kill_qemu(0);
    scenario_run(KMR_LOAD_MS - 100);
    scenario_expect("node1 PROTECTED -> IDLE (QEMU is dead)\n");
    scenario_run(1000);
    scenario_expect(
        "node2 STANDBY_SYNCING -> KILLING (timed out loading the first "
        "checkpoint)\n"
        "node2 KILLING -> IDLE (QEMU is dead)\n");
    assert_int_equal(sim.max_running, 1);
}

/* Without a standby, the VM stays down until Pacemaker recovers it. */
static void test_degraded_owner_dies(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_event(0, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    scenario_clear_log();
    scenario_kill_qemu(0);
    scenario_run(1000);
    scenario_expect("node1 DEGRADED -> IDLE (QEMU is dead)\n");
    assert_int_equal(sim.max_running, 1);
}

/* After a failed boot, further promotes are ignored for a while. */
static void test_failed_boot(void **state)
{
    uint64_t generation;

    (void)state;
    scenario_init(3);
    sim.node[0].script.create_fails = true;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    scenario_expect("node1 STOPPED -> IDLE (started by Pacemaker)\n"
                    "node1 IDLE -> BOOTING (promoted by Pacemaker)\n"
                    "node1 BOOTING -> KILLING (refused by libvirt)\n"
                    "node1 KILLING -> IDLE (QEMU is dead)\n");
    generation = scenario_pair(0)->consensus.record.generation;
    for (int i = 0; i < 10; i++) {
        scenario_event(0, KMR_EVENT_PROMOTE);
        scenario_run(100);
    }
    scenario_expect("");
    assert_true(generation == scenario_pair(0)->consensus.record.generation);
    sim.node[0].script.create_fails = false;
    scenario_run(30000);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    scenario_expect("node1 IDLE -> BOOTING (promoted by Pacemaker)\n"
                    "node1 BOOTING -> DEGRADED (the guest is booting)\n");
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_boot_and_protect),
        cmocka_unit_test(test_standby_dies),
        cmocka_unit_test(test_primary_node_dies),
        cmocka_unit_test(test_standby_node_dies),
        cmocka_unit_test(test_two_voters),
        cmocka_unit_test(test_handover),
        cmocka_unit_test(test_promote_of_the_standby),
        cmocka_unit_test(test_poweroff),
        cmocka_unit_test(test_disable),
        cmocka_unit_test(test_stop_of_the_owner),
        cmocka_unit_test(test_kemarid_restarts),
        cmocka_unit_test(test_no_majority),
        cmocka_unit_test(test_replication_link),
        cmocka_unit_test(test_sync_fails),
        cmocka_unit_test(test_slow_load),
        cmocka_unit_test(test_load_times_out),
        cmocka_unit_test(test_degraded_owner_dies),
        cmocka_unit_test(test_failed_boot),
        cmocka_unit_test(test_early_promote),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
