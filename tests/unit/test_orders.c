/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Pacemaker's everyday orders, and what people do beside Pacemaker: nothing of
 * it ends a guest that nobody wants ended.
 */
#include "cluster.h"

#include "core/ocf.h"
#include "core/text.h"

static struct sim sim;

static struct kmr_pair *pair(unsigned node)
{
    return &sim.nodes[node].pair;
}

/* The guest has left node1, which has no QEMU and is not invited yet. */
static void move_away(void)
{
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_event(&sim, 0, KMR_EVENT_STOP, true);
    sim_run(&sim, 5000);
    assert_true(kmr_pair_owns(pair(1)));
}

/* The node's instance is to stop, and others stay: the guest goes to one. */
static void test_stop_hands_over(void **state)
{
    (void)state;
    move_away();
    assert_int_equal(pair(0)->phase, KMR_PHASE_STOPPED);
    assert_null(strstr(sim.trace, "SHUTTING_DOWN"));
    assert_int_equal(sim.max_running, 1);
}

static void test_stop_waits_for_an_absent_peer(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_event(&sim, 2, KMR_EVENT_STOP, false);
    sim_kemarid_dies(&sim, 1);
    sim_run(&sim, 100);
    sim_event(&sim, 0, KMR_EVENT_STOP, true);
    sim_run(&sim, 30000);
    assert_true(kmr_pair_owns(pair(0)));
    assert_null(strstr(sim.trace, "SHUTTING_DOWN"));
}

/* A whole cluster stops, and the nodes don't begin at the same moment: the
 * last one shuts the guest down, nobody kills it. */
static void test_cluster_stops(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_event(&sim, 0, KMR_EVENT_STOP, true);
    sim_run(&sim, 300);
    assert_true(kmr_pair_owns(pair(1)));
    sim_event(&sim, 2, KMR_EVENT_STOP, false);
    sim_event(&sim, 1, KMR_EVENT_STOP, true);
    sim_run(&sim, 5000);
    assert_non_null(
        strstr(sim.trace, "node2 SHUTTING_DOWN -> KILLING (the guest powered"));
    assert_int_equal(pair(1)->consensus.record.mode, KMR_MODE_DOWN);
}

/* A guest that boots does not hear its button at first. */
static void test_button_again(void **state)
{
    struct kmr_event stop = { .type = KMR_EVENT_STOP,
                              .stop.shutdown_ms = 90000 };

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim.nodes[0].deaf = 4;
    sim_step(&sim, 0, &stop);
    sim_run(&sim, 15000);
    assert_int_equal(pair(0)->phase, KMR_PHASE_SHUTTING_DOWN);
    sim_run(&sim, 10000);
    assert_non_null(strstr(sim.trace, "(the guest powered off)"));

    /* ... and one that never does is killed when the time is over */
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim.nodes[0].deaf = 1000;
    sim_step(&sim, 0, &stop);
    sim_run(&sim, 89000);
    assert_int_equal(pair(0)->phase, KMR_PHASE_SHUTTING_DOWN);
    sim_run(&sim, 2000);
    assert_non_null(strstr(sim.trace, "(the guest did not power off in time)"));
}

/* The standby dies while the guest shuts down: it can write again, and ends by
 * itself. */
static void test_standby_lost_meanwhile(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim.nodes[0].deaf = 2;
    sim_event(&sim, 0, KMR_EVENT_DEMOTE, false);
    sim_run(&sim, 1000);
    sim_kill_qemu(&sim, 1);
    sim_run(&sim, 20000);
    assert_non_null(strstr(sim.trace, "node1 SHUTTING_DOWN -> HOLDING"));
    assert_non_null(strstr(sim.trace, "(the guest powered off)"));
}

/* While it synchronises no output is held that nobody would release. */
static void test_shut_down_while_syncing(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_event(&sim, 0, KMR_EVENT_START, false);
    sim_event(&sim, 0, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 1000);
    sim.nodes[0].mute = true;
    sim_event(&sim, 1, KMR_EVENT_START, false);
    sim_run(&sim, 1000);
    assert_int_equal(pair(0)->phase, KMR_PHASE_SYNCING);
    sim.nodes[0].mute = false;
    sim_event(&sim, 0, KMR_EVENT_DEMOTE, false);
    sim_run(&sim, 1000);
    assert_non_null(strstr(sim.trace, "node1 SYNCING -> DEGRADED"));
    assert_non_null(strstr(sim.trace, "(the guest powered off)"));
}

static void progress(unsigned percent, bool disks)
{
    for (unsigned i = 0; i < 2; i++) {
        struct kmr_event event = { .type = KMR_EVENT_PROGRESS,
                                   .progress.disks_advanced = disks,
                                   .progress.percent = percent };

        sim_step(&sim, i, &event);
    }
}

