/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests both sides of the fencing protocol in core/nodefence.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "core/nodefence.h"

#define ID_A "11111111-2222-4333-8444-555555555555"
#define ID_B "66666666-2222-4333-8444-555555555555"
#define BOOT 7u
#define CONFIRM_MS 5000u
#define LEAVE_MS 20000u

static struct kmr_fencer fencer;
static struct kmr_fenced fenced;

static void start(uint32_t settle_ms)
{
    kmr_fencer_start(&fencer, ID_A, BOOT, CONFIRM_MS, LEAVE_MS, settle_ms,
                     1000);
    assert_int_equal(fencer.phase, KMR_FENCER_REQUESTED);
}

static bool receive(uint64_t now_ms, enum kmr_fence_step step, const char *id,
                    uint64_t boot, uint32_t settle_ms)
{
    struct kmr_fencer_event event = { .type = KMR_FENCER_EVENT_MESSAGE,
                                      .now_ms = now_ms,
                                      .step = step,
                                      .id = id,
                                      .boot = boot,
                                      .settle_ms = settle_ms,
                                      .reason = "no" };

    return kmr_fencer_step(&fencer, &event);
}

static enum kmr_fencer_phase requester(uint64_t now_ms,
                                       enum kmr_fencer_event_type type,
                                       uint64_t boot, bool present)
{
    struct kmr_fencer_event event = {
        .type = type, .now_ms = now_ms, .boot = boot, .present = present
    };

    assert_false(kmr_fencer_step(&fencer, &event));
    return fencer.phase;
}

#define E(name) KMR_FENCER_EVENT_##name

static void confirmed(uint32_t local_ms, uint32_t target_ms)
{
    start(local_ms);
    assert_true(receive(1100, KMR_FENCE_DONE, ID_A, BOOT, target_ms));
    assert_int_equal(fencer.phase, KMR_FENCER_CONFIRMED);
}

static void test_success(void **state)
{
    (void)state;
    confirmed(0, 0);
    assert_int_equal(requester(1200, E(QUIT), 0, false), KMR_FENCER_CONFIRMED);
    assert_int_equal(requester(3000, E(LEFT), 0, false), KMR_FENCER_VERIFIED);
    assert_true(kmr_fencer_is_finished(&fencer));
    /* The result is final. */
    assert_int_equal(requester(3001, E(LOST), 0, false), KMR_FENCER_VERIFIED);
    assert_int_equal(requester(3002, E(SEEN), BOOT, true), KMR_FENCER_VERIFIED);
}

/* The longer of the two nodes' watchdog timeouts applies. */
static void test_settle(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        confirmed(i ? 4000 : 0, i ? 0 : 4000);
        assert_int_equal(requester(3000, E(LEFT), 0, false),
                         KMR_FENCER_SETTLING);
        assert_int_equal(fencer.deadline_ms, 7000);
        assert_int_equal(requester(6999, E(TICK), 0, false),
                         KMR_FENCER_SETTLING);
        assert_int_equal(requester(7000, E(TICK), 0, false),
                         KMR_FENCER_VERIFIED);
    }
}

/* A new boot ID proves that the fenced boot is over. */
static void test_reboot(void **state)
{
    (void)state;
    confirmed(4000, 0);
    assert_int_equal(requester(1500, E(SEEN), BOOT, true),
                     KMR_FENCER_CONFIRMED);
    assert_int_equal(requester(1600, E(SEEN), BOOT + 1, true),
                     KMR_FENCER_VERIFIED);
    confirmed(4000, 0);
    requester(2000, E(LEFT), 0, false);
    requester(2500, E(REJOINED), 0, true);
    assert_int_equal(requester(2600, E(SEEN), BOOT + 1, true),
                     KMR_FENCER_VERIFIED);
}

/* The target leaves and rejoins within one membership change. */
static void test_target_rejoins(void **state)
{
    (void)state;
    confirmed(0, 0);
    assert_int_equal(requester(2000, E(LEFT), 0, true), KMR_FENCER_RETURNED);
    assert_int_equal(requester(2100, E(SEEN), BOOT + 1, true),
                     KMR_FENCER_VERIFIED);
    confirmed(0, 0);
    requester(2000, E(LEFT), 0, true);
    assert_int_equal(requester(2100, E(SEEN), BOOT, true), KMR_FENCER_FAILED);
    assert_string_equal(fencer.reason, "the target rejoined without a reboot");
    confirmed(0, 0);
    requester(2000, E(LEFT), 0, true);
    assert_int_equal(requester(2000 + LEAVE_MS, E(TICK), 0, true),
                     KMR_FENCER_FAILED);
    confirmed(4000, 0);
    requester(2000, E(LEFT), 0, false);
    requester(2500, E(REJOINED), 0, true);
    assert_int_equal(requester(6000, E(TICK), 0, true), KMR_FENCER_RETURNED);
}

