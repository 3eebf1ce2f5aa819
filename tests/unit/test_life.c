/* SPDX-License-Identifier: GPL-2.0-or-later */
/* From the order to start a QEMU to its certain death. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "core/process.h"

#define START_MS 30000u

static struct kmr_process life;
static uint64_t now_ms;
static bool process; /* it is there */

static enum kmr_process_action step(struct kmr_process_event event)
{
    const char *reason = "";

    event.now_ms = now_ms;
    event.start_ms = START_MS;
    event.exists = process;
    return kmr_process_step(&life, &event, &reason);
}

static enum kmr_process_action happens(enum kmr_process_event_type type)
{
    return step((struct kmr_process_event){ .type = type });
}

static enum kmr_process_action answers(enum kmr_process_result answer)
{
    return step((struct kmr_process_event){ .type = KMR_PROCESS_EVENT_REPLY,
                                            .result = answer });
}

#define FIRST "00000000-0000-4000-8000-000000000001"
#define SECOND "00000000-0000-4000-8000-000000000002"
static const char *id;

static void order(bool guest, bool durable)
{
    step((struct kmr_process_event){ .type = KMR_PROCESS_EVENT_START,
                                     .guest = guest,
                                     .durable = durable,
                                     .id = id });
}

/* Until libvirtd has it. */
static void begin(bool guest)
{
    order(guest, false);
    assert_int_equal(life.due_ms, now_ms);
    assert_int_equal(happens(KMR_PROCESS_EVENT_TIMER), KMR_PROCESS_DO_START);
    happens(KMR_PROCESS_EVENT_SUBMITTED);
    assert_true(kmr_process_is_starting(&life));
}

static int setup(void **state)
{
    (void)state;
    memset(&life, 0, sizeof(life));
    now_ms = 1000;
    process = false;
    id = FIRST;
    return 0;
}

static void test_guest(void **state)
{
    (void)state;
    begin(true);
    process = true;
    assert_int_equal(answers(KMR_PROCESS_RESULT_OK), KMR_PROCESS_DO_RESUME);
    assert_false(kmr_process_is_active(&life));
    assert_int_equal(answers(KMR_PROCESS_RESULT_OK), KMR_PROCESS_REPORT_RESULT);
    assert_true(kmr_process_is_active(&life));
    assert_int_equal(happens(KMR_PROCESS_EVENT_KILL), KMR_PROCESS_DO_KILL);
    assert_int_equal(happens(KMR_PROCESS_EVENT_EXITED),
                     KMR_PROCESS_REPORT_DEATH);
    assert_int_equal(life.stage, KMR_PROCESS_NONE);
}

/* A standby's guest is not to run. */
static void test_standby(void **state)
{
    (void)state;
    begin(false);
    process = true;
    assert_int_equal(answers(KMR_PROCESS_RESULT_OK), KMR_PROCESS_REPORT_RESULT);
}

static void test_named_first(void **state)
{
    (void)state;
    order(true, true);
    kmr_process_write_done(&life, 7, now_ms); /* of before the order */
    assert_int_equal(life.stage, KMR_PROCESS_PERSISTING);
    kmr_process_write_submitted(&life, 8);
    kmr_process_write_submitted(&life, 9);
    kmr_process_write_done(&life, 7, now_ms);
    assert_int_equal(life.stage, KMR_PROCESS_PERSISTING);
    kmr_process_write_done(&life, 8, now_ms);
    assert_int_equal(happens(KMR_PROCESS_EVENT_TIMER), KMR_PROCESS_DO_START);
}

static void test_never_named(void **state)
{
    (void)state;
    order(true, true);
    assert_int_equal(life.due_ms, now_ms + START_MS);
    now_ms = life.due_ms;
    assert_int_equal(happens(KMR_PROCESS_EVENT_TIMER),
                     KMR_PROCESS_REPORT_FAILURE);
    assert_int_equal(happens(KMR_PROCESS_EVENT_KILL), KMR_PROCESS_DO_NOTHING);
    assert_int_equal(happens(KMR_PROCESS_EVENT_TIMER),
                     KMR_PROCESS_REPORT_DEATH);
}

/* The one before is still there: tried again, for half of the time. */
static void test_occupied(void **state)
{
    (void)state;
    begin(false);
    assert_int_equal(answers(KMR_PROCESS_RESULT_BUSY), KMR_PROCESS_DO_NOTHING);
    assert_int_equal(life.due_ms, now_ms + KMR_PROCESS_BUSY_RETRY_MS);
    now_ms = life.due_ms;
    assert_int_equal(happens(KMR_PROCESS_EVENT_TIMER), KMR_PROCESS_DO_START);
    happens(KMR_PROCESS_EVENT_SUBMITTED);
    now_ms += START_MS / 2;
    assert_int_equal(answers(KMR_PROCESS_RESULT_BUSY),
                     KMR_PROCESS_REPORT_RESULT);
}

