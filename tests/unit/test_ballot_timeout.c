/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests that three nodes reach a decision, however slow their messages are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "core/consensus.h"

#define NODES 3
#define QUEUE 4096u
#define LIMIT_MS 600000u
#define LOST UINT32_MAX

static struct kmr_consensus nodes[NODES];
static struct {
    struct kmr_paxos msg;
    unsigned from;
    uint64_t due_ms;
} queue[QUEUE];
static unsigned sent, received, ballots;
static uint64_t now_ms;

static const char *fresh(void)
{
    static char id[KMR_UUID_MAX];
    static unsigned count;

    snprintf(id, sizeof(id), "%08x-0000-4000-8000-000000000000",
             ++count * 2654435761u);
    return id;
}

static void broadcast(unsigned from, const struct kmr_consensus_out *out,
                      uint32_t delay_ms)
{
    for (unsigned i = 0; i < out->count && delay_ms != LOST; i++) {
        assert_true(sent - received < QUEUE);
        queue[sent % QUEUE].msg = out->list[i];
        queue[sent % QUEUE].from = from;
        queue[sent++ % QUEUE].due_ms = now_ms + delay_ms;
        ballots += out->list[i].kind == KMR_PAXOS_PREPARE;
    }
}

/* Runs until the first node has learned a record, or for `ms`. */
static void run(uint32_t delay_ms, uint64_t ms)
{
    for (uint64_t end_ms = now_ms + ms;
         now_ms < end_ms && nodes[0].record.generation == 0; now_ms++) {
        for (; received < sent && queue[received % QUEUE].due_ms <= now_ms;
             received++) {
            for (unsigned n = 0; n < NODES; n++) {
                struct kmr_consensus_out out = { .count = 0 };

                kmr_consensus_receive(&nodes[n],
                                      nodes[queue[received % QUEUE].from].node,
                                      &queue[received % QUEUE].msg, now_ms,
                                      fresh(), &out);
                broadcast(n, &out, delay_ms);
            }
        }
        for (unsigned n = 0; n < NODES; n++) {
            struct kmr_consensus_out out = { .count = 0 };

            kmr_consensus_tick(&nodes[n], now_ms, fresh(), &out);
            broadcast(n, &out, delay_ms);
        }
    }
}

static void claim(unsigned proposers, uint32_t delay_ms)
{
    const struct kmr_record wanted = { .generation = 1, .mode = KMR_MODE_DOWN };

    sent = received = ballots = 0;
    now_ms = 1;
    for (unsigned n = 0; n < NODES; n++) {
        struct kmr_consensus_out out = { .count = 0 };

        kmr_consensus_init(&nodes[n], (char[]){ (char)('a' + n), '\0' });
        nodes[n].nodes = nodes[n].online = NODES;
        if (n < proposers) {
            kmr_consensus_claim(&nodes[n], &wanted, now_ms, fresh(), &out);
            broadcast(n, &out, delay_ms);
        }
    }
}

static void slow_messages(void **state)
{
    (void)state;
    for (uint32_t delay_ms = 250; delay_ms <= 8000; delay_ms *= 2) {
        claim(1, delay_ms);
        run(delay_ms, LIMIT_MS);
        assert_int_equal(nodes[0].record.generation, 1);
    }
}

static void slow_rivals(void **state)
{
    (void)state;
    for (uint32_t delay_ms = 125; delay_ms <= 1000; delay_ms *= 2) {
        claim(NODES, delay_ms);
        run(delay_ms, LIMIT_MS);
        assert_int_equal(nodes[0].record.generation, 1);
    }
}

/* The first replies come after a pause, and all later messages at once. */
static void past_delay_causes_no_wait(void **state)
{
    (void)state;
    claim(1, 13000);
    run(LOST, 12999);
    run(1, KMR_ROUND_MIN_MS + 2 * KMR_BALLOT_MAX_MS);
    assert_int_equal(nodes[0].record.generation, 1);
}

static void lost_messages_keep_the_short_timeout(void **state)
{
    (void)state;
    claim(1, LOST);
    run(LOST, 60000);
    run(1, KMR_ROUND_MIN_MS + 2 * KMR_BALLOT_MAX_MS);
    assert_int_equal(nodes[0].record.generation, 1);
    assert_int_equal(ballots, 1);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(slow_messages),
        cmocka_unit_test(slow_rivals),
        cmocka_unit_test(past_delay_causes_no_wait),
        cmocka_unit_test(lost_messages_keep_the_short_timeout),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
