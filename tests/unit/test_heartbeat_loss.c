/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests how an owner reacts when the heartbeats of its standby's node stop,
 * before corosync declares that node lost.
 */
#include <stdio.h>

#include "tests/sim/scenario.h"

/* Tells the owner, on node 0, whether the heartbeats of `node` arrive. */
static void set_reachability(unsigned node, enum kmr_reachability reachability)
{
    struct kmr_event event = { .type = KMR_EVENT_PEER,
                               .peer.reachability = reachability,
                               .peer.boot = sim.node[node].boot,
                               .peer.present = true,
                               .peer.up = true,
                               .peer.started = true,
                               .peer.reported = true };

    snprintf(event.peer.node, sizeof(event.peer.node), "%s",
             sim.node[node].name);
    scenario_step(0, &event);
}

/*
 * Replies to the owner's query after `after_ms`. No other task runs meanwhile.
 */
static void engine_replies(uint64_t after_ms, bool held, uint64_t checkpoint)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.role = KMR_ENGINE_ROLE_PRIMARY,
                               .engine.state = KMR_ENGINE_PROTECTED,
                               .engine.output_held = held,
                               .engine.checkpoint = checkpoint };

    sim.now_ms += after_ms;
    scenario_step(0, &event);
}

static int setup(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    set_reachability(1, KMR_REACH_DIRECT);
    set_reachability(2, KMR_REACH_DIRECT);
    sim.node[0].script.hung = true; /* The tests reply in the engine's place. */
    return 0;
}

static bool holds(void)
{
    return scenario_pair(0)->phase == KMR_PHASE_HOLDING;
}

static void test_output_waits(void **state)
{
    (void)state;
    set_reachability(1, KMR_REACH_LOST);
    assert_int_equal(scenario_pair(0)->command, KMR_COMMAND_QUERY);
    engine_replies(1, true, 7);
    engine_replies(59, true, 7);
    assert_false(holds());
    engine_replies(1, true, 7);
    assert_true(holds());
    scenario_expect("node1 PROTECTED -> HOLDING "
                    "(no heartbeat from the standby's node)\n");
}

/* The timeouts for heartbeats and for the stream run concurrently. */
static void test_timeouts_overlap(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.role = KMR_ENGINE_ROLE_PRIMARY,
                               .engine.state = KMR_ENGINE_PROTECTED,
                               .engine.output_held = true,
                               .engine.silent_ms = 60 };

    (void)state;
    scenario_step(0, &event);
    assert_false(holds());
    set_reachability(1, KMR_REACH_LOST);
    scenario_step(0, &event);
    assert_true(holds());
}

/* While no output is held, waiting for the standby costs nothing. */
static void test_idle_guest_keeps_standby(void **state)
{
    (void)state;
    set_reachability(1, KMR_REACH_LOST);
    engine_replies(1, false, 7);
    engine_replies(500, false, 7);
    assert_false(holds());
    engine_replies(1, true, 7); /* The timeout begins only now. */
    assert_false(holds());
}

static uint64_t next_query_ms(bool held)
{
    struct kmr_event done = { .type = KMR_EVENT_DONE,
                              .done.command = KMR_COMMAND_QUERY,
                              .done.tag = scenario_pair(0)->tag,
                              .done.ok = true };

    engine_replies(0, held, 7);
    scenario_step(0, &done);
    return kmr_pair_deadline(scenario_pair(0)) - sim.now_ms;
}

static void test_idle_guest_is_polled_less(void **state)
{
    (void)state;
    set_reachability(1, KMR_REACH_LOST);
    assert_int_equal(next_query_ms(false), KMR_UNREACHABLE_IDLE_POLL_MS);
    sim.now_ms += KMR_UNREACHABLE_IDLE_POLL_MS;
    scenario_event(0, KMR_EVENT_TICK);
    assert_int_equal(next_query_ms(true), KMR_UNREACHABLE_POLL_MS);
}

static void test_only_peer_daemon_hangs(void **state)
{
    (void)state;
    set_reachability(1, KMR_REACH_LOST);
    for (uint64_t i = 0; i < 20; i++) {
        engine_replies(50, true, 7 + i); /* The standby still acknowledges. */
    }
    assert_false(holds());
}

/* Unknown reachability, as behind a firewall, resets the timeout. */
static void test_timeout_restarts(void **state)
{
    (void)state;
    set_reachability(1, KMR_REACH_LOST);
    engine_replies(1, true, 7);
    set_reachability(1, KMR_REACH_UNKNOWN);
    engine_replies(100, true, 7);
    assert_false(holds());
    set_reachability(1, KMR_REACH_LOST);
    engine_replies(1, true, 7);
    assert_false(holds());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_output_waits, setup),
        cmocka_unit_test_setup(test_timeouts_overlap, setup),
        cmocka_unit_test_setup(test_idle_guest_keeps_standby, setup),
        cmocka_unit_test_setup(test_idle_guest_is_polled_less, setup),
        cmocka_unit_test_setup(test_only_peer_daemon_hangs, setup),
        cmocka_unit_test_setup(test_timeout_restarts, setup),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
