/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the evacuation policy in core/health.c, rule by rule. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/health.h"
#include "core/text.h"

static struct kmr_health health;
static struct kmr_health_pair pairs[4];
static struct kmr_health_out out;
static uint64_t now_ms, next_id;

static const char *const names[] = { "vm0", "vm1", "vm2", "vm3" };

/* Sets up four local guests whose standbys are on node2, which is green. */
static void setup(void)
{
    kmr_health_init(&health, "node1");
    now_ms = 5000000;
    next_id = 1;
    for (unsigned i = 0; i < 4; i++) {
        pairs[i] = (struct kmr_health_pair){
            .vm = names[i],
            .owner = "node1",
            .standby = "node2",
            .standby_color = KMR_COLOR_GREEN,
            .owns = true,
            .ready = true,
        };
    }
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", true, now_ms);
}

static bool report(enum kmr_verdict verdict, enum kmr_color color,
                   const char *vm)
{
    struct kmr_health_report given = {
        .verdict = verdict,
        .color = color,
        .id = next_id++,
        .reason = "because",
        .node = !vm,
        .vms = &vm,
        .vm_count = vm ? 1 : 0,
    };

    return kmr_health_report(&health, &given);
}

/* Checks the decisions that are due, as in "vm0:handover vm1:stays(...)". */
static void expect(const char *expected)
{
    char text[2048] = "";
    bool more;

    do {
        more = kmr_health_evaluate(&health, pairs, 4, now_ms, &out);
        for (unsigned i = 0; i < out.count; i++) {
            const struct kmr_health_decision *d = &out.list[i];

            kmr_text_add(text, sizeof(text), text[0] ? " " : "");
            kmr_text_add(text, sizeof(text), d->vm);
            kmr_text_add(text, sizeof(text), ":");
            kmr_text_add(text, sizeof(text), kmr_health_action_text(d->action));
            if (d->action == KMR_HEALTH_ACTION_STAY) {
                kmr_text_add(text, sizeof(text), "(");
                kmr_text_add(text, sizeof(text), d->reason);
                kmr_text_add(text, sizeof(text), ")");
            }
        }
    } while (more);
    assert_string_equal(text, expected);
}

/* Makes node2 the owner of guest `i`. */
static void has_moved(unsigned i)
{
    pairs[i].owner = "node2";
    pairs[i].owns = pairs[i].ready = pairs[i].busy = false;
}

static void is_back(unsigned i)
{
    pairs[i].owner = "node1";
    pairs[i].owns = pairs[i].ready = true;
}

static void test_red_moves_all(void **state)
{
    (void)state;
    setup();
    expect("");
    report(KMR_VERDICT_DEGRADE, KMR_COLOR_YELLOW, NULL);
    expect(""); /* Yellow alone moves no guest. */
    report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL);
    /* The guests move one at a time, by priority. */
    expect("vm0:handover vm1:stays(other VMs move first) "
           "vm2:stays(other VMs move first) vm3:stays(other VMs move first)");
    expect("");
    pairs[0].busy = true;
    pairs[0].ready = false;
    now_ms += 3000;
    expect("");
    has_moved(0);
    expect("vm0:moved vm1:handover");
    has_moved(1);
    pairs[2].ready = false;
    expect("vm1:moved vm2:stays(the VM has no synchronized standby) "
           "vm3:handover");
    has_moved(3);
    expect("vm3:moved");
    pairs[2].ready = true;
    expect("vm2:handover");
    has_moved(2);
    expect("vm2:moved");
    assert_int_equal(kmr_health_deadline(&health), 0);
}

static void test_parallel_moves(void **state)
{
    (void)state;
    setup();
    health.limits.parallel_moves = 2;
    report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL);
    expect("vm0:handover vm1:handover vm2:stays(other VMs move first) "
           "vm3:stays(other VMs move first)");
    has_moved(1);
    expect("vm1:moved vm2:handover");
}

