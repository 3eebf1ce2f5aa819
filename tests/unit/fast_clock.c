/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The linker's --wrap option sends the program's calls to these functions. */
#include "fast_clock.h"

#include <stdint.h>
#include <sys/timerfd.h>
#include <time.h>

#include <qb/qbdefs.h>

typeof(clock_gettime) __real_clock_gettime, __wrap_clock_gettime;
typeof(timerfd_settime) __real_timerfd_settime, __wrap_timerfd_settime;

unsigned clock_speed = 1;

int __wrap_clock_gettime(clockid_t clock, struct timespec *now)
{
    int result = __real_clock_gettime(clock, now);
    uint64_t ns = (uint64_t)now->tv_nsec * clock_speed;

    now->tv_sec = now->tv_sec * clock_speed + ns / QB_TIME_NS_IN_SEC;
    now->tv_nsec = ns % QB_TIME_NS_IN_SEC;
    return result;
}

int __wrap_timerfd_settime(int fd, int flags, const struct itimerspec *spec,
                           struct itimerspec *old)
{
    uint64_t ns =
        (spec->it_value.tv_sec * QB_TIME_NS_IN_SEC + spec->it_value.tv_nsec) /
        clock_speed;
    struct itimerspec sooner = {
        .it_value = { ns / QB_TIME_NS_IN_SEC, ns % QB_TIME_NS_IN_SEC },
    };

    return __real_timerfd_settime(fd, flags, &sooner, old);
}