/* Any event other than the confirmation fails the request. */
static void test_not_confirmed(void **state)
{
    static const struct {
        enum kmr_fencer_event_type type;
        uint64_t now_ms, boot;
    } cases[] = {
        { E(LEFT), 1100, 0 },
        { E(QUIT), 1100, 0 },
        { E(LOST), 1100, 0 },
        { E(SEEN), 1100, BOOT + 1 },
        { E(TICK), 1000 + CONFIRM_MS, 0 },
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        start(0);
        assert_int_equal(requester(cases[i].now_ms, cases[i].type,
                                   cases[i].boot, false),
                         KMR_FENCER_FAILED);
        assert_true(fencer.reason[0] != '\0');
        /* A late confirmation changes nothing. */
        assert_false(receive(1200, KMR_FENCE_DONE, ID_A, BOOT, 0));
        assert_int_equal(fencer.phase, KMR_FENCER_FAILED);
    }
    start(0);
    assert_false(receive(1100, KMR_FENCE_REFUSE, ID_A, BOOT, 0));
    assert_int_equal(fencer.phase, KMR_FENCER_FAILED);
    assert_string_equal(fencer.reason, "the target refused: no");
    /* Messages for another request, boot or step are ignored. */
    start(0);
    assert_false(receive(1100, KMR_FENCE_DONE, ID_B, BOOT, 0));
    assert_false(receive(1100, KMR_FENCE_DONE, ID_A, BOOT + 1, 0));
    assert_false(receive(1100, KMR_FENCE_REQUEST, ID_A, BOOT, 0));
    assert_false(receive(1100, KMR_FENCE_GO, ID_A, BOOT, 0));
    assert_int_equal(fencer.phase, KMR_FENCER_REQUESTED);
}

static void test_departure_not_verified(void **state)
{
    (void)state;
    confirmed(0, 0);
    requester(1200, E(QUIT), 0, false);
    assert_int_equal(requester(1099 + LEAVE_MS, E(TICK), 0, true),
                     KMR_FENCER_CONFIRMED);
    assert_int_equal(requester(1100 + LEAVE_MS, E(TICK), 0, true),
                     KMR_FENCER_FAILED);
    confirmed(0, 0);
    assert_int_equal(requester(1200, E(LOST), 0, false), KMR_FENCER_FAILED);
    confirmed(5000, 0);
    requester(1200, E(LEFT), 0, false);
    assert_int_equal(requester(1300, E(LOST), 0, false), KMR_FENCER_FAILED);
    confirmed(5000, 0);
    requester(1200, E(LEFT), 0, false);
    assert_int_equal(requester(1300, E(SEEN), BOOT, true), KMR_FENCER_FAILED);
}

/* ---- The target ---- */

static unsigned target(uint64_t now_ms, enum kmr_fenced_event_type type,
                       const char *id, uint64_t boot, bool ok)
{
    struct kmr_fenced_event event = { .type = type,
                                      .now_ms = now_ms,
                                      .id = id,
                                      .boot = boot,
                                      .action = KMR_FENCE_ACTION_OFF,
                                      .ok = ok };

    return kmr_fenced_step(&fenced, &event);
}

#define F(name) KMR_FENCED_EVENT_##name

static void begin_killing(void)
{
    kmr_fenced_init(&fenced, BOOT);
    assert_int_equal(target(1000, F(REQUEST), ID_A, BOOT, false),
                     KMR_FENCED_DO_INHIBIT);
    assert_int_equal(target(1000, F(INHIBITED), NULL, 0, true),
                     KMR_FENCED_DO_KILL);
    assert_int_equal(fenced.action, KMR_FENCE_ACTION_OFF);
}

static void test_fenced(void **state)
{
    (void)state;
    begin_killing();
    assert_int_equal(target(1010, F(GO), ID_A, 0, false), 0);
    assert_int_equal(target(1199, F(TICK), NULL, 0, false), 0);
    assert_int_equal(target(1200, F(TICK), NULL, 0, false), KMR_FENCED_DO_KILL);
    assert_int_equal(target(1250, F(ALL_DEAD), NULL, 0, false),
                     KMR_FENCED_DO_DONE);
    assert_int_equal(target(1251, F(ALL_DEAD), NULL, 0, false), 0);
    assert_int_equal(kmr_fenced_deadline(&fenced), 1250 + KMR_FENCE_GO_MS);
    assert_int_equal(target(1260, F(GO), ID_B, 0, false), 0);
    assert_int_equal(target(1260, F(GO), ID_A, 0, false), KMR_FENCED_DO_DOWN);
    assert_int_equal(target(1270, F(GO), ID_A, 0, false), 0);
    assert_int_equal(kmr_fenced_deadline(&fenced), 0);
}