static void test_red_applies_to_later_guests(void **state)
{
    (void)state;
    setup();
    for (unsigned i = 0; i < 4; i++) {
        pairs[i].owns = pairs[i].ready = false;
        pairs[i].owner = "";
    }
    kmr_health_init(&health, "node1");
    kmr_health_hello(&health, KMR_COLOR_RED, "", true, now_ms);
    expect("");
    is_back(2);
    expect("vm2:handover");
}

static void test_move_one_guest(void **state)
{
    (void)state;
    setup();
    report(KMR_VERDICT_MOVE_PAIR, KMR_COLOR_GREEN, "vm2");
    pairs[2].standby_color = KMR_COLOR_YELLOW;
    expect("vm2:stays(the standby's node is no healthier (node2 is yellow))");
    pairs[2].standby_color = KMR_COLOR_NONE; /* Unknown outranks yellow. */
    expect("vm2:handover");
    has_moved(2);
    expect("vm2:moved");
    is_back(2); /* An operator moves it back; the request has lapsed. */
    expect("");
}

static void test_no_healthier_node(void **state)
{
    (void)state;
    setup();
    for (unsigned i = 0; i < 4; i++) {
        pairs[i].standby_color = KMR_COLOR_RED;
    }
    pairs[3].nonpromotable = true;
    report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL);
    expect("vm0:stays(the standby's node is no healthier (node2 is red)) "
           "vm1:stays(the standby's node is no healthier (node2 is red)) "
           "vm2:stays(the standby's node is no healthier (node2 is red)) "
           "vm3:stays(the VM is non-promotable, so Pacemaker moves it)");
    expect("");
    /* The standby moves to a healthier node. */
    pairs[1].standby = "node3";
    pairs[1].standby_color = KMR_COLOR_YELLOW;
    expect("vm1:handover");
}

static void test_takeover(void **state)
{
    (void)state;
    setup();
    pairs[1].ready = false;
    report(KMR_VERDICT_TAKEOVER, KMR_COLOR_RED, "vm1");
    /* Without a standby, the takeover becomes a later handover. */
    expect("vm1:stays(the VM has no synchronized standby) vm0:handover "
           "vm2:stays(other VMs move first) vm3:stays(other VMs move first)");
    /* A damaged guest skips the queue, and may even go to a red node. */
    pairs[3].standby_color = KMR_COLOR_RED;
    report(KMR_VERDICT_TAKEOVER, KMR_COLOR_RED, "vm3");
    expect("vm3:takeover");
    now_ms += KMR_HEALTH_TAKEOVER_MS - 1;
    has_moved(0);
    expect("vm0:moved vm2:handover");
    now_ms += 1;
    has_moved(2);
    expect("vm2:moved vm3:stays(the last move failed) vm3:stays(the standby's "
           "node is no healthier (node2 is red))");
    pairs[1].ready = true;
    expect("vm1:handover");
}

static void test_request_survives_adoption(void **state)
{
    (void)state;
    setup();
    pairs[1].ready = false;
    pairs[1].standby = "";
    report(KMR_VERDICT_MOVE_PAIR, KMR_COLOR_YELLOW, "vm1");
    expect("vm1:stays(the VM has no synchronized standby)");
    now_ms += 3 * KMR_HEALTH_MOVING_MS;
    expect("");
    pairs[1].standby = "node2";
    pairs[1].ready = true;
    expect("vm1:handover");
}

static void test_green_cancels_moves(void **state)
{
    (void)state;
    setup();
    pairs[0].ready = false;
    report(KMR_VERDICT_MOVE_PAIR, KMR_COLOR_YELLOW, "vm0");
    expect("vm0:stays(the VM has no synchronized standby)");
    report(KMR_VERDICT_NOTE, KMR_COLOR_GREEN, NULL);
    pairs[0].ready = true;
    expect("");
    report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_YELLOW, NULL);
    report(KMR_VERDICT_NOTE, KMR_COLOR_GREEN, NULL);
    expect("");
}