/* What libvirtd is at can't be killed. It is, as soon as it is there. */
static void test_killed_early(void **state)
{
    (void)state;
    begin(true);
    assert_int_equal(happens(KMR_PROCESS_EVENT_KILL), KMR_PROCESS_DO_NOTHING);
    assert_int_equal(life.due_ms, 0);
    process = true;
    assert_int_equal(answers(KMR_PROCESS_RESULT_OK), KMR_PROCESS_DO_KILL);
    assert_int_equal(happens(KMR_PROCESS_EVENT_EXITED),
                     KMR_PROCESS_REPORT_DEATH);
}

/* It is said to be dead, and it may come: that is not forgotten, also when
 * another one was started since. */
static void test_late(void **state)
{
    (void)state;
    begin(true);
    assert_int_equal(answers(KMR_PROCESS_RESULT_UNKNOWN),
                     KMR_PROCESS_REPORT_RESULT);
    assert_int_equal(happens(KMR_PROCESS_EVENT_KILL), KMR_PROCESS_DO_NOTHING);
    now_ms = life.due_ms;
    assert_int_equal(happens(KMR_PROCESS_EVENT_TIMER),
                     KMR_PROCESS_REPORT_DEATH);
    assert_string_equal(life.abandoned[0], FIRST);
    id = SECOND;
    begin(true);
    process = true;
    assert_int_equal(answers(KMR_PROCESS_RESULT_OK), KMR_PROCESS_DO_RESUME);
    assert_int_equal(happens(KMR_PROCESS_EVENT_EXITED),
                     KMR_PROCESS_REPORT_DEATH);
    assert_string_equal(life.abandoned[0], FIRST);
    assert_string_equal(life.abandoned[1], "");
    kmr_process_forget_abandoned(&life, FIRST);
    assert_string_equal(life.abandoned[0], "");
}

/* kemarid was restarted while libvirtd was at it. */
static void test_sought(void **state)
{
    struct kmr_process_event adopt = { .type = KMR_PROCESS_EVENT_ADOPT,
                                       .id = FIRST };

    (void)state;
    step(adopt);
    assert_string_equal(life.abandoned[0], FIRST);
    assert_int_equal(happens(KMR_PROCESS_EVENT_SEARCHED),
                     KMR_PROCESS_DO_NOTHING);
    assert_int_equal(happens(KMR_PROCESS_EVENT_KILL), KMR_PROCESS_DO_NOTHING);
    assert_int_equal(life.due_ms, 0); /* not dead yet */
    now_ms += START_MS + 1;
    assert_int_equal(happens(KMR_PROCESS_EVENT_SEARCHED),
                     KMR_PROCESS_REPORT_DEATH);
    assert_string_equal(life.abandoned[0], FIRST);
    now_ms = 1000;
    step(adopt);
    process = true;
    assert_int_equal(happens(KMR_PROCESS_EVENT_SEARCHED),
                     KMR_PROCESS_DO_NOTHING);
    assert_true(kmr_process_is_active(&life));
    assert_string_equal(life.abandoned[0], "");
}

static void test_recall(void **state)
{
    const struct kmr_unsaved unsaved = { .writes = 7, .abandoned = { FIRST } };

    (void)state;
    kmr_process_restore(&life, &unsaved, 7, SECOND);
    assert_false(life.unsaved);
    assert_string_equal(life.abandoned[0], "");
    kmr_process_restore(&life, &unsaved, 6, SECOND);
    assert_true(life.unsaved);
    kmr_process_restore(&life, &unsaved, 7, FIRST);
    assert_true(life.unsaved);
    assert_string_equal(life.abandoned[0], FIRST);
    order(true, true);
    assert_true(life.unsaved); /* only a write that succeeds ends it */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_guest, setup),
        cmocka_unit_test_setup(test_standby, setup),
        cmocka_unit_test_setup(test_named_first, setup),
        cmocka_unit_test_setup(test_never_named, setup),
        cmocka_unit_test_setup(test_occupied, setup),
        cmocka_unit_test_setup(test_killed_early, setup),
        cmocka_unit_test_setup(test_late, setup),
        cmocka_unit_test_setup(test_sought, setup),
        cmocka_unit_test_setup(test_recall, setup),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
