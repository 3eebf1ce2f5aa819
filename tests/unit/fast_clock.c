/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The linker's --wrap option sends the program's calls to these functions. */
#include "fast_clock.h"

#include <time.h>

#include <qb/qbdefs.h>
#include <qb/qbloop.h>

typeof(clock_gettime) __real_clock_gettime, __wrap_clock_gettime;
typeof(qb_loop_timer_add) __real_qb_loop_timer_add, __wrap_qb_loop_timer_add;

unsigned clock_speed = 1;

int __wrap_clock_gettime(clockid_t clock, struct timespec *now)
{
    int result = __real_clock_gettime(clock, now);
    uint64_t ns = (uint64_t)now->tv_nsec * clock_speed;

    now->tv_sec = now->tv_sec * clock_speed + ns / QB_TIME_NS_IN_SEC;
    now->tv_nsec = ns % QB_TIME_NS_IN_SEC;
    return result;
}

int32_t __wrap_qb_loop_timer_add(qb_loop_t *loop,
                                 enum qb_loop_priority priority, uint64_t ns,
                                 void *data, qb_loop_timer_dispatch_fn fn,
                                 qb_loop_timer_handle *handle)
{
    return __real_qb_loop_timer_add(loop, priority, ns / clock_speed, data, fn,
                                    handle);
}
