/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests how a pair recovers from hung QEMUs, memory failures and overload, and
 * what it tells the operator meanwhile.
 */
#include <stdio.h>
#include <string.h>

#include "tests/sim/scenario.h"
#include "core/vm_state.h"
#include "core/ocf.h"

/* An unmanaged duplicate of a running VM causes a warning. */
static void test_started_twice(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_PEER,
                               .peer.boot = 1,
                               .peer.present = true,
                               .peer.up = true,
                               .peer.reported = true,
                               .peer.unmanaged = true };

    (void)state;
    scenario_init(3);
    scenario_protect();
    assert_string_equal(kmr_pair_reason(scenario_pair(0)), "");
    strcpy(event.peer.node, sim.node[2].name);
    event.peer.boot = sim.node[2].boot;
    scenario_step(0, &event);
    assert_string_equal(kmr_pair_reason(scenario_pair(0)),
                        "DANGER: the VM was started a second time, on node3");
    event.peer.unmanaged = false;
    scenario_step(0, &event);
    assert_string_equal(kmr_pair_reason(scenario_pair(0)), "");
}

/*
 * A restarted kemarid finds an owner that never replies. It must kill that
 * QEMU, because the standby's takeover waits for its death.
 */
static void test_adopts_a_hanging_owner(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    sim.node[0].script.hung = true;
    scenario_kill_daemon(0);
    scenario_start_daemon(0);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_ADOPTING);
    /* Health reports about the guest's disk still concern this node. */
    assert_true(kmr_pair_hosts_guest(scenario_pair(0)));
    assert_false(kmr_pair_owns(scenario_pair(0)));
    assert_false(kmr_pair_hosts_guest(scenario_pair(1)));
    scenario_engine(1, KMR_ENGINE_PRIMARY_LOST, "silent");
    scenario_run(500);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_KILLING);
    scenario_kill_qemu(0);
    scenario_run(500);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_DEGRADED);
    assert_int_equal(sim.max_running, 1);
}

/* A hung standby is killed only when the record no longer names it. */
static void test_adopts_a_hanging_standby(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    sim.node[1].script.hung = true;
    scenario_kill_daemon(1);
    scenario_start_daemon(1);
    scenario_run(2 * KMR_ADOPT_MS);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_ADOPTING);
    assert_false(kmr_pair_hosts_guest(scenario_pair(1)));
    scenario_engine(0, KMR_ENGINE_HOLDING, "silent");
    scenario_run(500);
    assert_true(kmr_pair_owns(scenario_pair(0)));
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_KILLING);
}

/* After a memory failure in the owner, the standby has the intact page. */
static void test_memory_lost(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_engine(0, KMR_ENGINE_MEMORY_LOST, "a page is lost");
    scenario_run(100);
    scenario_expect(
        "node2 SYNCHRONIZED -> CLAIMED (the cluster chose this QEMU as the new "
        "primary)\n"
        "node2 waits to take over: the QEMU on node1 has not exited yet\n"
        "node1 PROTECTED -> KILLING (another QEMU is now the primary)\n"
        "node1 KILLING -> IDLE (QEMU is dead)\n"
        "node2 CLAIMED -> TAKING_OVER (no earlier primary can write to the "
        "disks any more)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n");
    assert_int_equal(sim.max_running, 1);
}

static void test_takeover_goes_on_once_disconnected(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(0, KMR_EVENT_DISCONNECTED);
    scenario_run(100);
    scenario_expect("");
    sim.node[0].script.exit_hangs = true;
    scenario_engine(0, KMR_ENGINE_MEMORY_LOST, "a page is lost");
    scenario_run(100);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_KILLING);
    assert_true(scenario_qemu(1)->running);
    assert_int_equal(sim.max_running, 1);
}

