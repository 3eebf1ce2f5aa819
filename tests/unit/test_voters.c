/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests how the voters of the ownership record change when nodes leave, return
 * or are reinstalled, and how force-boot and force-quorum overrule them.
 */
#include <string.h>

#include "tests/sim/scenario.h"
#include "tests/sim/disaster.h"
#include "tests/sim/stream.h"

static unsigned voters(unsigned node)
{
    return kmr_record_voters(&scenario_pair(node)->consensus.record);
}

/*
 * After the third kemarid has shut down, two voters remain. One of them can
 * then continue when the other is fenced.
 */
static void test_stopped_daemon_gives_up_vote(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    assert_int_equal(voters(0), 3);
    scenario_event(2, KMR_EVENT_LEAVE);
    scenario_run(100);
    assert_true(kmr_pair_has_left(scenario_pair(2)));
    assert_int_equal(voters(0), 2);
    assert_int_equal(voters(1), 2);
    scenario_kill_daemon(2);
    scenario_expect("");
    scenario_power_off(0);
    scenario_confirm_fencing(0);
    scenario_run(500);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    assert_int_equal(voters(1), 1);
    assert_int_equal(sim.max_running, 1);
}

static void test_returning_daemon_votes_again(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(2, KMR_EVENT_LEAVE);
    scenario_run(100);
    scenario_kill_daemon(2);
    scenario_run(5000);
    assert_int_equal(voters(0), 2);
    scenario_start_daemon(2);
    scenario_run(5000);
    assert_int_equal(voters(0), 3);
    assert_true(kmr_consensus_is_voter(&scenario_pair(2)->consensus));
}

