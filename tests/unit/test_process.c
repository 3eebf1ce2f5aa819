/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests core/process.c: a QEMU process, from its start to its death. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "core/pair_timing.h"
#include "core/process.h"

#define START_MS 30000u

static struct kmr_process process;
static uint64_t now_ms;
static bool exists; /* The QEMU process exists. */

static enum kmr_process_action step(struct kmr_process_event event)
{
    const char *reason = "";

    event.now_ms = now_ms;
    event.start_ms = START_MS;
    event.exists = exists;
    return kmr_process_step(&process, &event, &reason);
}

static enum kmr_process_action send_event(enum kmr_process_event_type type)
{
    return step((struct kmr_process_event){ .type = type });
}

static enum kmr_process_action reply(enum kmr_process_result result)
{
    return step((struct kmr_process_event){ .type = KMR_PROCESS_EVENT_REPLY,
                                            .result = result });
}

#define FIRST "00000000-0000-4000-8000-000000000001"
#define SECOND "00000000-0000-4000-8000-000000000002"
static const char *id;

static void request_start(bool guest, bool durable)
{
    step((struct kmr_process_event){ .type = KMR_PROCESS_EVENT_START,
                                     .guest = guest,
                                     .durable = durable,
                                     .id = id });
}

/* Runs a start until its request is submitted to libvirtd. */
static void submit_start(bool guest)
{
    request_start(guest, false);
    assert_int_equal(process.due_ms, now_ms);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_TIMER), KMR_PROCESS_DO_START);
    send_event(KMR_PROCESS_EVENT_SUBMITTED);
    assert_true(kmr_process_is_starting(&process));
}

static int setup(void **state)
{
    (void)state;
    memset(&process, 0, sizeof(process));
    now_ms = 1000;
    exists = false;
    id = FIRST;
    return 0;
}

static void test_primary_is_resumed(void **state)
{
    (void)state;
    submit_start(true);
    exists = true;
    assert_int_equal(reply(KMR_PROCESS_RESULT_OK), KMR_PROCESS_DO_RESUME);
    assert_false(kmr_process_is_active(&process));
    assert_int_equal(reply(KMR_PROCESS_RESULT_OK), KMR_PROCESS_REPORT_RESULT);
    assert_true(kmr_process_is_active(&process));
    assert_int_equal(send_event(KMR_PROCESS_EVENT_KILL), KMR_PROCESS_DO_KILL);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_EXITED),
                     KMR_PROCESS_REPORT_DEATH);
    assert_int_equal(process.stage, KMR_PROCESS_NONE);
}

static void test_retiring_qemu_is_killed(void **state)
{
    (void)state;
    submit_start(false);
    exists = true;
    reply(KMR_PROCESS_RESULT_OK);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_RETIRE),
                     KMR_PROCESS_DO_RETIRE);
    assert_false(kmr_process_is_active(&process));
    assert_int_equal(process.due_ms, now_ms + KMR_RETIRE_MS);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_TIMER), KMR_PROCESS_DO_KILL);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_RETIRE), KMR_PROCESS_DO_KILL);
}

static void test_standby_is_not_resumed(void **state)
{
    (void)state;
    submit_start(false);
    exists = true;
    assert_int_equal(reply(KMR_PROCESS_RESULT_OK), KMR_PROCESS_REPORT_RESULT);
}

static void test_start_waits_for_state_file(void **state)
{
    (void)state;
    request_start(true, true);
    kmr_process_write_done(&process, 7, now_ms); /* an earlier write */
    assert_int_equal(process.stage, KMR_PROCESS_PERSISTING);
    kmr_process_write_submitted(&process, 8);
    kmr_process_write_submitted(&process, 9);
    kmr_process_write_done(&process, 7, now_ms);
    assert_int_equal(process.stage, KMR_PROCESS_PERSISTING);
    kmr_process_write_done(&process, 8, now_ms);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_TIMER), KMR_PROCESS_DO_START);
}

static void test_state_file_timeout(void **state)
{
    (void)state;
    request_start(true, true);
    assert_int_equal(process.due_ms, now_ms + START_MS);
    now_ms = process.due_ms;
    assert_int_equal(send_event(KMR_PROCESS_EVENT_TIMER),
                     KMR_PROCESS_REPORT_FAILURE);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_KILL),
                     KMR_PROCESS_DO_NOTHING);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_TIMER),
                     KMR_PROCESS_REPORT_DEATH);
}

