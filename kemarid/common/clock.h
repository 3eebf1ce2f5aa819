/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_CLOCK_H
#define KMR_COMMON_CLOCK_H

/* Reads the clocks. Deadlines and kernel trace records use monotonic time. */

#include <stdint.h>
#include <time.h>

/* Returns the time of `clock` in microseconds. */
static inline uint64_t kmr_clock_us(clockid_t clock)
{
    struct timespec now;

    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000u + (uint64_t)now.tv_nsec / 1000u;
}

#define kmr_now_us() kmr_clock_us(CLOCK_MONOTONIC)
#define kmr_now_ms() (kmr_now_us() / 1000u)
#define kmr_wall_us() kmr_clock_us(CLOCK_REALTIME) /* since 1970 */

#endif
