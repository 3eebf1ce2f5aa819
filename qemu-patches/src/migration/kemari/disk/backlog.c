/*
 * Kemari: the standby's backlog, and the window that bounds it
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/atomic.h"
#include "backlog.h"

/*
 * A flush and a takeover wait until the standby has replayed its records.  So
 * the journal's capacity, the window, adapts to what the standby writes in
 * WINDOW_US.
 */
#define WINDOW_US 20000
#define WINDOW_MIN (1 * MiB)

/* Only an acknowledgement tells that a pending write has failed. */
#define POLL_MS 100

static struct {
    GQueue weights;             /* of the pending records, the oldest first */
    uint64_t weight;            /* their sum */
    uint64_t window;
    uint32_t limit;
    bool congested, reported;   /* atomic; see kemari_backlog_poll_ms() */
    /* The standby's work since the window was last adapted */
    uint64_t done_weight, busy_us;
} backlog;

void kemari_backlog_reset(void)
{
    g_queue_clear(&backlog.weights);
    backlog.done_weight = backlog.busy_us = 0;
    qatomic_set(&backlog.congested, false);
    qatomic_set(&backlog.reported, false);
    backlog.weight = 0;
    backlog.window = WINDOW_MIN;
}

void kemari_backlog_add(size_t weight)
{
    g_queue_push_tail(&backlog.weights, GSIZE_TO_POINTER(weight));
    backlog.weight += weight;
}

void kemari_backlog_set_limit(uint64_t n)
{
    backlog.limit = MIN(n, backlog.weights.length);
}

uint32_t kemari_backlog_limit(void)
{
    return backlog.limit;
}

/*
 * At its recent speed, the standby writes @fits bytes in WINDOW_US.  Move the
 * window a quarter of the way there.  Work that was both small and quick does
 * not show the disk's throughput.
 */
static void adapt_window(void)
{
    if (backlog.done_weight >= backlog.window / 4 ||
        (backlog.done_weight && backlog.busy_us > WINDOW_US)) {
        uint64_t fits = backlog.done_weight * WINDOW_US /
                        MAX(backlog.busy_us, 1);

        backlog.window = CLAMP((3 * backlog.window + fits) / 4,
                               WINDOW_MIN, KEMARI_WINDOW_MAX);
    } else if (!kemari_backlog_is_empty()) {
        return;
    }
    backlog.done_weight = backlog.busy_us = 0;
}

bool kemari_backlog_update(const KemariProgress *progress)
{
    bool congested;

    while (backlog.weights.length > progress->pending) {
        size_t weight = GPOINTER_TO_SIZE(g_queue_pop_head(&backlog.weights));

        backlog.weight -= weight;
        backlog.done_weight += weight;
    }
    backlog.busy_us += progress->busy_us;
    adapt_window();
    qatomic_set(&backlog.reported, !kemari_backlog_is_empty());
    congested = backlog.weight >= backlog.window;
    return qatomic_xchg(&backlog.congested, congested) && !congested;
}

uint64_t kemari_backlog_weight(void)
{
    return backlog.weight;
}

uint64_t kemari_backlog_window(void)
{
    return backlog.window;
}

bool kemari_backlog_is_empty(void)
{
    return g_queue_is_empty(&backlog.weights);
}

bool kemari_backlog_is_congested(void)
{
    return qatomic_read(&backlog.congested);
}

uint32_t kemari_backlog_poll_ms(void)
{
    if (kemari_backlog_is_congested()) {
        return WINDOW_US / 1000 / 4;
    }
    return qatomic_read(&backlog.reported) ? POLL_MS : UINT32_MAX;
}