/* A large guest takes as long as its link needs; one that gets no further is
 * given up. */
static void test_long_copy(void **state)
{
    uint32_t limit_ms = kmr_timeouts_default().sync_stall_ms;

    (void)state;
    sim_init(&sim, 2);
    sim.nodes[0].copies = true;
    sim.nodes[1].loads_slowly = true;
    sim_event(&sim, 0, KMR_EVENT_START, false);
    sim_event(&sim, 1, KMR_EVENT_START, false);
    sim_event(&sim, 0, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 1000);
    for (unsigned step = 1; step < 15; step++) {
        /* At the end only the disks get further, by less than one per cent. */
        progress(step < 10 ? step : 9, step >= 10);
        sim_run(&sim, limit_ms - 1000);
        assert_int_equal(pair(0)->phase, KMR_PHASE_SYNCING);
        assert_int_equal(pair(1)->phase, KMR_PHASE_STANDBY_SYNCING);
    }
    assert_null(strstr(sim.trace, "node1 SYNCING -> "));
    progress(9, false); /* copied again and again */
    sim_run(&sim, 2000);
    assert_non_null(strstr(sim.trace, "node1 SYNCING -> "));
}

/* Until all memory has come, only the owner's reports say that it is sent. */
static void test_much_memory(void **state)
{
    uint32_t limit_ms = kmr_timeouts_default().standby_ready_ms;

    (void)state;
    sim_init(&sim, 2);
    sim.nodes[1].receives = true;
    sim_event(&sim, 0, KMR_EVENT_START, false);
    sim_event(&sim, 1, KMR_EVENT_START, false);
    sim_event(&sim, 0, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 1000);
    for (uint32_t ms = 0; ms < 3 * limit_ms; ms += KMR_PROGRESS_MS) {
        progress(0, false);
        sim_run(&sim, KMR_PROGRESS_MS);
    }
    assert_null(strstr(sim.trace, "KILLING"));
    sim_run(&sim, limit_ms + KMR_PROGRESS_MS);
    assert_non_null(strstr(sim.trace, "KILLING (no stream in time)"));
}

/* The primary dies while the standby's new kemarid waits for its query. */
static void test_event_while_adopting(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.unsolicited = true,
                               .engine.role = KMR_ENGINE_ROLE_STANDBY,
                               .engine.state = KMR_ENGINE_PRIMARY_LOST };

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_kemarid_dies(&sim, 1);
    sim.nodes[1].mute = true;
    sim_kemarid_back(&sim, 1);
    sim_run(&sim, 10);
    assert_int_equal(pair(1)->phase, KMR_PHASE_ADOPTING);
    sim_step(&sim, 1, &event);
    assert_int_equal(pair(1)->phase, KMR_PHASE_ADOPTING);
}

/* Somebody runs a domain of this name: no second guest, here or elsewhere, and
 * no score; when it has ended all is as ever. */
static void test_stranger(void **state)
{
    char reason[KMR_REASON_MAX];

    (void)state;
    for (unsigned where = 0; where < 3; where++) {
        sim_init(&sim, 3);
        for (unsigned i = 0; i < 3; i++) {
            sim_event(&sim, i, KMR_EVENT_START, false);
        }
        sim_run(&sim, 100);
        assert_int_equal(kmr_ocf_promotion_score(pair(0)), KMR_SCORE_MEMBER);
        sim_event(&sim, where, KMR_EVENT_UNMANAGED, true);
        sim_run(&sim, 100);
        for (unsigned i = 0; i < 3; i++) {
            assert_int_equal(kmr_ocf_promotion_score(pair(i)), KMR_SCORE_NEVER);
        }
        sim_event(&sim, 0, KMR_EVENT_PROMOTE, false);
        sim_run(&sim, 60000);
        assert_int_equal(sim.max_running, 0);
        assert_int_equal(kmr_ocf_promote(pair(0), reason), KMR_OCF_PENDING);
        assert_non_null(strstr(reason, sim.nodes[where].name));
        sim_event(&sim, where, KMR_EVENT_UNMANAGED, false);
        sim_run(&sim, 1000);
        assert_true(kmr_pair_owns(pair(0)));
    }
}

/* The resource is unmanaged, or a fencing fails, for hours after a takeover:
 * Pacemaker hears the roles that it knows, and learns the new ones by
 * scores. */