/* Checks that a standby with a memory failure in `phase` is replaced. */
static void drop_standby_in(enum kmr_phase phase)
{
    struct kmr_event drop = { .type = KMR_EVENT_DROP };
    struct kmr_pair *pair = scenario_pair(1);
    char instance[sizeof(pair->instance)];

    scenario_init(3);
    sim.node[1].script.load_stalls = phase == KMR_PHASE_STANDBY_SYNCING;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(100);
    assert_int_equal(pair->phase, phase);
    assert_true(kmr_pair_hosts_standby(pair));
    assert_false(kmr_pair_hosts_standby(scenario_pair(0)));
    assert_false(kmr_pair_hosts_standby(scenario_pair(2)));
    memcpy(instance, pair->instance, sizeof(instance));
    memcpy(drop.drop.id, instance, sizeof(instance));
    strcpy(drop.reason, "memory failure");
    scenario_step(1, &drop);
    assert_false(kmr_pair_hosts_standby(pair));
    sim.node[1].script.load_stalls = false;
    scenario_run(60000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_string_not_equal(pair->instance, instance);
    assert_int_equal(sim.max_running, 1);
}

static void test_standby_memory_lost(void **state)
{
    (void)state;
    drop_standby_in(KMR_PHASE_STANDBY_SYNCING);
    drop_standby_in(KMR_PHASE_SYNCHRONIZED);
}

/* If the standby is lost too, the guest must handle the failure itself. */
static void test_memory_lost_without_standby(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_power_off(1);
    scenario_engine(0, KMR_ENGINE_MEMORY_LOST, "a page is lost");
    scenario_run(60000);
    assert_true(kmr_pair_owns(scenario_pair(0)));
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    assert_int_equal(sim.max_running, 1);
}

/* An overloaded pair degrades, and waits before it starts a new standby. */
static void test_overload(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.state = KMR_ENGINE_PROTECTED,
                               .engine.role = KMR_ENGINE_ROLE_PRIMARY,
                               .engine.checkpoint = 2 };

    (void)state;
    scenario_init(3);
    scenario_protect();
    event.engine.generation = scenario_qemu(0)->generation;
    memcpy(event.engine.id, scenario_pair(0)->instance,
           sizeof(event.engine.id));
    memcpy(event.engine.peer, scenario_pair(0)->peer,
           sizeof(event.engine.peer));
    scenario_step(0, &event);
    event.engine.overloaded = true;
    scenario_step(0, &event); /* The initial sync may be the cause. */
    scenario_run(KMR_OVERLOAD_GRACE_MS);
    scenario_expect("");
    scenario_step(0, &event);
    scenario_run(1000);
    assert_string_equal(scenario_pair(0)->consensus.record.owner.node, "node1");
    assert_int_equal(scenario_pair(0)->consensus.record.mode,
                     KMR_MODE_DEGRADED);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    scenario_run(KMR_OVERLOAD_MS - 3000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    scenario_run(10000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(sim.max_running, 1);
}

/* Either QEMU's reason stays in the status after the standby is replaced. */
static void test_wrong_checksum_is_shown(void **state)
{
    (void)state;
    for (unsigned node = 0; node < 2; node++) {
        struct kmr_pair *owner;

        scenario_init(3);
        scenario_protect();
        owner = scenario_pair(0);
        scenario_engine(node, node ? KMR_ENGINE_FAILED : KMR_ENGINE_HOLDING,
                        "page 1 of RAM block 0 has a wrong checksum");
        scenario_run(10000);
        assert_non_null(strstr(scenario_log(), "IN_SYNC -> PROTECTED"));
        assert_int_equal(owner->phase, KMR_PHASE_PROTECTED);
        assert_non_null(strstr(kmr_pair_reason(owner), "wrong checksum"));

        owner->wrong_checksum_ms -= KMR_WRONG_CHECKSUM_MS; /* a day later */
        scenario_engine(0, KMR_ENGINE_PROTECTED, "");
        assert_string_equal(kmr_pair_reason(owner), "");
    }
}

/* The message names the node and the port, and suggests the firewall. */
static void test_blocked_port_is_explained(void **state)
{
    struct kmr_event event = {
        .type = KMR_EVENT_ENGINE,
        .engine.state = KMR_ENGINE_NONE,
        .engine.role = KMR_ENGINE_ROLE_PRIMARY,
        .engine.cause = KMR_ENGINE_CAUSE_CONNECT_TIMEOUT,
    };

    (void)state;
    scenario_init(3);
    sim.node[1].script.load_stalls = true;
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(100);
    scenario_pair(0)->phase = KMR_PHASE_SYNCING;
    scenario_clear_log();
    strcpy(event.reason, "connect to node2:49300: no answer in 5 s");
    scenario_step(0, &event);
    assert_non_null(strstr(
        scenario_log(),
        "SYNCING -> DEGRADED "
        "(standby on node2: connect to node2:49300: no answer in 5 s; does "
        "a firewall block that port?)"));
}

/* The operator is told what a takeover waits for, and what to do. */
/* The resource is never started on node3, which only votes. */
static void test_voter_is_no_missing_host(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_power_off(0);
    scenario_run(5000);
    scenario_confirm_fencing(0);
    scenario_run(5000);
    scenario_power_off(2);
    scenario_run(5000);
    assert_string_equal(kmr_pair_reason(scenario_pair(1)),
                        "no node for a standby: node1 is offline");
}

static void test_wait_is_explained(void **state)
{
    char text[2 * KMR_REASON_MAX], name[KMR_NODE_MAX];
    struct kmr_pair *pair = scenario_pair(1);

    (void)state;
    scenario_init(3);
    scenario_protect();
    kmr_vm_state_explain_no_standby("vm0", KMR_PHASE_SYNCING, "node1",
                                    KMR_REASON_OTHER, "is ready", text,
                                    sizeof(text));
    assert_string_equal(
        text, "vm0 runs on node1, its standby is not in sync yet: is ready");
    kmr_vm_state_explain_no_standby("vm0", KMR_PHASE_IDLE, "", KMR_REASON_OTHER,
                                    "x", text, sizeof(text));
    assert_string_equal(text, "vm0 does not run: x");
    scenario_power_off(0);
    scenario_run(5000);
    assert_int_equal(pair->consensus.record.mode, KMR_MODE_DEGRADED);
    kmr_vm_state_explain_no_standby("vm0", pair->phase, "node2",
                                    kmr_pair_reason_code(pair),
                                    kmr_pair_reason(pair), text, sizeof(text));
    assert_string_equal(
        text, "vm0 waits to take over: node1 ran the VM and is not fenced");
    scenario_confirm_fencing(0);
    scenario_run(5000);
    assert_string_equal(
        kmr_pair_reason(pair),
        "no node for a standby: the resource is started on no other node");
    assert_int_equal(pair->wait.kind, KMR_WAIT_NONE);
    /* Even the longest node name is complete. */
    scenario_init(3);
    scenario_protect();
    scenario_power_off(0);
    scenario_run(5000);
    memset(name, 'n', sizeof(name) - 1);
    name[sizeof(name) - 1] = '\0';
    strcpy(pair->consensus.record.earlier[0].node, name);
    scenario_run(5000);
    scenario_event(1, KMR_EVENT_TICK);
    assert_int_equal(pair->wait.kind, KMR_WAIT_FENCING);
    assert_string_equal(pair->wait.node, name);
}

static void test_takeover_request_outlasts_adoption(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_kill_daemon(1);
    sim.node[1].script.lag_ms = 100;
    scenario_start_daemon(1);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_ADOPTING);
    scenario_event(1, KMR_EVENT_TAKEOVER);
    scenario_run(5000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
}

static void test_preemption_is_the_reason(void **state)
{
    (void)state;
    scenario_init(3);
    sim.reserved = true;
    for (unsigned n = 0; n < 3; n++) {
        scenario_pair(n)->disks.reserved = true;
    }
    scenario_protect();
    scenario_event(1, KMR_EVENT_TAKEOVER);
    scenario_run(1); /* The standby passes its probe. */
    sim.node[1].script.hung = true;
    for (unsigned ms = 0; scenario_pair(1)->command != KMR_COMMAND_PREEMPT;
         ms++) {
        assert_true(ms < 1000);
        scenario_run(1);
    }
    assert_string_equal(kmr_pair_reason(scenario_pair(1)),
                        "waits for the storage to preempt the old primary");
}

static void test_pending_boot_is_the_reason(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_event(0, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    for (unsigned ms = 0; scenario_pair(0)->phase != KMR_PHASE_BOOTING; ms++) {
        assert_true(ms < 1000);
        scenario_run(1);
    }
    assert_non_null(
        strstr(kmr_pair_reason(scenario_pair(0)), "does not run yet"));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_overload),
        cmocka_unit_test(test_started_twice),
        cmocka_unit_test(test_adopts_a_hanging_owner),
        cmocka_unit_test(test_adopts_a_hanging_standby),
        cmocka_unit_test(test_memory_lost),
        cmocka_unit_test(test_takeover_goes_on_once_disconnected),
        cmocka_unit_test(test_voter_is_no_missing_host),
        cmocka_unit_test(test_wait_is_explained),
        cmocka_unit_test(test_wrong_checksum_is_shown),
        cmocka_unit_test(test_blocked_port_is_explained),
        cmocka_unit_test(test_standby_memory_lost),
        cmocka_unit_test(test_memory_lost_without_standby),
        cmocka_unit_test(test_takeover_request_outlasts_adoption),
        cmocka_unit_test(test_preemption_is_the_reason),
        cmocka_unit_test(test_pending_boot_is_the_reason),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