/* The nodes are reinstalled one after another while the VM is down. */
static void test_files_lost_while_down(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(0, KMR_EVENT_DEMOTE);
    scenario_run(5000);
    assert_int_equal(scenario_pair(0)->consensus.record.mode, KMR_MODE_DOWN);
    for (unsigned i = 2; i > 0; i--) {
        scenario_kill_daemon(i);
        scenario_run(1000);
        sim.node[i].has_file = false;
        scenario_start_daemon(i);
        scenario_event(i, KMR_EVENT_START);
        scenario_run(5000);
        assert_int_equal(voters(0), 3);
        assert_true(kmr_consensus_is_voter(&scenario_pair(i)->consensus));
    }
    scenario_event(1, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
}

/* One of two voters is reinstalled, so no majority can admit it again. */
static void test_majority_lost_with_file(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(2, KMR_EVENT_LEAVE);
    scenario_run(100);
    scenario_kill_daemon(2);
    scenario_event(0, KMR_EVENT_DEMOTE);
    scenario_run(5000);
    scenario_kill_daemon(1);
    sim.node[1].has_file = false;
    scenario_start_daemon(1);
    scenario_start_daemon(2);
    scenario_run(5000);
    scenario_clear_log();
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(5000);
    scenario_expect(
        "node1 waits to boot: no majority, because node2 has lost its state "
        "file\n");
    assert_int_equal(scenario_pair(0)->wait.kind, KMR_WAIT_CHOICE);
    scenario_event(0, KMR_EVENT_FORCE_BOOT);
    scenario_run(10000);
    assert_true(kmr_pair_owns(scenario_pair(0)));
    assert_int_equal(voters(0), 3);
}

/*
 * A dead node loses its vote when it is removed from corosync's node list.
 * Otherwise its replacement would raise the size of a majority.
 */
static void test_removed_node_loses_vote(void **state)
{
    struct kmr_event list = { .type = KMR_EVENT_CLUSTER,
                              .cluster.quorate = true,
                              .cluster.synced = true,
                              .cluster.nodes = 2,
                              .cluster.online = 2 };

    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_power_off(2);
    scenario_run(5000);
    assert_int_equal(voters(0), 3);
    for (unsigned i = 0; i < 2; i++) {
        struct kmr_event event = list;

        scenario_step(i, &event);
    }
    scenario_run(5000);
    assert_int_equal(voters(0), 2);
    assert_int_equal(voters(1), 2);
}

/* A kemarid that exits while its QEMU runs is only being restarted. */
static void test_node_with_qemu_keeps_vote(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(0, KMR_EVENT_LEAVE);
    scenario_event(1, KMR_EVENT_LEAVE);
    scenario_run(100);
    assert_true(kmr_pair_has_left(scenario_pair(0)));
    assert_int_equal(voters(2), 3);
    scenario_expect("");
}

/* R8: the owner and its standby are lost, and fencing is never confirmed. */
static void test_force_boot(void **state)
{
    uint64_t generation;

    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_power_off(0);
    scenario_power_off(1);
    scenario_event(2, KMR_EVENT_START);
    scenario_event(2, KMR_EVENT_PROMOTE);
    scenario_run(60000);
    assert_false(kmr_phase_has_qemu(scenario_pair(2)->phase));
    generation = scenario_pair(2)->consensus.record.generation;
    scenario_clear_log();
    scenario_event(2, KMR_EVENT_FORCE_BOOT);
    scenario_event(2, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    scenario_expect(
        "node3 FORCED: an operator declared the VM stopped; data may be lost\n"
        "node3 IDLE -> BOOTING (promoted by Pacemaker)\n"
        "node3 BOOTING -> DEGRADED (the guest is booting)\n");
    assert_true(scenario_pair(2)->consensus.record.generation >
                generation + KMR_FORCED_GENERATIONS);
    /* A returning node accepts the forced record. */
    scenario_power_on(0);
    scenario_event(0, KMR_EVENT_START);
    scenario_run(10000);
    assert_true(kmr_pair_owns(scenario_pair(2)));
    assert_true(scenario_pair(0)->consensus.record.generation ==
                scenario_pair(2)->consensus.record.generation);
}

/* force-boot is refused while any node is known to have a QEMU of the VM. */
static void test_force_boot_refused(void **state)
{
    uint64_t generation;

    (void)state;
    scenario_init(3);
    scenario_protect();
    generation = scenario_pair(2)->consensus.record.generation;
    for (unsigned i = 0; i < 3; i++) {
        scenario_event(i, KMR_EVENT_FORCE_BOOT);
        assert_true(scenario_pair(i)->consensus.record.generation ==
                    generation);
    }
    scenario_expect(
        "node1 force-boot refused: the VM has a QEMU here\n"
        "node2 force-boot refused: the VM has a QEMU here\n"
        "node3 force-boot refused: the VM has a QEMU on another node\n");
}

/* A confirmed fencing restarts a pending claim, which must still succeed. */
static void test_fencing_during_claim(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    sim.node[2].script.lag_ms = 30;
    scenario_power_off(1);
    assert_int_equal(scenario_pair(0)->claim, KMR_CLAIM_DEGRADED);
    scenario_confirm_fencing(1);
    scenario_run(500);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
}

static void protect_replicated(unsigned nodes)
{
    scenario_init(nodes);
    sim.replicated = true;
    for (unsigned n = 0; n < nodes; n++) {
        sim_daemon_set_disks(&sim, n);
    }
    scenario_event(0, KMR_EVENT_START);
    scenario_run(100);
    scenario_protect();
}

static void shut_down(unsigned node)
{
    scenario_event(node, KMR_EVENT_LEAVE);
    scenario_run(100);
    scenario_power_off(node);
}

static void expect_phase(unsigned node, enum kmr_phase phase)
{
    scenario_run(20000);
    assert_string_equal(kmr_phase_text(scenario_pair(node)->phase),
                        kmr_phase_text(phase));
}

static void expect_refusal(unsigned node, const char *reason)
{
    uint64_t generation = scenario_pair(node)->consensus.record.generation;

    scenario_clear_log();
    scenario_event(node, KMR_EVENT_FORCE_QUORUM);
    assert_non_null(strstr(scenario_log(), reason));
    assert_int_equal(scenario_pair(node)->consensus.record.generation,
                     generation);
}

/* No node is ever fenced here, and corosync loses its quorum. */
static void test_four_nodes_survive_two_failures(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        unsigned survivor = i % 2;

        protect_replicated(4);
        (i < 2 ? scenario_power_off : shut_down)(2);
        scenario_run(KMR_KEEP_VOTER_MS + 100);
        assert_int_equal(voters(0), 3);
        scenario_power_off(1 - survivor);
        expect_phase(survivor, KMR_PHASE_DEGRADED);
        scenario_power_on(1 - survivor);
        scenario_power_on(2);
        scenario_run(20000);
        assert_int_equal(voters(survivor), 4);
    }
}

/* The peer goes on alone with node3, before both are lost. */
static void diverge(unsigned survivor)
{
    sim.cluster[survivor] = sim.repl[survivor] = 1;
    sim_corosync_links_changed(&sim, true);
    sim_stream_links_changed(&sim);
    expect_phase(1 - survivor, KMR_PHASE_DEGRADED);
    scenario_power_off(2);
    scenario_power_off(1 - survivor);
    sim.cluster[survivor] = sim.repl[survivor] = 0;
    expect_phase(survivor,
                 survivor ? KMR_PHASE_PRIMARY_LOST : KMR_PHASE_HOLDING);
}

static void test_force_quorum_keeps_diverged_replica(void **state)
{
    (void)state;
    for (unsigned survivor = 0; survivor < 2; survivor++) {
        unsigned peer = 1 - survivor;
        struct sim_replica *replica = &sim.node[peer].replica;
        uint64_t copy;

        protect_replicated(3);
        copy = replica->store.meta.copy;
        diverge(survivor);
        assert_true(sim_disaster_force_quorum(&sim, survivor));
        expect_phase(survivor, KMR_PHASE_DEGRADED);
        expect_refusal(survivor, "a majority of the voters is online");

        scenario_power_on(peer);
        scenario_power_on(2);
        scenario_event(peer, KMR_EVENT_START);
        expect_phase(survivor, KMR_PHASE_DEGRADED);
        assert_non_null(strstr(scenario_log(), "has diverged"));
        replica->image.consent = true;
        scenario_event(peer, KMR_EVENT_DISCARD);
        expect_phase(survivor, KMR_PHASE_PROTECTED);
        assert_int_equal(voters(survivor), 3);
        assert_int_not_equal(replica->store.meta.copy, copy);
    }
}

static void protect_with_spare(void)
{
    protect_replicated(3);
    sim.permanent_spare = true;
    scenario_event(2, KMR_EVENT_START);
    expect_phase(2, KMR_PHASE_SPARE);
}

static void test_force_quorum_overwrites_a_spares_replica(void **state)
{
    (void)state;
    protect_with_spare();
    scenario_power_off(2);
    scenario_power_off(0);
    expect_phase(1, KMR_PHASE_PRIMARY_LOST);
    assert_true(sim_disaster_force_quorum(&sim, 1));
    expect_phase(1, KMR_PHASE_DEGRADED);
    scenario_power_on(2);
    scenario_event(2, KMR_EVENT_START);
    scenario_run(scenario_pair(1)->timeouts.rebuild_delay_ms);
    expect_phase(1, KMR_PHASE_PROTECTED);
}

/* The primary records its new standby without waiting for that node's disk. */
static void test_spare_joins_only_without_its_mark(void **state)
{
    const struct kmr_metadata *stored = &sim.node[2].replica.store.meta;

    (void)state;
    protect_with_spare();
    assert_true(stored->spare);
    scenario_kill_qemu(1);
    for (unsigned ms = 0; ms < 2000; ms++) {
        if (sim.node[2].replica.due_ms != 0) {
            sim.node[2].replica.due_ms = sim.now_ms + 10;
        }
        scenario_run(1);
    }
    assert_true(stored->spare);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_INVITING);
    expect_phase(0, KMR_PHASE_PROTECTED);
    assert_string_equal(scenario_pair(0)->peer_node, "node3");
    assert_false(stored->spare);
}