static void test_roles_for_hours(void **state)
{
    char reason[KMR_REASON_MAX];

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_kill_qemu(&sim, 0);
    sim_run(&sim, 3600000);
    assert_true(kmr_pair_owns(pair(1)));
    assert_int_equal(kmr_ocf_monitor(pair(0), false, reason),
                     KMR_OCF_DEGRADED_PROMOTED);
    assert_int_equal(kmr_ocf_monitor(pair(1), false, reason), KMR_OCF_SUCCESS);
    assert_true(kmr_ocf_promotion_score(pair(1)) >
                kmr_ocf_promotion_score(pair(0)));
}

/* kemarid is restarted, and QEMU answers late: a score that fell meanwhile
 * would have Pacemaker move the guest. */
static void test_scores_of_the_adopted(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        int32_t score;

        sim_init(&sim, 3);
        sim_protect(&sim);
        score = kmr_ocf_promotion_score(pair(i));
        sim.nodes[i].mute = true;
        sim_kemarid_dies(&sim, i);
        sim_kemarid_back(&sim, i);
        assert_int_equal(pair(i)->phase, KMR_PHASE_ADOPTING);
        assert_int_equal(kmr_ocf_promotion_score(pair(i)), score);
    }
}

/* corosync is updated on the owner's node, in maintenance mode: the stream
 * lives, and the guest stays. */
static void test_owner_leaves_corosync(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_kemarid_dies(&sim, 0);
    sim.nodes[0].powered = false; /* as the others see it */
    sim_run(&sim, 10000);
    sim_expect(&sim, "");
    assert_int_equal(pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
}

static int promote_answer(unsigned node)
{
    char reason[KMR_REASON_MAX];

    return kmr_ocf_promote(pair(node), reason);
}

/* Pacemaker promotes the node that it has just demoted. */
static void test_promote_before_invitation(void **state)
{
    (void)state;
    move_away();
    sim_event(&sim, 0, KMR_EVENT_START, false);
    sim_event(&sim, 0, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 10000);
    assert_int_equal(promote_answer(0), KMR_OCF_SUCCESS);
    assert_int_equal(sim.max_running, 1);
}

static void test_promote_of_a_third_node(void **state)
{
    (void)state;
    move_away();
    sim_event(&sim, 2, KMR_EVENT_START, false);
    sim_run(&sim, 5000);
    sim_event(&sim, 0, KMR_EVENT_START, false);
    sim_event(&sim, 0, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, KMR_ELSEWHERE_MS + 100);
    assert_int_equal(promote_answer(0), KMR_OCF_ERR_GENERIC);
    assert_string_equal(pair(0)->failure,
                        "it runs on node2, and its standby on node3");
    assert_int_equal(pair(1)->phase, KMR_PHASE_PROTECTED);
}

/* The owner's kemarid is away for 5 s, and does not hear the first wish. */
static void promote_unheard(uint32_t limit_ms)
{
    struct kmr_event event = { .type = KMR_EVENT_PROMOTE,
                               .promote.timeout_ms = limit_ms };

    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_kemarid_dies(&sim, 0);
    sim_step(&sim, 1, &event);
    sim_run(&sim, 5000);
    sim_kemarid_back(&sim, 0);
    sim_run(&sim, 10000);
}

static void test_promote_asks_again(void **state)
{
    (void)state;
    promote_unheard(60000);
    assert_int_equal(promote_answer(1), KMR_OCF_SUCCESS);
}

/* After half of Pacemaker's time it neither moves the guest nor boots it. */
static void test_promote_expires(void **state)
{
    (void)state;
    promote_unheard(8000);
    assert_int_equal(pair(0)->phase, KMR_PHASE_PROTECTED);
    sim_event(&sim, 0, KMR_EVENT_POWEROFF, false);
    sim_run(&sim, 10000);
    assert_int_equal(pair(1)->consensus.record.mode, KMR_MODE_DOWN);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_stop_hands_over),
        cmocka_unit_test(test_stop_waits_for_an_absent_peer),
        cmocka_unit_test(test_cluster_stops),
        cmocka_unit_test(test_button_again),
        cmocka_unit_test(test_standby_lost_meanwhile),
        cmocka_unit_test(test_shut_down_while_syncing),
        cmocka_unit_test(test_long_copy),
        cmocka_unit_test(test_much_memory),
        cmocka_unit_test(test_event_while_adopting),
        cmocka_unit_test(test_stranger),
        cmocka_unit_test(test_roles_for_hours),
        cmocka_unit_test(test_scores_of_the_adopted),
        cmocka_unit_test(test_owner_leaves_corosync),
        cmocka_unit_test(test_promote_before_invitation),
        cmocka_unit_test(test_promote_of_a_third_node),
        cmocka_unit_test(test_promote_asks_again),
        cmocka_unit_test(test_promote_expires),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
