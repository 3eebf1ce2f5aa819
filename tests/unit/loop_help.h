/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_LOOP_HELP_H
#define KMR_TESTS_LOOP_HELP_H

/* Runs the loop until a condition holds or a deadline passes. */

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <time.h>

#include <cmocka.h>

#include "common/clock.h"
#include "common/loop.h"

struct loop_wait {
    bool (*cond)(void *arg);
    void *arg;
    uint64_t end_ms;
    bool ok;
    struct kmr_timer timer;
};

static inline void poll_condition(void *data)
{
    struct loop_wait *wait = data;

    wait->ok = wait->cond(wait->arg);
    if (wait->ok || kmr_now_ms() >= wait->end_ms) {
        kmr_loop_stop();
        return;
    }
    kmr_timer_start(&wait->timer, 1, poll_condition, wait);
}

/* Returns true if `cond` became true within `ms`. */
static inline bool run_until(bool (*cond)(void *), void *arg, unsigned ms)
{
    struct loop_wait wait = { .cond = cond,
                              .arg = arg,
                              .end_ms = kmr_now_ms() + ms };

    kmr_timer_start(&wait.timer, 0, poll_condition, &wait);
    kmr_loop_run();
    return wait.ok;
}

static inline bool never_true(void *arg)
{
    (void)arg;
    return false;
}

/* Runs the loop for `ms`. */
static inline void run_for(unsigned ms)
{
    run_until(never_true, NULL, ms);
}

#endif