static void test_backoff_after_failure(void **state)
{
    uint64_t backoff_ms = KMR_HEALTH_RETRY_MIN_MS;

    (void)state;
    setup();
    report(KMR_VERDICT_MOVE_PAIR, KMR_COLOR_YELLOW, "vm0");
    expect("vm0:handover");
    for (unsigned i = 0; i < 10; i++) {
        assert_int_equal(kmr_health_deadline(&health),
                         now_ms + KMR_HEALTH_HANDOVER_MS);
        now_ms += KMR_HEALTH_HANDOVER_MS;
        expect("vm0:stays(the last move failed)");
        assert_int_equal(kmr_health_deadline(&health), now_ms + backoff_ms);
        now_ms += backoff_ms - 1;
        expect("");
        now_ms += 1;
        expect("vm0:handover");
        backoff_ms = backoff_ms * 2 < KMR_HEALTH_RETRY_MAX_MS
                         ? backoff_ms * 2
                         : KMR_HEALTH_RETRY_MAX_MS;
    }
    has_moved(0);
    expect("vm0:moved");
}

static void test_rate_limit(void **state)
{
    uint64_t first_ms;

    (void)state;
    setup();
    first_ms = now_ms;
    for (unsigned i = 0; i < KMR_MOVES_PER_HOUR; i++) {
        report(KMR_VERDICT_MOVE_PAIR, KMR_COLOR_YELLOW, "vm0");
        expect("vm0:handover");
        has_moved(0);
        expect("vm0:moved");
        is_back(0);
        now_ms += 60000;
    }
    report(KMR_VERDICT_MOVE_PAIR, KMR_COLOR_YELLOW, "vm0");
    expect("vm0:stays(the VM was moved too often in the last hour)");
    assert_int_equal(kmr_health_deadline(&health),
                     first_ms + KMR_HEALTH_WINDOW_MS);
    now_ms = first_ms + KMR_HEALTH_WINDOW_MS - 1;
    expect("");
    now_ms++;
    expect("vm0:handover");
}

/* Moves that another node has started count, too. */
static void test_no_return_to_unhealthy_node(void **state)
{
    (void)state;
    setup();
    has_moved(0);
    kmr_health_moving(&health, "vm0", "node2", now_ms);
    expect("");
    is_back(0);
    expect("");
    pairs[0].standby_color = KMR_COLOR_YELLOW;
    report(KMR_VERDICT_MOVE_PAIR, KMR_COLOR_RED, "vm0");
    expect("vm0:stays(the VM recently left the standby's node "
           "(node2 is yellow)) vm1:handover vm2:stays(other VMs move first) "
           "vm3:stays(other VMs move first)");
    has_moved(1);
    has_moved(2);
    has_moved(3);
    expect("vm1:moved");
    pairs[0].standby_color = KMR_COLOR_GREEN;
    expect("vm0:handover");
    has_moved(0);
    expect("vm0:moved");
    /* node2's move and ours together reach the rate limit. */
    is_back(0);
    expect("vm0:stays(the VM was moved too often in the last hour)");
    /* An announced move that never happened does not count. */
    kmr_health_moving(&health, "vm1", "node2", now_ms);
    now_ms += KMR_HEALTH_MOVING_MS;
    expect("");
    is_back(1);
    expect("vm1:handover");
}

static void test_return_after_an_hour(void **state)
{
    uint64_t came_ms;

    (void)state;
    setup();
    for (unsigned i = 0; i < 4; i++) {
        has_moved(i);
    }
    kmr_health_moving(&health, "vm0", "node2", now_ms);
    is_back(0);
    expect("");
    came_ms = now_ms;
    pairs[0].standby_color = KMR_COLOR_YELLOW;
    now_ms += KMR_HEALTH_WINDOW_MS / 2;
    report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL);
    expect("vm0:stays(the VM recently left the standby's node "
           "(node2 is yellow))");
    assert_int_equal(kmr_health_deadline(&health),
                     came_ms + KMR_HEALTH_WINDOW_MS);
    now_ms = came_ms + KMR_HEALTH_WINDOW_MS - 1;
    expect("");
    now_ms++;
    expect("vm0:handover");
}

