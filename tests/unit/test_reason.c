/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests that a pair sets and clears the reason codes of core/reason.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "core/message.h"

#define LOCAL_ID "11111111-2222-4333-8444-555555555555"
#define REMOTE_ID "66666666-2222-4333-8444-555555555555"

static struct kmr_pair pair;
static struct kmr_effects effects;
static uint64_t now_ms;

static void step(struct kmr_event event)
{
    event.now_ms = now_ms;
    kmr_pair_step(&pair, &event, &effects);
}

/* Returns the code that the other nodes would receive. */
static int status_code(void)
{
    struct kmr_pair_status status;

    kmr_message_status(&pair, "", &status);
    return status.reason_code;
}

/* Returns the code of the last step's transition to `phase`, or -1. */
static int transition_code(enum kmr_phase phase)
{
    for (unsigned i = 0; i < effects.count; i++) {
        const struct kmr_effect *effect = &effects.list[i];

        if (effect->type == KMR_EFFECT_TRANSITION && effect->to == phase) {
            return (int)effect->reason_code;
        }
    }
    return -1;
}

/* Delivers the next decided record, in which instance `id` is the owner. */
static void decide_owner(const char *node, const char *id)
{
    struct kmr_event event = { .type = KMR_EVENT_RECORD };
    struct kmr_record *record = &event.record.value;

    kmr_record_next(&pair.consensus.record, id, record);
    record->mode = KMR_MODE_DEGRADED;
    kmr_text_set(record->owner.node, KMR_NODE_MAX, node);
    kmr_text_set(record->owner.id, KMR_UUID_MAX, id);
    step(event);
}

static void start_nonpromotable(void)
{
    step((struct kmr_event){ .type = KMR_EVENT_START,
                             .fresh = LOCAL_ID,
                             .start.nonpromotable = true });
}

static void set_unmanaged(bool exists)
{
    step((struct kmr_event){ .type = KMR_EVENT_UNMANAGED,
                             .unmanaged.exists = exists });
}

static int setup(void **state)
{
    (void)state;
    now_ms = 1000;
    kmr_pair_init(&pair, "vm0", "node1", 1);
    step((struct kmr_event){
        .type = KMR_EVENT_CLUSTER,
        .cluster = {
            .quorate = true, .synced = true, .nodes = 1, .online = 1 } });
    return 0;
}

static void test_blocked_is_set_and_cleared(void **state)
{
    (void)state;
    step((struct kmr_event){ .type = KMR_EVENT_START });
    set_unmanaged(true);
    assert_int_equal(status_code(), KMR_REASON_BLOCKED);
    set_unmanaged(false);
    assert_int_equal(status_code(), KMR_REASON_OTHER);
}

static void test_failed_start_keeps_its_code(void **state)
{
    (void)state;
    set_unmanaged(true);
    start_nonpromotable();
    now_ms += KMR_ELSEWHERE_MS;
    step((struct kmr_event){ .type = KMR_EVENT_TICK });
    assert_ptr_equal(kmr_pair_reason(&pair), pair.failure);
    assert_int_equal(status_code(), KMR_REASON_BLOCKED);
}

static void test_only_the_code_shows_a_healthy_pairs_reason(void **state)
{
    (void)state;
    pair.phase = KMR_PHASE_SYNCHRONIZED;
    kmr_text_set(pair.reason, sizeof(pair.reason), "any text");
    assert_string_equal(kmr_pair_reason(&pair), "");
    pair.reason_code = KMR_REASON_BLOCKED;
    assert_string_equal(kmr_pair_reason(&pair), "any text");
}

static void test_transitions_carry_their_codes(void **state)
{
    (void)state;
    start_nonpromotable();
    decide_owner("node1", LOCAL_ID);
    assert_int_equal(transition_code(KMR_PHASE_BOOTING),
                     KMR_REASON_NONPROMOTABLE_START);
    decide_owner("node2", REMOTE_ID);
    assert_int_equal(transition_code(KMR_PHASE_KILLING), KMR_REASON_SUPERSEDED);
    step((struct kmr_event){ .type = KMR_EVENT_REAPED });
    assert_int_equal(transition_code(KMR_PHASE_IDLE), KMR_REASON_OTHER);
}

/* A healthy pair's reason is as empty as a failure that has expired. */
static void test_expired_failure_leaves_no_wait(void **state)
{
    struct kmr_pair_status status;

    (void)state;
    pair.phase = KMR_PHASE_PROTECTED;
    pair.failure_wait.kind = KMR_WAIT_CHOICE;
    strcpy(pair.reason, "the standby is registered");
    kmr_message_status(&pair, "", &status);
    assert_string_equal(status.reason, "");
    assert_int_equal(status.wait.kind, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_blocked_is_set_and_cleared, setup),
        cmocka_unit_test_setup(test_failed_start_keeps_its_code, setup),
        cmocka_unit_test_setup(test_only_the_code_shows_a_healthy_pairs_reason,
                               setup),
        cmocka_unit_test_setup(test_transitions_carry_their_codes, setup),
        cmocka_unit_test_setup(test_expired_failure_leaves_no_wait, setup),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
