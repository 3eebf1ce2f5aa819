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

#include "common/loop.h"

struct until {
    bool (*cond)(void *arg);
    void *arg;
    uint64_t end_ms;
    bool ok;
    struct kmr_timer timer;
};

static inline uint64_t help_now_ms(void)
{
    struct timespec ts;

    clock_gettime(CLOCK_MONOTONIC, &ts);
    return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

static inline void help_tick(void *data)
{
    struct until *u = data;

    u->ok = u->cond(u->arg);
    if (u->ok || help_now_ms() >= u->end_ms) {
        kmr_loop_stop();
        return;
    }
    kmr_timer_start(&u->timer, 1, help_tick, u);
}

/* True when `cond` came true within `ms`. */
static inline bool run_until(bool (*cond)(void *), void *arg, unsigned ms)
{
    struct until u = { .cond = cond, .arg = arg, .end_ms = help_now_ms() + ms };

    kmr_timer_start(&u.timer, 0, help_tick, &u);
    kmr_loop_run();
    return u.ok;
}

static inline bool help_never(void *arg)
{
    (void)arg;
    return false;
}

static inline void run_for(unsigned ms)
{
    run_until(help_never, NULL, ms);
}

#endif