static void test_force_quorum_refuses_newer_shared_disks(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    diverge(1);
    expect_refusal(1, "the shared disks may be newer");
}

/* One of two voters is reinstalled. The disks are shared. */
static void test_force_quorum_after_lost_file(void **state)
{
    (void)state;
    for (unsigned survivor = 0; survivor < 2; survivor++) {
        scenario_init(3);
        scenario_protect();
        shut_down(2);
        scenario_power_off(1 - survivor);
        sim.node[1 - survivor].has_file = false;
        scenario_power_on(1 - survivor);
        scenario_power_on(2);
        scenario_event(2, KMR_EVENT_START);
        scenario_run(20000);
        assert_int_equal(scenario_pair(survivor)->wait.kind, KMR_WAIT_VOTES);
        expect_refusal(2, survivor ? "on node2" : "on node1");
        assert_true(sim_disaster_force_quorum(&sim, survivor));
        expect_phase(survivor, KMR_PHASE_PROTECTED);
        assert_int_equal(voters(survivor), 3);
    }
}

static void lose_two_files(void)
{
    for (unsigned n = 1; n < 3; n++) {
        scenario_kill_daemon(n);
        sim.node[n].has_file = false;
    }
    scenario_start_daemon(1);
    scenario_start_daemon(2);
}