static void test_worst_reason_is_kept(void **state)
{
    struct kmr_health_report given = {
        .verdict = KMR_VERDICT_MOVE_NODE,
        .color = KMR_COLOR_RED,
        .reason = "a DIMM",
        .node = true,
    };

    (void)state;
    setup();
    kmr_health_report(&health, &given);
    given.verdict = KMR_VERDICT_NOTE;
    given.reason = "a disk";
    kmr_health_report(&health, &given);
    assert_string_equal(health.reason, "a DIMM");
    given.verdict = KMR_VERDICT_TAKEOVER;
    given.reason = "memory";
    kmr_health_report(&health, &given);
    assert_string_equal(health.reason, "memory");
    given.verdict = KMR_VERDICT_NOTE;
    given.color = KMR_COLOR_YELLOW;
    given.reason = "quieter";
    kmr_health_report(&health, &given);
    assert_string_equal(health.reason, "quieter");
}

static void test_duplicate_reports(void **state)
{
    (void)state;
    setup();
    assert_true(report(KMR_VERDICT_DEGRADE, KMR_COLOR_YELLOW, NULL));
    next_id = 1;
    assert_false(report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL));
    assert_int_equal(health.color, KMR_COLOR_YELLOW);
    expect("");
    /* kemari-mced reconnects. */
    kmr_health_disconnected(&health);
    kmr_health_hello(&health, KMR_COLOR_YELLOW, "", false, now_ms);
    next_id = 1;
    assert_false(report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL));
    /* kemari-mced restarts, and so do its sequence numbers. */
    kmr_health_hello(&health, KMR_COLOR_YELLOW, "", true, now_ms);
    next_id = 1;
    assert_true(report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL));
}

static void test_green_needs_evidence(void **state)
{
    (void)state;
    kmr_health_init(&health, "node1");
    assert_int_equal(health.color, KMR_COLOR_NONE);
    kmr_health_hello(&health, KMR_COLOR_NONE, "", true, 1000);
    assert_int_equal(health.color, KMR_COLOR_NONE);
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", true, 1000);
    assert_int_equal(health.color, KMR_COLOR_GREEN);
    /* Monitoring only the links can prove a fault, but not health. */
    kmr_health_init(&health, "node1");
    kmr_health_hello(&health, KMR_COLOR_NONE, "", true, 1000);
    next_id = 1;
    report(KMR_VERDICT_MOVE_PAIR, KMR_COLOR_YELLOW, "vm0");
    assert_int_equal(health.color, KMR_COLOR_YELLOW);
    report(KMR_VERDICT_NOTE, KMR_COLOR_GREEN, NULL);
    assert_int_equal(health.color, KMR_COLOR_NONE);
    expect("");
    /* kemari-mced restarts without sources, or loses its last one. */
    setup();
    kmr_health_disconnected(&health);
    kmr_health_hello(&health, KMR_COLOR_NONE, "", true, now_ms);
    assert_int_equal(health.color, KMR_COLOR_NONE);
    assert_string_equal(health.reason,
                        "kemari-mced has no sources of hardware error "
                        "reports");
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", false, now_ms);
    assert_int_equal(health.color, KMR_COLOR_GREEN);
    report(KMR_VERDICT_DEGRADE, KMR_COLOR_YELLOW, NULL);
    kmr_health_hello(&health, KMR_COLOR_NONE, "", false, now_ms);
    assert_int_equal(health.color, KMR_COLOR_YELLOW);
    setup();
    report(KMR_VERDICT_DEGRADE, KMR_COLOR_RED, NULL);
    kmr_health_disconnected(&health);
    assert_int_equal(health.color, KMR_COLOR_RED);
    /* A restarted kemari-mced has not seen the earlier errors. */
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", true, now_ms);
    assert_int_equal(health.color, KMR_COLOR_RED);
    for (unsigned i = 0; i < 4; i++) {
        has_moved(i);
    }
    now_ms += KMR_HEALTH_HOLD_DOWN_MS - 1;
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", false, now_ms);
    expect("");
    assert_int_equal(health.color, KMR_COLOR_RED);
    assert_int_equal(kmr_health_deadline(&health), now_ms + 1);
    now_ms++;
    expect("");
    assert_int_equal(health.color, KMR_COLOR_GREEN);
    /* A worse color, or any color without a restart, applies at once. */
    kmr_health_hello(&health, KMR_COLOR_YELLOW, "", true, now_ms);
    assert_int_equal(health.color, KMR_COLOR_YELLOW);
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", false, now_ms);
    assert_int_equal(health.color, KMR_COLOR_GREEN);
    /* kemari-mced exits during the hold-down time. */
    report(KMR_VERDICT_DEGRADE, KMR_COLOR_YELLOW, NULL);
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", true, now_ms);
    kmr_health_disconnected(&health);
    now_ms += KMR_HEALTH_HOLD_DOWN_MS;
    expect("");
    assert_int_equal(health.color, KMR_COLOR_YELLOW);
}

