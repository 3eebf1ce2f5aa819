/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests replicated disks: which replica may boot, when the standby takes over,
 * and where a new standby starts.
 */
#include <string.h>

#include "tests/sim/scenario.h"
#include "core/ocf.h"

#define VOTE_MS 10 /* enough to choose a record */

static void promote_with_unusable_disks(unsigned node)
{
    struct kmr_event event = { .type = KMR_EVENT_PROMOTE,
                               .reason = "no image",
                               .promote.disks_unusable = true };

    scenario_step(node, &event);
}

static void start(unsigned node)
{
    sim.replicated = true;
    sim_daemon_set_disks(&sim, node);
    scenario_event(node, KMR_EVENT_START);
}

static int started(void **state)
{
    (void)state;
    scenario_init(3);
    start(0);
    start(1);
    scenario_run(100);
    return 0;
}

static int paired(void **state)
{
    started(state);
    scenario_protect();
    start(2);
    scenario_run(100);
    return 0;
}

/* Tells the standby of the owner's heartbeats, and of its stream's silence. */
static void owner_is(enum kmr_reachability reachability, uint32_t silent_ms)
{
    struct kmr_event peer = { .type = KMR_EVENT_PEER,
                              .peer.node = "node1",
                              .peer.reachability = reachability,
                              .peer.boot = sim.node[0].boot,
                              .peer.present = true,
                              .peer.up = true,
                              .peer.started = true,
                              .peer.reported = true };
    struct kmr_event engine = { .type = KMR_EVENT_ENGINE,
                                .engine.role = KMR_ENGINE_ROLE_STANDBY,
                                .engine.state = KMR_ENGINE_SYNCHRONIZED,
                                .engine.silent_ms = silent_ms };

    scenario_step(1, &peer);
    scenario_step(1, &engine);
    scenario_run(VOTE_MS);
}

static void test_only_the_origin_boots(void **state)
{
    (void)state;
    assert_int_equal(kmr_pair_may_boot(scenario_pair(0)), KMR_BLOCKER_NONE);
    scenario_event(1, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_false(sim.node[1].qemu >= 0);
    assert_non_null(strstr(scenario_pair(1)->reason, "the origin node, node1"));
}

/* A claim would make every other replica stale. */
static void test_unusable_disks_claim_nothing(void **state)
{
    (void)state;
    promote_with_unusable_disks(0);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->consensus.record.generation, 0);
    assert_int_equal(kmr_ocf_promotion_score(scenario_pair(0)),
                     KMR_SCORE_NEVER);
}

/*
 * Otherwise its promote would fail, and Pacemaker would move the guest again.
 */
static void test_standby_forgets_a_failed_boot(void **state)
{
    (void)state;
    promote_with_unusable_disks(1);
    scenario_event(1, KMR_EVENT_DEMOTE);
    scenario_protect();
    scenario_event(1, KMR_EVENT_PROMOTE);
    scenario_run(100);
    assert_true(kmr_pair_owns(scenario_pair(1)));
}

static void test_both_must_be_silent(void **state)
{
    (void)state;
    owner_is(KMR_REACH_DIRECT, 500);
    owner_is(KMR_REACH_INDIRECT, 500);
    owner_is(KMR_REACH_LOST, 59);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
    owner_is(KMR_REACH_LOST, 60);
    assert_string_equal(scenario_pair(2)->consensus.record.owner.node, "node2");
}

/* The third node can delay a takeover, but never prevent it. */
static void test_relayed_owner_that_hangs(void **state)
{
    (void)state;
    owner_is(KMR_REACH_INDIRECT, 500);
    scenario_engine(1, KMR_ENGINE_PRIMARY_LOST, "the peer is silent");
    scenario_run(scenario_pair(1)->timeouts.takeover_delay_ms +
                 KMR_OWNER_FIRST_MS + VOTE_MS);
    assert_string_equal(scenario_pair(2)->consensus.record.owner.node, "node2");
}

