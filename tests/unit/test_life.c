/* SPDX-License-Identifier: GPL-2.0-or-later */
/* From the order to start a QEMU to its certain death. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "core/life.h"

#define START_MS 30000u

static struct kmr_life life;
static uint64_t now_ms;
static bool process; /* it is there */

static enum kmr_life_act step(struct kmr_life_event event)
{
    const char *reason = "";

    event.now_ms = now_ms;
    event.start_ms = START_MS;
    event.process = process;
    return kmr_life_step(&life, &event, &reason);
}

static enum kmr_life_act happens(enum kmr_life_event_type type)
{
    return step((struct kmr_life_event){ .type = type });
}

static enum kmr_life_act answers(enum kmr_life_answer answer)
{
    return step(
        (struct kmr_life_event){ .type = KMR_LIFE_ANSWERED, .answer = answer });
}

#define FIRST "00000000-0000-4000-8000-000000000001"
#define SECOND "00000000-0000-4000-8000-000000000002"
static const char *id;

static void order(bool guest, bool durable)
{
    step((struct kmr_life_event){
        .type = KMR_LIFE_ORDER, .guest = guest, .durable = durable, .id = id });
}

/* Until libvirtd has it. */
static void begin(bool guest)
{
    order(guest, false);
    assert_int_equal(life.due_ms, now_ms);
    assert_int_equal(happens(KMR_LIFE_DUE), KMR_LIFE_START);
    happens(KMR_LIFE_GIVEN);
    assert_true(kmr_life_begins(&life));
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
    assert_int_equal(answers(KMR_LIFE_WELL), KMR_LIFE_RESUME);
    assert_false(kmr_life_goes_on(&life));
    assert_int_equal(answers(KMR_LIFE_WELL), KMR_LIFE_STARTED);
    assert_true(kmr_life_goes_on(&life));
    assert_int_equal(happens(KMR_LIFE_KILL), KMR_LIFE_DO_KILL);
    assert_int_equal(happens(KMR_LIFE_ENDED), KMR_LIFE_DEAD);
    assert_int_equal(life.stage, KMR_LIFE_NONE);
}

/* A standby's guest is not to run. */
static void test_standby(void **state)
{
    (void)state;
    begin(false);
    process = true;
    assert_int_equal(answers(KMR_LIFE_WELL), KMR_LIFE_STARTED);
}

static void test_named_first(void **state)
{
    (void)state;
    order(true, true);
    kmr_life_written(&life, 7, now_ms); /* of before the order */
    assert_int_equal(life.stage, KMR_LIFE_UNNAMED);
    kmr_life_handed(&life, 8);
    kmr_life_handed(&life, 9);
    kmr_life_written(&life, 7, now_ms);
    assert_int_equal(life.stage, KMR_LIFE_UNNAMED);
    kmr_life_written(&life, 8, now_ms);
    assert_int_equal(happens(KMR_LIFE_DUE), KMR_LIFE_START);
}

static void test_never_named(void **state)
{
    (void)state;
    order(true, true);
    assert_int_equal(life.due_ms, now_ms + START_MS);
    now_ms = life.due_ms;
    assert_int_equal(happens(KMR_LIFE_DUE), KMR_LIFE_FAILED);
    assert_int_equal(happens(KMR_LIFE_KILL), KMR_LIFE_NOTHING);
    assert_int_equal(happens(KMR_LIFE_DUE), KMR_LIFE_DEAD);
}

/* The one before is still there: tried again, for half of the time. */
static void test_occupied(void **state)
{
    (void)state;
    begin(false);
    assert_int_equal(answers(KMR_LIFE_OCCUPIED), KMR_LIFE_NOTHING);
    assert_int_equal(life.due_ms, now_ms + KMR_EXIST_MS);
    now_ms = life.due_ms;
    assert_int_equal(happens(KMR_LIFE_DUE), KMR_LIFE_START);
    happens(KMR_LIFE_GIVEN);
    now_ms += START_MS / 2;
    assert_int_equal(answers(KMR_LIFE_OCCUPIED), KMR_LIFE_STARTED);
}

/* What libvirtd is at can't be killed. It is, as soon as it is there. */
static void test_killed_early(void **state)
{
    (void)state;
    begin(true);
    assert_int_equal(happens(KMR_LIFE_KILL), KMR_LIFE_NOTHING);
    assert_int_equal(life.due_ms, 0);
    process = true;
    assert_int_equal(answers(KMR_LIFE_WELL), KMR_LIFE_DO_KILL);
    assert_int_equal(happens(KMR_LIFE_ENDED), KMR_LIFE_DEAD);
}

/* It is said to be dead, and it may come: that is not forgotten, also when
 * another one was started since. */
static void test_late(void **state)
{
    (void)state;
    begin(true);
    assert_int_equal(answers(KMR_LIFE_MAYBE), KMR_LIFE_STARTED);
    assert_int_equal(happens(KMR_LIFE_KILL), KMR_LIFE_NOTHING);
    now_ms = life.due_ms;
    assert_int_equal(happens(KMR_LIFE_DUE), KMR_LIFE_DEAD);
    assert_string_equal(life.late[0], FIRST);
    id = SECOND;
    begin(true);
    process = true;
    assert_int_equal(answers(KMR_LIFE_WELL), KMR_LIFE_RESUME);
    assert_int_equal(happens(KMR_LIFE_ENDED), KMR_LIFE_DEAD);
    assert_string_equal(life.late[0], FIRST);
    assert_string_equal(life.late[1], "");
    kmr_life_late_ended(&life, FIRST);
    assert_string_equal(life.late[0], "");
}

/* kemarid was restarted while libvirtd was at it. */
static void test_sought(void **state)
{
    struct kmr_life_event adopt = { .type = KMR_LIFE_ADOPT, .id = FIRST };

    (void)state;
    step(adopt);
    assert_string_equal(life.late[0], FIRST);
    assert_int_equal(happens(KMR_LIFE_LOOKED), KMR_LIFE_NOTHING);
    assert_int_equal(happens(KMR_LIFE_KILL), KMR_LIFE_NOTHING);
    assert_int_equal(life.due_ms, 0); /* not dead yet */
    now_ms += START_MS + 1;
    assert_int_equal(happens(KMR_LIFE_LOOKED), KMR_LIFE_DEAD);
    assert_string_equal(life.late[0], FIRST);
    now_ms = 1000;
    step(adopt);
    process = true;
    assert_int_equal(happens(KMR_LIFE_LOOKED), KMR_LIFE_NOTHING);
    assert_true(kmr_life_goes_on(&life));
    assert_string_equal(life.late[0], "");
}

static void test_recall(void **state)
{
    const struct kmr_unsaved unsaved = { .writes = 7, .late = { FIRST } };

    (void)state;
    kmr_life_recall(&life, &unsaved, 7, SECOND);
    assert_false(life.unsaved);
    assert_string_equal(life.late[0], "");
    kmr_life_recall(&life, &unsaved, 6, SECOND);
    assert_true(life.unsaved);
    kmr_life_recall(&life, &unsaved, 7, FIRST);
    assert_true(life.unsaved);
    assert_string_equal(life.late[0], FIRST);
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
