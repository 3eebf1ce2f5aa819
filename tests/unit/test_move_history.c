/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests core/move_history.c: the moves survive a restart of kemarid, and a
 * damaged history is rejected.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/move_history.h"
#include "core/text.h"

#define BOOT 0xfedcba9876543210u

static struct kmr_health health;
static struct kmr_health_pair pair;
static struct kmr_health_out out;
static char text[KMR_MOVE_HISTORY_TEXT_MAX];
static uint64_t now_ms;

static enum kmr_health_action evaluate(void)
{
    kmr_health_evaluate(&health, &pair, 1, now_ms, &out);
    return out.count == 0 ? KMR_HEALTH_ACTION_MOVED : out.list[0].action;
}

/* Saves the history, and loads it as a restarted kemarid would. */
static void restart(void)
{
    kmr_move_history_format(kmr_health_vm(&health, "vm0"), BOOT, text,
                            sizeof(text));
    kmr_health_init(&health, "node1");
    assert_null(kmr_move_history_parse(&health, "vm0", BOOT, text, now_ms));
    kmr_health_hello(&health, KMR_COLOR_RED, "worn out", true, now_ms);
}

static void guest_arrives(void)
{
    pair = (struct kmr_health_pair){ .vm = "vm0",
                                     .owner = "node1",
                                     .standby = "node2",
                                     .standby_color = KMR_COLOR_GREEN,
                                     .owns = true,
                                     .ready = true };
}

static void guest_leaves(void)
{
    pair.owner = "node2";
    pair.owns = pair.ready = false;
}

static void setup(void)
{
    now_ms = 500000000;
    kmr_health_init(&health, "node1");
    kmr_health_hello(&health, KMR_COLOR_RED, "worn out", true, now_ms);
}

/* kemarid crashes after each command, and the guest always comes back. */
static void test_rate_limit_survives_crashes(void **state)
{
    (void)state;
    setup();
    for (unsigned i = 0; i < KMR_MOVES_PER_HOUR; i++) {
        guest_arrives();
        assert_int_equal(evaluate(), KMR_HEALTH_ACTION_HANDOVER);
        assert_true(kmr_health_vm(&health, "vm0")->changed);
        restart();
        guest_leaves(); /* Only the restarted kemarid sees the move. */
        evaluate();
        assert_true(kmr_health_vm(&health, "vm0")->changed);
        restart();
        now_ms += 60000;
    }
    guest_arrives();
    assert_int_equal(evaluate(), KMR_HEALTH_ACTION_STAY);
    assert_int_equal(out.list[0].stay, KMR_STAY_RATE_LIMIT);
    /* An hour after the first move, the guest may move again. */
    now_ms += KMR_HEALTH_WINDOW_MS - KMR_MOVES_PER_HOUR * 60000u;
    restart();
    assert_int_equal(evaluate(), KMR_HEALTH_ACTION_HANDOVER);
}

/* The guest must not return to its previous node until that is green. */
static void test_previous_node_is_kept(void **state)
{
    (void)state;
    setup();
    kmr_health_moving(&health, "vm0", "node2", now_ms);
    guest_arrives();
    kmr_health_hello(&health, KMR_COLOR_RED, "", false, now_ms);
    pair.standby_color = KMR_COLOR_YELLOW;
    pair.owns = pair.ready = false;
    evaluate();
    restart();
    pair.owns = pair.ready = true;
    assert_int_equal(evaluate(), KMR_HEALTH_ACTION_STAY);
    assert_int_equal(out.list[0].stay, KMR_STAY_CAME_FROM);
}

static void test_empty_history(void **state)
{
    (void)state;
    setup();
    kmr_move_history_format(kmr_health_vm(&health, "vm0"), BOOT, text,
                            sizeof(text));
    assert_string_equal(text, "");
}

static void test_longest_history(void **state)
{
    struct kmr_health_vm *entry;

    (void)state;
    setup();
    entry = kmr_health_vm(&health, "vm0");
    memset(entry->came_from, 'n', sizeof(entry->came_from) - 1);
    memset(entry->moving_from, 'm', sizeof(entry->moving_from) - 1);
    now_ms = entry->moving_ms = UINT64_MAX - KMR_HEALTH_WINDOW_MS - 1;
    for (unsigned i = 0; i < KMR_MOVES_KEPT + 7; i++) {
        entry->moved_ms[entry->moved++ % KMR_MOVES_KEPT] = now_ms - 1000 + i;
    }
    restart();
    entry = kmr_health_vm(&health, "vm0");
    assert_int_equal(entry->moved, KMR_MOVES_KEPT);
    for (unsigned i = 0; i < KMR_MOVES_KEPT; i++) {
        assert_int_equal(entry->moved_ms[i], now_ms - 1000 + 7 + i);
    }
    assert_int_equal(strlen(entry->came_from), sizeof(entry->came_from) - 1);
    assert_int_equal(entry->moving_ms, now_ms);
}

/* Checks that `given` is rejected, and changes nothing. */
static void assert_rejected(const char *given)
{
    static const struct kmr_health none;

    kmr_health_init(&health, "node1");
    assert_non_null(kmr_move_history_parse(&health, "vm0", 7, given, 100000));
    assert_memory_equal(health.vms, none.vms, sizeof(none.vms));
}

static void test_invalid_history(void **state)
{
    static const char good[] = "boot=7\nmoving_from=node2\nmoving=99000\n"
                               "came_from=node3\nmoved=1000\nmoved=100000\n"
                               "end=\n";
    char many[KMR_MOVES_KEPT * 12 + 32] = "boot=7\n";

    (void)state;
    kmr_health_init(&health, "node1");
    assert_null(kmr_move_history_parse(&health, "vm0", 7, good, 100000));
    assert_int_equal(kmr_health_vm(&health, "vm0")->moved, 2);
    for (size_t len = 0; len + 1 < sizeof(good); len++) {
        char cut[sizeof(good)] = "";

        memcpy(cut, good, len);
        assert_rejected(cut);
    }
    assert_rejected("boot=8\nmoved=1000\nend=\n");
    assert_rejected("boot=7\nmoved=100001\nend=\n"); /* in the future */
    assert_rejected("boot=7\nmoved=0\nend=\n");
    assert_rejected("boot=7\nmoved=-1\nend=\n");
    assert_rejected("boot=7\nmoved=1 2\nend=\n");
    assert_rejected("boot=7\nmoved=18446744073709551617\nend=\n");
    assert_rejected("boot=7\nmoving=1000\nend=\n");
    assert_rejected("boot=7\nmoving_from=node2\nend=\n");
    assert_rejected("boot=7\nmoving_from=../x\nmoving=1\nend=\n");
    assert_rejected("boot=7\ncame_from=\nend=\n");
    assert_rejected("boot=7\nelse=1\nend=\n");
    assert_rejected("boot=7\nmoved=1000\nend=\nmoved=1000\n");
    assert_rejected("moved=1000\nend=\n");
    for (unsigned i = 0; i <= KMR_MOVES_KEPT; i++) {
        strcat(many, "moved=1000\n");
    }
    strcat(many, "end=\n");
    assert_rejected(many);
    kmr_health_init(&health, "node1");
    assert_non_null(kmr_move_history_parse(&health, "../vm0", 7, good, 100000));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rate_limit_survives_crashes),
        cmocka_unit_test(test_previous_node_is_kept),
        cmocka_unit_test(test_empty_history),
        cmocka_unit_test(test_longest_history),
        cmocka_unit_test(test_invalid_history),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