/* While the previous domain exists, the start is retried for half its time. */
static void test_busy_domain(void **state)
{
    (void)state;
    submit_start(false);
    assert_int_equal(reply(KMR_PROCESS_RESULT_BUSY), KMR_PROCESS_DO_NOTHING);
    assert_int_equal(process.due_ms, now_ms + KMR_PROCESS_BUSY_RETRY_MS);
    now_ms = process.due_ms;
    assert_int_equal(send_event(KMR_PROCESS_EVENT_TIMER), KMR_PROCESS_DO_START);
    send_event(KMR_PROCESS_EVENT_SUBMITTED);
    now_ms += START_MS / 2;
    assert_int_equal(reply(KMR_PROCESS_RESULT_BUSY), KMR_PROCESS_REPORT_RESULT);
}

/* A QEMU that libvirtd is still creating is killed as soon as it exists. */
static void test_killed_early(void **state)
{
    (void)state;
    submit_start(true);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_KILL),
                     KMR_PROCESS_DO_NOTHING);
    assert_int_equal(process.due_ms, 0);
    exists = true;
    assert_int_equal(reply(KMR_PROCESS_RESULT_OK), KMR_PROCESS_DO_KILL);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_EXITED),
                     KMR_PROCESS_REPORT_DEATH);
}

/* An abandoned start is remembered even after the next QEMU has run. */
static void test_abandoned_start(void **state)
{
    (void)state;
    submit_start(true);
    assert_int_equal(reply(KMR_PROCESS_RESULT_UNKNOWN),
                     KMR_PROCESS_REPORT_RESULT);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_KILL),
                     KMR_PROCESS_DO_NOTHING);
    now_ms = process.due_ms;
    assert_int_equal(send_event(KMR_PROCESS_EVENT_TIMER),
                     KMR_PROCESS_REPORT_DEATH);
    assert_string_equal(process.abandoned[0], FIRST);
    id = SECOND;
    submit_start(true);
    exists = true;
    assert_int_equal(reply(KMR_PROCESS_RESULT_OK), KMR_PROCESS_DO_RESUME);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_EXITED),
                     KMR_PROCESS_REPORT_DEATH);
    assert_string_equal(process.abandoned[0], FIRST);
    assert_string_equal(process.abandoned[1], "");
    kmr_process_forget_abandoned(&process, FIRST);
    assert_string_equal(process.abandoned[0], "");
}

/* kemarid was restarted while libvirtd was creating the domain. */
static void test_adopt_without_process(void **state)
{
    struct kmr_process_event adopt = { .type = KMR_PROCESS_EVENT_ADOPT,
                                       .id = FIRST };

    (void)state;
    step(adopt);
    assert_string_equal(process.abandoned[0], FIRST);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_SEARCHED),
                     KMR_PROCESS_DO_NOTHING);
    assert_int_equal(send_event(KMR_PROCESS_EVENT_KILL),
                     KMR_PROCESS_DO_NOTHING);
    assert_int_equal(process.due_ms, 0); /* QEMU may still appear. */
    now_ms += START_MS + 1;
    assert_int_equal(send_event(KMR_PROCESS_EVENT_SEARCHED),
                     KMR_PROCESS_REPORT_DEATH);
    assert_string_equal(process.abandoned[0], FIRST);
    now_ms = 1000;
    step(adopt);
    exists = true;
    assert_int_equal(send_event(KMR_PROCESS_EVENT_SEARCHED),
                     KMR_PROCESS_DO_NOTHING);
    assert_true(kmr_process_is_active(&process));
    assert_string_equal(process.abandoned[0], "");
}

static void test_stale_state_file(void **state)
{
    const struct kmr_unsaved unsaved = { .writes = 7, .abandoned = { FIRST } };

    (void)state;
    kmr_process_restore(&process, &unsaved, 7, SECOND);
    assert_false(process.unsaved);
    assert_string_equal(process.abandoned[0], "");
    kmr_process_restore(&process, &unsaved, 6, SECOND);
    assert_true(process.unsaved);
    kmr_process_restore(&process, &unsaved, 7, FIRST);
    assert_true(process.unsaved);
    assert_string_equal(process.abandoned[0], FIRST);
    request_start(true, true);
    assert_true(process.unsaved); /* Only a successful write clears it. */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_primary_is_resumed, setup),
        cmocka_unit_test_setup(test_retiring_qemu_is_killed, setup),
        cmocka_unit_test_setup(test_standby_is_not_resumed, setup),
        cmocka_unit_test_setup(test_start_waits_for_state_file, setup),
        cmocka_unit_test_setup(test_state_file_timeout, setup),
        cmocka_unit_test_setup(test_busy_domain, setup),
        cmocka_unit_test_setup(test_killed_early, setup),
        cmocka_unit_test_setup(test_abandoned_start, setup),
        cmocka_unit_test_setup(test_adopt_without_process, setup),
        cmocka_unit_test_setup(test_stale_state_file, setup),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
