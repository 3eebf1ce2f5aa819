/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Time dilation for QEMU, by LD_PRELOAD: its timers run FACTOR times slower.
 * machines.py defines FACTOR.
 *
 * To an emulated host, its CPU then seems that much faster. It spends less of
 * it on ticks and heartbeats, and meets timeouts that have no setting.
 */
#include <dlfcn.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <time.h>

#define SECOND_NS INT64_C(1000000000)
/*
 * The kernel compares the deadlines of condition variables with the real clock.
 * This offset keeps them from expiring at once.
 */
#define OFFSET_NS (1000000000 * SECOND_NS)

static int64_t to_ns(const struct timespec *time)
{
    return time->tv_sec * SECOND_NS + time->tv_nsec;
}

static struct timespec from_ns(int64_t ns)
{
    return (struct timespec){ ns / SECOND_NS, ns % SECOND_NS };
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    static typeof(clock_gettime) *real;
    int result;

    if (!real) {
        real = dlsym(RTLD_NEXT, "clock_gettime");
    }
    result = real(clock, now);
    if (result == 0 && clock == CLOCK_MONOTONIC) {
        *now = from_ns(OFFSET_NS + to_ns(now) / FACTOR);
    }
    return result;
}

int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *timeout,
          const sigset_t *mask)
{
    static typeof(ppoll) *real;
    struct timespec longer;

    if (!real) {
        real = dlsym(RTLD_NEXT, "ppoll");
    }
    if (timeout) {
        longer = from_ns(to_ns(timeout) * FACTOR);
    }
    return real(fds, count, timeout ? &longer : NULL, mask);
}