/* A standby that cannot be recorded would hold the guest's output for good. */
static void test_no_standby_without_majority(void **state)
{
    (void)state;
    protect_replicated(3);
    scenario_event(1, KMR_EVENT_STOP);
    expect_phase(0, KMR_PHASE_DEGRADED);
    lose_two_files();
    scenario_event(1, KMR_EVENT_START);
    expect_phase(0, KMR_PHASE_DEGRADED);
    assert_true(sim_disaster_force_quorum(&sim, 0));
    expect_phase(0, KMR_PHASE_PROTECTED);
}

static void test_force_quorum_keeps_standby(void **state)
{
    (void)state;
    protect_replicated(3);
    lose_two_files();
    expect_phase(1, KMR_PHASE_SYNCHRONIZED);
    expect_refusal(1, "run the command on node1");
    scenario_clear_log();
    assert_true(sim_disaster_force_quorum(&sim, 0));
    scenario_run(20000);
    scenario_expect(
        "node1 FORCED: an operator made this node the only voter\n");
    assert_int_equal(voters(0), 3);
}

static void test_forced_guest_waits_for_state_file(void **state)
{
    (void)state;
    for (unsigned survivor = 0; survivor < 2; survivor++) {
        protect_replicated(3);
        diverge(survivor);
        sim.node[survivor].disk_full = true;
        assert_true(sim_disaster_force_quorum(&sim, survivor));
        expect_phase(survivor,
                     survivor ? KMR_PHASE_CLAIMED : KMR_PHASE_HOLDING);
        sim.node[survivor].disk_full = false;
        expect_phase(survivor, KMR_PHASE_DEGRADED);
    }
}

/* The first override builds on the newer record, and has the higher node ID. */
static void test_later_override_wins(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_power_off(0);
    scenario_confirm_fencing(0);
    expect_phase(1, KMR_PHASE_DEGRADED);
    scenario_power_off(2);
    assert_true(sim_disaster_force_quorum(&sim, 1));
    scenario_run(2000);
    scenario_power_off(1);
    scenario_power_on(0);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_FORCE_BOOT);
    scenario_event(0, KMR_EVENT_PROMOTE);
    expect_phase(0, KMR_PHASE_DEGRADED);
    scenario_power_on(1);
    expect_phase(0, KMR_PHASE_DEGRADED);
    assert_int_equal(voters(1), 2);
}

static void stop_everywhere(void)
{
    scenario_event(0, KMR_EVENT_POWEROFF);
    scenario_run(1000);
    for (unsigned n = 0; n < sim.nodes; n++) {
        scenario_event(n, KMR_EVENT_STOP);
    }
    scenario_run(5000);
    assert_int_equal(scenario_pair(2)->consensus.record.mode, KMR_MODE_DOWN);
}

/* Powers all nodes off. In their files, the first `count` have other names. */
static void rename_hosts(unsigned count)
{
    for (unsigned n = 0; n < sim.nodes; n++) {
        scenario_power_off(n);
    }
    for (unsigned n = 0; n < sim.nodes; n++) {
        struct kmr_record *record = &sim.node[n].disk.record;
        char *names[] = { record->owner.node, record->standby.node,
                          record->voters[0].node, record->voters[1].node,
                          record->voters[2].node };

        for (unsigned i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
            if (names[i][0] != '\0' && names[i][4] < (char)('1' + count)) {
                memcpy(names[i], "host", 4);
            }
        }
    }
}

