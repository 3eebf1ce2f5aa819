/* SPDX-License-Identifier: GPL-2.0-or-later */
/* disks=own: which copy boots, who takes over, and where the standby goes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "cluster.h"
#include "core/ocf.h"

static struct sim sim;

static struct kmr_pair *pair(unsigned node)
{
    return &sim.nodes[node].pair;
}

static void start(unsigned node)
{
    pair(node)->disks.replicated = true;
    strcpy(pair(node)->disks.origin, "node1");
    sim_event(&sim, node, KMR_EVENT_START, false);
}

static int started(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    start(0);
    start(1);
    sim_run(&sim, 10);
    return 0;
}

static int paired(void **state)
{
    started(state);
    sim_protect(&sim);
    start(2);
    sim_run(&sim, 10);
    return 0;
}

/* What the standby hears of the owner's node, and of its stream. */
static void owner_is(enum kmr_reachability beats, uint32_t silent_ms)
{
    struct kmr_event peer = { .type = KMR_EVENT_PEER,
                              .peer.node = "node1",
                              .peer.reachability = beats,
                              .peer.boot = sim.nodes[0].boot,
                              .peer.present = true,
                              .peer.up = true,
                              .peer.started = true,
                              .peer.reported = true };
    struct kmr_event engine = { .type = KMR_EVENT_ENGINE,
                                .engine.role = KMR_ENGINE_ROLE_STANDBY,
                                .engine.state = KMR_ENGINE_SYNCHRONIZED,
                                .engine.silent_ms = silent_ms };

    sim_step(&sim, 1, &peer);
    sim_step(&sim, 1, &engine);
    sim_run(&sim, 1);
}

static void test_only_the_origin_boots(void **state)
{
    (void)state;
    assert_int_equal(kmr_pair_may_boot(pair(0)), KMR_BLOCKER_NONE);
    sim_event(&sim, 1, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 1000);
    assert_false(sim.nodes[1].qemu.exists);
    assert_non_null(strstr(pair(1)->reason, "on its origin, node1"));
}

/* A claim would make every other copy stale. */
static void test_bad_disks_claim_nothing(void **state)
{
    (void)state;
    sim_event(&sim, 0, KMR_EVENT_PROMOTE, true);
    sim_run(&sim, 1000);
    assert_int_equal(pair(0)->consensus.record.generation, 0);
    assert_int_equal(kmr_ocf_promotion_score(pair(0)), KMR_SCORE_NEVER);
}

/* Else its promote would fail, and Pacemaker would move the guest again. */
static void test_standby_forgets_a_failed_boot(void **state)
{
    (void)state;
    sim_event(&sim, 1, KMR_EVENT_PROMOTE, true);
    sim_event(&sim, 1, KMR_EVENT_DEMOTE, false);
    sim_protect(&sim);
    sim_event(&sim, 1, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 100);
    assert_true(kmr_pair_owns(pair(1)));
}

static void test_both_must_be_silent(void **state)
{
    (void)state;
    owner_is(KMR_REACH_DIRECT, 500);
    owner_is(KMR_REACH_INDIRECT, 500);
    owner_is(KMR_REACH_LOST, 59);
    assert_int_equal(pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
    owner_is(KMR_REACH_LOST, 60);
    assert_string_equal(pair(2)->consensus.record.owner.node, "node2");
}

/* The third node can delay a takeover, but never prevent it. */
static void test_relayed_owner_that_hangs(void **state)
{
    (void)state;
    owner_is(KMR_REACH_INDIRECT, 500);
    sim_engine(&sim, 1, KMR_ENGINE_PRIMARY_LOST, "the peer is silent");
    sim_run(&sim, pair(1)->timeouts.takeover_delay_ms + KMR_OWNER_FIRST_MS);
    assert_string_equal(pair(2)->consensus.record.owner.node, "node2");
}

static void test_third_node_later(void **state)
{
    (void)state;
    assert_int_equal(kmr_pair_may_boot(pair(2)), KMR_BLOCKER_STALE);
    sim_power_cut(&sim, 1);
    sim_engine(&sim, 0, KMR_ENGINE_HOLDING, "the peer is silent");
    sim_run(&sim, pair(0)->timeouts.rebuild_delay_ms - 1000);
    assert_false(kmr_record_is_current(&pair(0)->consensus.record, "node2"));
    assert_non_null(strstr(pair(0)->reason, "waits for node2"));
    sim_run(&sim, 5000);
    assert_int_equal(pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
}

static void test_third_node_after_a_bad_disk(void **state)
{
    (void)state;
    sim_engine(&sim, 0, KMR_ENGINE_HOLDING,
               "the standby refused: its disk 'vda' is too slow");
    sim_run(&sim, 5000);
    assert_int_equal(pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
}

/* The guest runs on without its kemarid: force-boot would run it twice. */
static void test_no_force_while_it_may_run(void **state)
{
    (void)state;
    sim_kemarid_dies(&sim, 0);
    sim_kemarid_dies(&sim, 1);
    sim_run(&sim, 100);
    assert_non_null(strstr(pair(2)->reason, "systemctl start kemarid"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_only_the_origin_boots, started),
        cmocka_unit_test_setup(test_bad_disks_claim_nothing, started),
        cmocka_unit_test_setup(test_standby_forgets_a_failed_boot, started),
        cmocka_unit_test_setup(test_both_must_be_silent, paired),
        cmocka_unit_test_setup(test_relayed_owner_that_hangs, paired),
        cmocka_unit_test_setup(test_third_node_later, paired),
        cmocka_unit_test_setup(test_third_node_after_a_bad_disk, paired),
        cmocka_unit_test_setup(test_no_force_while_it_may_run, paired),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
