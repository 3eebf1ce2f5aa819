/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A node of which nothing is heard, before corosync says that it is dead. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "cluster.h"

static struct sim sim;

/* What cluster/udp_channel.c hears of a node, for the owner on the first one. */
static void beats(unsigned node, enum kmr_reachability heard)
{
    struct kmr_event event = { .type = KMR_EVENT_PEER,
                               .peer.reachability = heard,
                               .peer.boot = sim.nodes[node].boot,
                               .peer.present = true,
                               .peer.up = true,
                               .peer.started = true,
                               .peer.reported = true };

    snprintf(event.peer.node, sizeof(event.peer.node), "%s",
             sim.nodes[node].name);
    sim_step(&sim, 0, &event);
}

/* The engine's answer, after so many ms: does output wait, and for what? */
static void engine(uint64_t after_ms, bool held, uint64_t checkpoint)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.role = KMR_ENGINE_ROLE_PRIMARY,
                               .engine.state = KMR_ENGINE_PROTECTED,
                               .engine.output_held = held,
                               .engine.checkpoint = checkpoint };

    sim.now_ms += after_ms;
    sim_step(&sim, 0, &event);
}

static int begin(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    beats(1, KMR_REACH_DIRECT);
    beats(2, KMR_REACH_DIRECT);
    sim.nodes[0].mute = true; /* the answers are those of the tests */
    return 0;
}

static bool holds(void)
{
    return sim.nodes[0].pair.phase == KMR_PHASE_HOLDING;
}

static void test_output_waits(void **state)
{
    (void)state;
    beats(1, KMR_REACH_LOST);
    assert_int_equal(sim.nodes[0].pair.command, KMR_COMMAND_QUERY);
    engine(1, true, 7);
    engine(59, true, 7);
    assert_false(holds());
    engine(1, true, 7);
    assert_true(holds());
    sim_expect(&sim, "node1 PROTECTED -> HOLDING (nothing is heard of the "
                     "standby's node)\n");
}

/* The two silences count at the same time, not one after the other. */
static void test_engine_has_waited(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.role = KMR_ENGINE_ROLE_PRIMARY,
                               .engine.state = KMR_ENGINE_PROTECTED,
                               .engine.output_held = true,
                               .engine.silent_ms = 60 };

    (void)state;
    sim_step(&sim, 0, &event);
    assert_false(holds());
    beats(1, KMR_REACH_LOST);
    sim_step(&sim, 0, &event);
    assert_true(holds());
}

/* An idle guest is not mute: there is time to find out. */
static void test_nothing_waits(void **state)
{
    (void)state;
    beats(1, KMR_REACH_LOST);
    engine(1, false, 7);
    engine(500, false, 7);
    assert_false(holds());
    engine(1, true, 7); /* now it is; it has not waited yet */
    assert_false(holds());
}

static void test_its_kemarid_hangs(void **state)
{
    (void)state;
    beats(1, KMR_REACH_LOST);
    for (uint64_t i = 0; i < 20; i++) {
        engine(50, true, 7 + i); /* the standby itself answers */
    }
    assert_false(holds());
}

/* Neither a firewall nor the memory of an earlier silence counts. */
static void test_heard_again(void **state)
{
    (void)state;
    beats(1, KMR_REACH_LOST);
    engine(1, true, 7);
    beats(1, KMR_REACH_UNKNOWN);
    engine(100, true, 7);
    assert_false(holds());
    beats(1, KMR_REACH_LOST);
    engine(1, true, 7);
    assert_false(holds());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_output_waits, begin),
        cmocka_unit_test_setup(test_engine_has_waited, begin),
        cmocka_unit_test_setup(test_nothing_waits, begin),
        cmocka_unit_test_setup(test_its_kemarid_hangs, begin),
        cmocka_unit_test_setup(test_heard_again, begin),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