static void test_renamed_hosts_keep_votes_and_replicas(void **state)
{
    (void)state;
    for (unsigned count = 1; count <= 3; count++) {
        protect_replicated(3);
        stop_everywhere();
        rename_hosts(count);
        /* An absent name may still be that of the third node. */
        scenario_power_on(0);
        scenario_power_on(1);
        scenario_run(10000);
        assert_string_equal(scenario_pair(0)->consensus.record.owner.node,
                            "host1");
        scenario_power_on(2);
        for (unsigned n = 0; n < 3; n++) {
            scenario_event(n, KMR_EVENT_START);
        }
        scenario_run(10000);
        assert_int_equal(kmr_pair_may_boot(scenario_pair(2)),
                         KMR_BLOCKER_STALE);
        scenario_event(0, KMR_EVENT_PROMOTE);
        expect_phase(0, KMR_PHASE_PROTECTED);
        assert_int_equal(voters(0), 3);
    }
}

/* The owner may still run on a host of which one node is a clone. */
static void test_rename_proves_no_qemu_dead(void **state)
{
    (void)state;
    protect_replicated(3);
    rename_hosts(3);
    for (unsigned n = 0; n < 3; n++) {
        scenario_power_on(n);
    }
    scenario_run(10000);
    assert_memory_equal(scenario_pair(1)->consensus.record.owner.node, "host",
                        4);
}

static void test_half_restored_replica_is_only_overwritten(void **state)
{
    struct sim_replica *replica = &sim.node[0].replica;

    (void)state;
    protect_replicated(3);
    stop_everywhere();
    replica->image.mtime++;
    sim_replica_interrupt_restore(replica);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(1000);
    assert_int_equal(kmr_pair_may_boot(scenario_pair(0)), KMR_BLOCKER_CHANGED);
    assert_non_null(
        strstr(kmr_pair_force_refusal(scenario_pair(0)), "restore"));
    scenario_event(0, KMR_EVENT_FORCE_BOOT);
    scenario_run(1000);
    /* This override gives up no replica, so only the restore has done that. */
    scenario_step(1, &(struct kmr_event){ .type = KMR_EVENT_FORCE_BOOT,
                                          .force_boot.keep_others = true });
    sim.node[1].stale = false;
    scenario_run(1000);
    scenario_event(1, KMR_EVENT_PROMOTE);
    expect_phase(1, KMR_PHASE_PROTECTED);
    assert_string_equal(scenario_pair(1)->peer_node, "node1");
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_stopped_daemon_gives_up_vote),
        cmocka_unit_test(test_returning_daemon_votes_again),
        cmocka_unit_test(test_files_lost_while_down),
        cmocka_unit_test(test_majority_lost_with_file),
        cmocka_unit_test(test_removed_node_loses_vote),
        cmocka_unit_test(test_node_with_qemu_keeps_vote),
        cmocka_unit_test(test_force_boot),
        cmocka_unit_test(test_force_boot_refused),
        cmocka_unit_test(test_fencing_during_claim),
        cmocka_unit_test(test_four_nodes_survive_two_failures),
        cmocka_unit_test(test_force_quorum_keeps_diverged_replica),
        cmocka_unit_test(test_force_quorum_overwrites_a_spares_replica),
        cmocka_unit_test(test_spare_joins_only_without_its_mark),
        cmocka_unit_test(test_force_quorum_refuses_newer_shared_disks),
        cmocka_unit_test(test_force_quorum_after_lost_file),
        cmocka_unit_test(test_no_standby_without_majority),
        cmocka_unit_test(test_force_quorum_keeps_standby),
        cmocka_unit_test(test_forced_guest_waits_for_state_file),
        cmocka_unit_test(test_later_override_wins),
        cmocka_unit_test(test_renamed_hosts_keep_votes_and_replicas),
        cmocka_unit_test(test_rename_proves_no_qemu_dead),
        cmocka_unit_test(test_half_restored_replica_is_only_overwritten),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