static void test_third_node_later(void **state)
{
    (void)state;
    assert_int_equal(kmr_pair_may_boot(scenario_pair(2)), KMR_BLOCKER_STALE);
    scenario_power_off(1);
    scenario_engine(0, KMR_ENGINE_HOLDING, "the peer is silent");
    scenario_run(scenario_pair(0)->timeouts.rebuild_delay_ms - 1000);
    assert_false(
        kmr_record_is_current(&scenario_pair(0)->consensus.record, "node2"));
    assert_non_null(strstr(scenario_pair(0)->reason, "waits for node2"));
    assert_int_equal(scenario_pair(0)->wait.kind, KMR_WAIT_LAST_STANDBY);
    scenario_run(5000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
}

static void test_third_node_after_disk_failure(void **state)
{
    (void)state;
    scenario_engine_failure(0, KMR_ENGINE_HOLDING,
                            KMR_ENGINE_CAUSE_STANDBY_DISK, "any text");
    scenario_run(5000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
}

/* Both other replicas are earlier states, but only one has a bitmap for us. */
static void test_last_peer_after_a_crash(void **state)
{
    test_third_node_after_disk_failure(state);
    scenario_run(KMR_FAILED_DISK_AVOID_MS);
    scenario_kill_qemu(2);
    scenario_kill_qemu(0);
    scenario_run(5000);
    scenario_event(0, KMR_EVENT_STOP);
    scenario_run(1000);
    scenario_event(0, KMR_EVENT_START);
    scenario_run(1000);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(5000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
}

/* The guest runs on without its kemarid: force-boot would run it twice. */
static void test_no_force_while_it_may_run(void **state)
{
    (void)state;
    scenario_kill_daemon(0);
    scenario_kill_daemon(1);
    scenario_run(100);
    assert_int_equal(scenario_pair(2)->wait.kind, KMR_WAIT_NODE);
}

/* 10 GiB take 100 s, but not within a limit of 10 MiB/s. */
static void test_waits_only_if_resync_is_slower(void **state)
{
    (void)state;
    scenario_pair(0)->demand.disk_mib = 10240;
    scenario_kill_qemu(1);
    scenario_run(5000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);

    sim.node[0].load.rate_mib_s = 10;
    scenario_power_off(1);
    scenario_run(5000);
    assert_non_null(strstr(scenario_pair(0)->reason, "waits for node2"));
    sim.node[0].load.rate_mib_s = 0;
    scenario_run(5000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
}

static void set_disk_mib(uint32_t disk_mib)
{
    for (unsigned n = 0; n < sim.nodes; n++) {
        scenario_pair(n)->demand.disk_mib = disk_mib;
    }
}

static void expect_no_copy_to_node3(unsigned standby)
{
    scenario_run(5000);
    assert_null(strstr(scenario_log(), "starting a standby on node3"));
    assert_int_equal(scenario_pair(standby)->phase, KMR_PHASE_SYNCHRONIZED);
}

/* A constraint makes Pacemaker undo a handover at once. */
static void test_demoted_guest_awaits_the_old_qemu(void **state)
{
    (void)state;
    set_disk_mib(10240);
    sim.node[0].script.exit_hangs = true;
    scenario_event(0, KMR_EVENT_HANDOVER);
    scenario_run(100);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    scenario_demote_for_move(1);
    scenario_run(2000);
    assert_true(kmr_phase_has_qemu(scenario_pair(0)->phase));
    scenario_kill_qemu(0);
    expect_no_copy_to_node3(1);
}

/* After a crash of QEMU, Pacemaker stops the instance and starts it again. */
static void test_recovered_instance_is_awaited(void **state)
{
    (void)state;
    set_disk_mib(10240);
    scenario_kill_qemu(0);
    scenario_event(0, KMR_EVENT_STOP);
    scenario_run(3000);
    scenario_event(0, KMR_EVENT_START);
    expect_no_copy_to_node3(0);

    scenario_stop_for_move(0);
    scenario_run(KMR_LAST_PEER_GRACE_MS + 5000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
}

/* They would count against the last peer when a guest next runs here. */
static void test_failures_end_with_their_qemu(void **state)
{
    (void)state;
    scenario_event(2, KMR_EVENT_STOP);
    sim.node[0].script.sync_fails = true;
    scenario_kill_qemu(1);
    scenario_run(10000);
    assert_true(scenario_pair(0)->failures >= KMR_LAST_PEER_TRIES);
    scenario_event(0, KMR_EVENT_POWEROFF);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->failures, 0);
    assert_int_equal(kmr_pair_peer(scenario_pair(0), "node2")->failed_ms, 0);
}

/* Corosync keeps a dead node for seconds. The wait may end with that. */
static void test_no_wait_is_announced_for_a_silent_member(void **state)
{
    struct kmr_pair *pair = scenario_pair(1);

    (void)state;
    owner_is(KMR_REACH_LOST, 500);
    /* The simulated node1 would answer again. */
    for (unsigned ms = 0; ms < KMR_BACKOFF_MIN_MS; ms += VOTE_MS) {
        owner_is(KMR_REACH_LOST, 500);
    }
    assert_string_equal(pair->reason,
                        "node1 does not answer, but is still in the cluster");
    assert_int_equal(pair->wait.kind, KMR_WAIT_NONE);
}

static void test_no_wait_after_io_error(void **state)
{
    (void)state;
    scenario_power_off(1);
    scenario_run(5000);
    assert_non_null(strstr(scenario_pair(0)->reason, "waits for node2"));
    scenario_guest(0, KMR_RUN_IO_ERROR, "vda");
    scenario_run(500);
    assert_non_null(strstr(scenario_log(), "starting a standby on node3"));
}

static void run_out_of_space(unsigned node)
{
    sim.faults.guest_faults = sim.node[node].script.retry_fails = true;
    scenario_qemu(node)->run = KMR_RUN_IO_ERROR;
    scenario_qemu(node)->running = false;
    scenario_clear_log();
    scenario_step(node,
                  &(struct kmr_event){ .type = KMR_EVENT_GUEST,
                                       .guest = { KMR_RUN_IO_ERROR, true } });
    scenario_run(2 * KMR_IO_HANDOVER_INTERVAL_MS);
}

static void test_no_handover_to_a_full_standby(void **state)
{
    (void)state;
    scenario_pair(1)->demand.no_space = true;
    scenario_run(10000);
    run_out_of_space(0);
    assert_null(strstr(scenario_log(), "HANDING_OVER"));
    scenario_pair(1)->demand.no_space = false;
    scenario_run(10000);
    assert_true(kmr_pair_owns(scenario_pair(1)));
}

/* Neither standby knows that its thin pool is full. */
static void test_guest_tries_each_full_node_once(void **state)
{
    (void)state;
    run_out_of_space(0);
    assert_true(kmr_pair_owns(scenario_pair(1)));
    run_out_of_space(1);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    run_out_of_space(0);
    assert_null(strstr(scenario_log(), "HANDING_OVER"));
}

/* The forced record and the boot's claim then become possible in one step. */
static void test_force_boot_while_promote_waits(void **state)
{
    (void)state;
    scenario_event(0, KMR_EVENT_DEMOTE);
    scenario_run(5000);
    scenario_power_off(1);
    scenario_power_off(2);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(5000);
    assert_false(kmr_pair_owns(scenario_pair(0)));
    scenario_event(0, KMR_EVENT_FORCE_BOOT);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
}

static int paired_on_devices(void **state)
{
    (void)state;
    scenario_init(3);
    sim.node[0].replica.on_device = sim.node[1].replica.on_device = true;
    start(0);
    start(1);
    scenario_run(100);
    scenario_protect();
    return 0;
}

/* Returns true if node2 keeps its data ID over a pause of `away_ms`. */
static bool bitmap_applies_after(uint64_t away_ms)
{
    uint64_t copy = scenario_pair(1)->disks.replica.meta.copy;

    scenario_kill_qemu(1);
    scenario_stop_for_move(1);
    scenario_run(away_ms);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
    return scenario_pair(1)->disks.replica.meta.copy == copy;
}

static void test_unused_device_is_compared(void **state)
{
    (void)state;
    assert_true(bitmap_applies_after(2000));
    assert_false(bitmap_applies_after(KMR_DEVICE_UNUSED_MS));
}

static void test_unused_file_is_not_compared(void **state)
{
    (void)state;
    scenario_protect();
    assert_true(bitmap_applies_after(KMR_DEVICE_UNUSED_MS));
}

static void test_device_is_compared_after_a_reboot(void **state)
{
    uint64_t copy = scenario_pair(1)->disks.replica.meta.copy;

    (void)state;
    scenario_power_off(1);
    scenario_run(2000);
    scenario_power_on(1);
    scenario_run(2000);
    start(1);
    scenario_run(10000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
    assert_int_not_equal(scenario_pair(1)->disks.replica.meta.copy, copy);
}

/* Tells node `n` how the read-only images of node `of` compare. */
static void images_are(unsigned n, unsigned of, enum kmr_read_only state)
{
    const struct kmr_pair *pair = scenario_pair(n);
    struct kmr_event event = { .type = KMR_EVENT_READ_ONLY,
                               .reason = "cd.iso differs",
                               .read_only.local =
                                   n == of ? state : pair->read_only };

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        event.read_only.peers[i] =
            strcmp(pair->peers[i].node, sim.node[of].name) == 0
                ? state
                : pair->peers[i].read_only;
    }
    scenario_step(n, &event);
}

static void test_other_image_moves_the_standby(void **state)
{
    (void)state;
    images_are(0, 2, KMR_READ_ONLY_PENDING);
    images_are(0, 1, KMR_READ_ONLY_DIFFERENT);
    images_are(1, 1, KMR_READ_ONLY_DIFFERENT);
    scenario_run(5000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_DEGRADED);
    assert_non_null(strstr(scenario_pair(0)->reason, "with those on node3"));
    assert_true(sim.node[1].qemu < 0 && sim.node[2].qemu < 0);
    images_are(0, 2, KMR_READ_ONLY_EQUAL);
    scenario_run(5000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
}

/* A restarted kemarid has to hash again, which must cost no standby. */
static void test_hashing_keeps_the_standby(void **state)
{
    (void)state;
    images_are(0, 1, KMR_READ_ONLY_SLOW);
    images_are(1, 1, KMR_READ_ONLY_PENDING);
    scenario_run(5000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
}

static void test_other_image_does_not_boot(void **state)
{
    (void)state;
    images_are(0, 0, KMR_READ_ONLY_DIFFERENT);
    assert_int_equal(kmr_ocf_promotion_score(scenario_pair(0)),
                     KMR_SCORE_NEVER);
    images_are(0, 0, KMR_READ_ONLY_PENDING);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_true(sim.node[0].qemu < 0);
    images_are(0, 0, KMR_READ_ONLY_EQUAL);
    scenario_run(1000);
    assert_true(kmr_pair_owns(scenario_pair(0)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_only_the_origin_boots, started),
        cmocka_unit_test_setup(test_unusable_disks_claim_nothing, started),
        cmocka_unit_test_setup(test_standby_forgets_a_failed_boot, started),
        cmocka_unit_test_setup(test_both_must_be_silent, paired),
        cmocka_unit_test_setup(test_relayed_owner_that_hangs, paired),
        cmocka_unit_test_setup(test_third_node_later, paired),
        cmocka_unit_test_setup(test_third_node_after_disk_failure, paired),
        cmocka_unit_test_setup(test_last_peer_after_a_crash, paired),
        cmocka_unit_test_setup(test_no_force_while_it_may_run, paired),
        cmocka_unit_test_setup(test_waits_only_if_resync_is_slower, paired),
        cmocka_unit_test_setup(test_demoted_guest_awaits_the_old_qemu, paired),
        cmocka_unit_test_setup(test_recovered_instance_is_awaited, paired),
        cmocka_unit_test_setup(test_failures_end_with_their_qemu, paired),
        cmocka_unit_test_setup(test_no_wait_is_announced_for_a_silent_member,
                               paired),
        cmocka_unit_test_setup(test_no_wait_after_io_error, paired),
        cmocka_unit_test_setup(test_no_handover_to_a_full_standby, paired),
        cmocka_unit_test_setup(test_guest_tries_each_full_node_once, paired),
        cmocka_unit_test_setup(test_force_boot_while_promote_waits, paired),
        cmocka_unit_test_setup(test_unused_device_is_compared,
                               paired_on_devices),
        cmocka_unit_test_setup(test_unused_file_is_not_compared, started),
        cmocka_unit_test_setup(test_device_is_compared_after_a_reboot,
                               paired_on_devices),
        cmocka_unit_test_setup(test_other_image_moves_the_standby, paired),
        cmocka_unit_test_setup(test_hashing_keeps_the_standby, paired),
        cmocka_unit_test_setup(test_other_image_does_not_boot, started),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