/* The hold-down time also covers later reports and reconnections. */
static void test_hold_down_after_restart(void **state)
{
    (void)state;
    setup();
    report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL);
    report(KMR_VERDICT_NOTE, KMR_COLOR_GREEN, NULL);
    assert_int_equal(health.color, KMR_COLOR_GREEN);
    report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL);
    kmr_health_disconnected(&health);
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", true, now_ms);
    next_id = 1;
    /* The new process has seen only one error of the failing DIMM. */
    assert_true(report(KMR_VERDICT_NOTE, KMR_COLOR_GREEN, NULL));
    assert_int_equal(health.color, KMR_COLOR_RED);
    assert_true(health.evacuate);
    assert_string_equal(health.reason, "because");
    now_ms += KMR_HEALTH_HOLD_DOWN_MS / 2;
    kmr_health_disconnected(&health);
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", false, now_ms);
    assert_int_equal(health.color, KMR_COLOR_RED);
    /* The improvement is withdrawn, and then reported again. */
    assert_true(report(KMR_VERDICT_DEGRADE, KMR_COLOR_RED, NULL));
    assert_true(report(KMR_VERDICT_DEGRADE, KMR_COLOR_YELLOW, NULL));
    assert_int_equal(health.color, KMR_COLOR_RED);
    for (unsigned i = 0; i < 4; i++) {
        has_moved(i);
    }
    now_ms += KMR_HEALTH_HOLD_DOWN_MS / 2 - 1;
    expect("");
    assert_int_equal(health.color, KMR_COLOR_RED);
    assert_int_equal(kmr_health_deadline(&health), now_ms + 1);
    now_ms++;
    expect("");
    assert_int_equal(health.color, KMR_COLOR_YELLOW);
    /* After the hold-down time, an improvement applies at once. */
    report(KMR_VERDICT_NOTE, KMR_COLOR_GREEN, NULL);
    assert_int_equal(health.color, KMR_COLOR_GREEN);
    assert_false(health.evacuate);
    /* A restart on a green node begins no hold-down time. */
    kmr_health_disconnected(&health);
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", true, now_ms);
    next_id = 1;
    report(KMR_VERDICT_DEGRADE, KMR_COLOR_RED, NULL);
    report(KMR_VERDICT_NOTE, KMR_COLOR_GREEN, NULL);
    assert_int_equal(health.color, KMR_COLOR_GREEN);
    /* A pending green is canceled by a later red. */
    report(KMR_VERDICT_DEGRADE, KMR_COLOR_RED, NULL);
    kmr_health_hello(&health, KMR_COLOR_GREEN, "", true, now_ms);
    kmr_health_hello(&health, KMR_COLOR_RED, "", false, now_ms);
    now_ms += KMR_HEALTH_HOLD_DOWN_MS;
    expect("");
    assert_int_equal(health.color, KMR_COLOR_RED);
    assert_int_equal(kmr_health_deadline(&health), 0);
}

