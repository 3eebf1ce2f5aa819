/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how the health of the nodes decides where the standby runs. */
#include <stdio.h>
#include <string.h>

#include "tests/sim/scenario.h"

/* Tells every kemarid the health of `node`. */
static void set_health(unsigned node, enum kmr_color color)
{
    for (unsigned i = 0; i < sim.nodes; i++) {
        struct kmr_event event = { .type = KMR_EVENT_HEALTH };

        event.health.color = color;
        snprintf(event.health.node, sizeof(event.health.node), "node%u",
                 node + 1);
        scenario_step(i, &event);
    }
}

/* Expects node1's standby to move from the red node `from` (F) to `to` (T). */
static void expect_replacement(const char *from, const char *to)
{
    static const char *const lines[] = {
        "node1 the standby on F, which is red, is replaced by one on T",
        "F SYNCHRONIZED -> KILLING "
        "(the standby on F, which is red, is replaced by one on T)",
        "node1 PROTECTED -> HOLDING (connection reset)",
        "F KILLING -> IDLE (QEMU is dead)",
        "node1 HOLDING -> DEGRADED (continuing without a standby)",
        "node1 DEGRADED -> INVITING (starting a standby on T)",
        "T IDLE -> STANDBY_STARTING (invited by node1)",
        "T STANDBY_STARTING -> STANDBY_PREPARING (QEMU has started)",
        "T STANDBY_PREPARING -> STANDBY_READY (listening for the primary)",
        "node1 INVITING -> SYNCING (the standby on T is ready)",
        "T STANDBY_READY -> STANDBY_SYNCING (receiving memory)",
        "T STANDBY_SYNCING -> SYNCHRONIZED (holds a committed checkpoint)",
        "node1 SYNCING -> IN_SYNC (standby on T acknowledged checkpoint 1)",
        "node1 IN_SYNC -> PROTECTED (the cluster has registered the standby; "
        "the guest's output is released)",
    };
    char text[2048] = "";

    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        for (const char *at = lines[i]; *at; at++) {
            char letter[2] = { *at, '\0' };
            bool name =
                (*at == 'F' || *at == 'T') &&
                (at[1] == ' ' || at[1] == ',' || at[1] == ')' || at[1] == '\0');

            strncat(text,
                    !name        ? letter
                    : *at == 'F' ? from
                                 : to,
                    sizeof(text) - strlen(text) - 1);
        }
        strncat(text, "\n", sizeof(text) - strlen(text) - 1);
    }
    scenario_expect(text);
}

/* A standby on a failing node is replaced by one on a healthier node. */
static void test_standby_replaced(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(2, KMR_EVENT_START);
    scenario_run(1000);
    set_health(2, KMR_COLOR_YELLOW);
    set_health(1, KMR_COLOR_YELLOW); /* No other node is healthier. */
    scenario_run(1000);
    scenario_expect("node3 STOPPED -> IDLE (started by Pacemaker)\n");
    set_health(1, KMR_COLOR_RED);
    scenario_run(1000);
    expect_replacement("node2", "node3");
    assert_int_equal(sim.max_running, 1);
    /* There is no second replacement within a minute. */
    set_health(2, KMR_COLOR_RED);
    set_health(1, KMR_COLOR_GREEN);
    scenario_run(KMR_REPLACE_MIN_MS - 5000);
    scenario_expect("");
    scenario_run(10000);
    expect_replacement("node3", "node2");
    /* The next interval is twice as long. */
    set_health(1, KMR_COLOR_RED);
    set_health(2, KMR_COLOR_GREEN);
    scenario_run(2 * KMR_REPLACE_MIN_MS - 20000);
    scenario_expect("");
    /* A standby stays if its node is healthier than the owner's. */
    set_health(1, KMR_COLOR_YELLOW);
    set_health(0, KMR_COLOR_RED);
    scenario_run(60000);
    scenario_expect("");
    assert_int_equal(sim.max_running, 1);
}

/* The first standby starts on the healthiest node. */
static void test_best_place(void **state)
{
    (void)state;
    scenario_init(3);
    set_health(1, KMR_COLOR_RED);
    set_health(2, KMR_COLOR_YELLOW);
    for (unsigned i = 0; i < sim.nodes; i++) {
        scenario_event(i, KMR_EVENT_START);
    }
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
    /* A standby on a red node is better than none. */
    scenario_kill_qemu(2);
    scenario_event(2, KMR_EVENT_STOP);
    scenario_run(5000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
}

/* A restarted kemarid invites another node, so the first standby is killed. */
static void test_forgotten_standby_goes(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    sim.node[1].script.hung = true;
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_STANDBY_STARTING);
    scenario_event(2, KMR_EVENT_START);
    scenario_kill_daemon(0);
    scenario_start_daemon(0);
    scenario_run(3000);
    assert_int_equal(scenario_pair(2)->phase, KMR_PHASE_SYNCHRONIZED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_KILLING);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_standby_replaced),
        cmocka_unit_test(test_best_place),
        cmocka_unit_test(test_forgotten_standby_goes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