/* The target self-fences without GO, and without DONE if a QEMU remains. */
static void test_self_fence_on_timeout(void **state)
{
    (void)state;
    begin_killing();
    target(1250, F(ALL_DEAD), NULL, 0, false);
    assert_int_equal(target(1249 + KMR_FENCE_GO_MS, F(TICK), NULL, 0, false),
                     0);
    assert_int_equal(target(1250 + KMR_FENCE_GO_MS, F(TICK), NULL, 0, false),
                     KMR_FENCED_DO_DOWN);
    begin_killing();
    assert_int_equal(target(1000 + KMR_FENCE_KILL_TIMEOUT_MS, F(TICK), NULL, 0,
                            false),
                     KMR_FENCED_DO_DOWN);
    assert_int_equal(target(2000 + KMR_FENCE_KILL_TIMEOUT_MS, F(ALL_DEAD), NULL,
                            0, false),
                     0);
}

static void test_refused(void **state)
{
    (void)state;
    kmr_fenced_init(&fenced, BOOT);
    assert_int_equal(target(1000, F(REQUEST), ID_A, BOOT - 1, false),
                     KMR_FENCED_DO_REFUSE);
    assert_int_equal(fenced.phase, KMR_FENCED_IDLE);
    assert_string_equal(fenced.refused[0], ID_A);
    assert_int_equal(target(1000, F(REQUEST), ID_B, BOOT, false),
                     KMR_FENCED_DO_INHIBIT);
    assert_int_equal(target(1000, F(REQUEST), ID_A, BOOT, false), 0);
    assert_int_equal(target(1000, F(INHIBITED), NULL, 0, false),
                     KMR_FENCED_DO_REFUSE);
    assert_int_equal(fenced.refused_count, 2);
    assert_string_equal(fenced.refused[0], ID_B);
    assert_string_equal(fenced.refused[1], ID_A);
    assert_int_equal(fenced.phase, KMR_FENCED_IDLE);
    assert_int_equal(target(1000, F(ALL_DEAD), NULL, 0, false), 0);
    assert_int_equal(target(1000, F(GO), ID_B, 0, false), 0);
}

static void test_concurrent_requests(void **state)
{
    (void)state;
    begin_killing();
    assert_int_equal(target(1000, F(REQUEST), ID_A, BOOT, false), 0);
    assert_int_equal(target(1000, F(REQUEST), ID_B, BOOT, false), 0);
    assert_int_equal(fenced.count, 2);
    assert_int_equal(target(1100, F(ALL_DEAD), NULL, 0, false),
                     KMR_FENCED_DO_DONE);
    assert_int_equal(target(1110, F(REQUEST),
                            "99999999-2222-4333-8444-555555555555", BOOT,
                            false),
                     KMR_FENCED_DO_DONE);
    assert_int_equal(target(1110, F(REQUEST),
                            "aaaaaaaa-2222-4333-8444-555555555555", BOOT,
                            false),
                     KMR_FENCED_DO_DONE);
    assert_int_equal(target(1110, F(REQUEST),
                            "bbbbbbbb-2222-4333-8444-555555555555", BOOT,
                            false),
                     KMR_FENCED_DO_REFUSE);
    assert_int_equal(target(1120, F(GO), ID_B, 0, false), KMR_FENCED_DO_DOWN);
}

/* A restarted kemarid completes the fencing, although no requester waits. */
static void test_resumed(void **state)
{
    (void)state;
    kmr_fenced_init(&fenced, BOOT);
    assert_int_equal(target(1000, F(RESUME), NULL, 0, false),
                     KMR_FENCED_DO_KILL);
    assert_int_equal(target(1001, F(ALL_DEAD), NULL, 0, false),
                     KMR_FENCED_DO_DOWN);
}

static void test_texts(void **state)
{
    enum kmr_fence_action action = KMR_FENCE_ACTION_REBOOT;

    (void)state;
    assert_true(kmr_fence_action_parse("off", &action));
    assert_int_equal(action, KMR_FENCE_ACTION_OFF);
    assert_false(kmr_fence_action_parse("on", &action));
    assert_false(kmr_fence_action_parse("", &action));
    assert_string_equal(kmr_fence_step_text(KMR_FENCE_DONE), "done");
    assert_string_equal(kmr_fencer_phase_text(KMR_FENCER_VERIFIED), "verified");
    assert_string_equal(kmr_fenced_phase_text(KMR_FENCED_PHASE_COUNT), "?");
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_success),
        cmocka_unit_test(test_settle),
        cmocka_unit_test(test_reboot),
        cmocka_unit_test(test_target_rejoins),
        cmocka_unit_test(test_not_confirmed),
        cmocka_unit_test(test_departure_not_verified),
        cmocka_unit_test(test_fenced),
        cmocka_unit_test(test_self_fence_on_timeout),
        cmocka_unit_test(test_refused),
        cmocka_unit_test(test_concurrent_requests),
        cmocka_unit_test(test_resumed),
        cmocka_unit_test(test_texts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