static void test_memory_failure(void **state)
{
    (void)state;
    assert_int_equal(kmr_health_memory_verdict(true, "inject"),
                     KMR_VERDICT_TAKEOVER);
    assert_int_equal(kmr_health_memory_verdict(true, "reset"),
                     KMR_VERDICT_TAKEOVER);
    assert_int_equal(kmr_health_memory_verdict(true, "fatal"),
                     KMR_VERDICT_TAKEOVER);
    assert_int_equal(kmr_health_memory_verdict(true, "ignore"),
                     KMR_VERDICT_NOTE);
    assert_int_equal(kmr_health_memory_verdict(false, "ignore"),
                     KMR_VERDICT_MOVE_PAIR);
    setup();
    kmr_health_request_move(&health, "vm1", KMR_VERDICT_TAKEOVER, "memory");
    expect("vm1:takeover");
    has_moved(1);
    expect("vm1:moved");
    kmr_health_request_move(&health, "vm2", KMR_VERDICT_NOTE, "memory");
    expect("");
}

/* There are more VMs than fit into one result, or into the table. */
static void test_many_vms(void **state)
{
    static struct kmr_health_pair all[KMR_HEALTH_VMS_MAX + 8];
    static char vm_names[KMR_HEALTH_VMS_MAX + 8][16];
    unsigned decided = 0;
    bool more;

    (void)state;
    setup();
    for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX + 8; i++) {
        snprintf(vm_names[i], sizeof(vm_names[i]), "guest%u", i);
        all[i] = pairs[0];
        all[i].vm = vm_names[i];
    }
    health.limits.parallel_moves = 16;
    report(KMR_VERDICT_MOVE_NODE, KMR_COLOR_RED, NULL);
    do {
        more = kmr_health_evaluate(&health, all, KMR_HEALTH_VMS_MAX + 8, now_ms,
                                   &out);
        for (unsigned i = 0; i < out.count; i++, decided++) {
            assert_string_equal(out.list[i].vm, vm_names[decided]);
            assert_int_equal(out.list[i].action,
                             decided < 16 ? KMR_HEALTH_ACTION_HANDOVER
                                          : KMR_HEALTH_ACTION_STAY);
        }
    } while (more);
    assert_int_equal(decided, KMR_HEALTH_VMS_MAX);
}

static void test_memory_failure_awaits_adoption(void **state)
{
    (void)state;
    setup();
    has_moved(1);
    for (unsigned i = 0; i < 2; i++) {
        pairs[i].adopting = true;
        pairs[i].ready = false;
        kmr_health_memory_failed(&health, names[i], KMR_VERDICT_TAKEOVER, "");
    }
    expect("");
    pairs[0].adopting = pairs[1].adopting = false;
    pairs[0].ready = pairs[1].follows = true;
    expect("vm0:takeover vm1:drop");
    expect("");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_red_moves_all),
        cmocka_unit_test(test_parallel_moves),
        cmocka_unit_test(test_red_applies_to_later_guests),
        cmocka_unit_test(test_move_one_guest),
        cmocka_unit_test(test_no_healthier_node),
        cmocka_unit_test(test_takeover),
        cmocka_unit_test(test_request_survives_adoption),
        cmocka_unit_test(test_green_cancels_moves),
        cmocka_unit_test(test_backoff_after_failure),
        cmocka_unit_test(test_rate_limit),
        cmocka_unit_test(test_no_return_to_unhealthy_node),
        cmocka_unit_test(test_return_after_an_hour),
        cmocka_unit_test(test_worst_reason_is_kept),
        cmocka_unit_test(test_duplicate_reports),
        cmocka_unit_test(test_green_needs_evidence),
        cmocka_unit_test(test_hold_down_after_restart),
        cmocka_unit_test(test_memory_failure),
        cmocka_unit_test(test_many_vms),
        cmocka_unit_test(test_memory_failure_awaits_adoption),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
