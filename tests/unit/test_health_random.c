/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A randomized test of the evacuation policy (core/health.c), with three nodes
 * and four guests. No guest may move more often than the rate limit allows, to
 * a less healthy node, or before a guest of higher priority.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "core/health.h"

#define NODES 3
#define GUESTS 4

static const char *const names[] = { "vm0", "vm1", "vm2", "vm3" };
static struct kmr_health node[NODES];
static struct kmr_health_out out;
static uint64_t now_ms;
static unsigned runs_on[GUESTS], standby_on[GUESTS];
static uint64_t arrives_ms[GUESTS]; /* when a move completes, or 0 */
static bool in_sync[GUESTS];
static uint64_t moved_at[GUESTS][100000];
static unsigned moved[GUESTS], handed_over;
static uint64_t ids[NODES];
static uint32_t random_state;

static unsigned random_below(unsigned n)
{
    random_state = random_state * 1664525u + 1013904223u;
    return (random_state >> 8) % n;
}

static const char *const hosts[] = { "node1", "node2", "node3" };

/* Describes all guests as node `n` sees them. */
static void describe_pairs(unsigned n, struct kmr_health_pair *pairs)
{
    for (unsigned v = 0; v < GUESTS; v++) {
        pairs[v] = (struct kmr_health_pair){
            .vm = names[v],
            .owner = hosts[runs_on[v]],
            .standby = in_sync[v] ? hosts[standby_on[v]] : "",
            .standby_color = node[standby_on[v]].color,
            .owns = runs_on[v] == n,
            .ready = in_sync[v] && arrives_ms[v] == 0,
            .busy = arrives_ms[v] != 0,
        };
    }
}

static unsigned rank(unsigned n)
{
    return kmr_color_rank(node[n].color);
}

/* Checks a decision of node `n`, and starts the move. */
static void apply_decision(unsigned n, const struct kmr_health_decision *d)
{
    unsigned v = (unsigned)(d->vm[2] - '0');

    if (d->action != KMR_HEALTH_ACTION_HANDOVER &&
        d->action != KMR_HEALTH_ACTION_TAKEOVER) {
        return;
    }
    assert_int_equal(runs_on[v], n);
    assert_true(in_sync[v]);
    if (d->action == KMR_HEALTH_ACTION_HANDOVER) {
        /* The target is healthier, and no guest of higher priority is
         * queued. */
        assert_true(rank(standby_on[v]) < rank(n) ||
                    ((node[n].vms[v].move || node[n].evacuate) &&
                     rank(standby_on[v]) < 2));
        for (unsigned w = 0; w < v; w++) {
            assert_false(runs_on[w] == n && in_sync[w] && arrives_ms[w] == 0 &&
                         node[n].vms[w].command == KMR_VERDICT_NOTE &&
                         node[n].vms[w].stay == KMR_STAY_QUEUED);
        }
        handed_over = 0;
        for (unsigned w = 0; w < GUESTS; w++) {
            handed_over += node[n].vms[w].command == KMR_VERDICT_MOVE_PAIR;
        }
        assert_true(handed_over <= node[n].limits.parallel_moves);
    }
    for (unsigned m = 0; m < NODES; m++) {
        if (m != n) {
            kmr_health_moving(&node[m], d->vm, hosts[n], now_ms);
        }
    }
    /* One command in four has no effect. */
    if (random_below(4) != 0) {
        arrives_ms[v] = now_ms + 1 + random_below(2000);
    }
}

static void complete_move(unsigned v)
{
    unsigned from = runs_on[v];

    arrives_ms[v] = 0;
    if (random_below(8) == 0) {
        return; /* The move fails at its last step. */
    }
    runs_on[v] = standby_on[v];
    standby_on[v] = random_below(2) ? from : 3 - from - runs_on[v];
    in_sync[v] = false;
    moved_at[v][moved[v]++] = now_ms;
    assert_true(moved[v] < 100000);
    if (moved[v] > KMR_MOVES_PER_HOUR) {
        assert_true(now_ms >= moved_at[v][moved[v] - 1 - KMR_MOVES_PER_HOUR] +
                                  KMR_HEALTH_WINDOW_MS);
    }
}

static void inject_event(void)
{
    static const enum kmr_color colors[] = { KMR_COLOR_GREEN, KMR_COLOR_YELLOW,
                                             KMR_COLOR_RED };
    unsigned n = random_below(NODES), v = random_below(GUESTS);
    const char *vm = names[v];
    struct kmr_health_report report = {
        .verdict = (enum kmr_verdict)random_below(KMR_VERDICT_COUNT),
        .color = colors[random_below(3)],
        .id = ++ids[n],
        .reason = "flaps",
        .node = random_below(2) == 0,
        .vms = &vm,
    };

    report.vm_count = report.node ? 0 : 1;
    switch (random_below(4)) {
    case 0:
        kmr_health_disconnected(&node[n]);
        /* Restarts are rare, because each begins a hold-down time. */
        kmr_health_hello(&node[n], report.color, "", random_below(100) == 0,
                         now_ms);
        ids[n] = node[n].last_id;
        break;
    case 1:
        in_sync[v] = arrives_ms[v] != 0 || random_below(4) != 0;
        break;
    default:
        assert_true(kmr_health_report(&node[n], &report));
        break;
    }
}

static void test_flapping_sensors_respect_the_limits(void **state)
{
    struct kmr_health_pair pairs[GUESTS];
    unsigned total = 0;

    (void)state;
    for (unsigned seed = 0; seed < 40; seed++) {
        random_state = seed * 77 + 1;
        now_ms = 1000;
        memset(arrives_ms, 0, sizeof(arrives_ms));
        memset(moved, 0, sizeof(moved));
        memset(ids, 0, sizeof(ids));
        for (unsigned n = 0; n < NODES; n++) {
            kmr_health_init(&node[n], hosts[n]);
            node[n].limits.parallel_moves = 1 + random_below(2);
            for (unsigned v = 0; v < GUESTS; v++) {
                /* Create the entries in the order of `names`. */
                kmr_health_moving(&node[n], names[v], "", now_ms);
            }
        }
        for (unsigned v = 0; v < GUESTS; v++) {
            runs_on[v] = v % NODES;
            standby_on[v] = (v + 1) % NODES;
            in_sync[v] = true;
        }
        for (unsigned step = 0; step < 20000; step++) {
            now_ms += 1 + random_below(1500);
            if (random_below(5) == 0) {
                inject_event();
            }
            for (unsigned v = 0; v < GUESTS; v++) {
                if (arrives_ms[v] != 0 && now_ms >= arrives_ms[v]) {
                    complete_move(v);
                }
            }
            for (unsigned n = 0; n < NODES; n++) {
                bool more;

                do {
                    describe_pairs(n, pairs);
                    more = kmr_health_evaluate(&node[n], pairs, GUESTS, now_ms,
                                               &out);
                    for (unsigned i = 0; i < out.count; i++) {
                        apply_decision(n, &out.list[i]);
                    }
                } while (more);
            }
        }
        for (unsigned v = 0; v < GUESTS; v++) {
            total += moved[v];
        }
    }
    assert_true(total > 1000); /* The run has exercised many moves. */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_flapping_sensors_respect_the_limits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
