/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This background load checks that time never runs backwards. Its thread moves
 * to the next CPU every millisecond, which reveals a CPU whose clocks or TSC
 * lag behind another's after a takeover.
 */
#include "workload.h"

#include <sched.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

#define STEP_NS (1000 * 1000)

static void *clock_main(void *arg)
{
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    uint64_t last_tsc = 0;
    uint64_t mono_ns;
    uint64_t real_ns;
    uint64_t tsc;

    (void)arg;
    for (long cpu = 0;; cpu = (cpu + 1) % cpus) {
        cpu_set_t set;
        CPU_ZERO(&set);
        CPU_SET((size_t)cpu, &set);
        sched_setaffinity(0, sizeof(set), &set);
        workload_clock(&mono_ns, &real_ns);
        _mm_lfence();
        tsc = __rdtsc();
        if (tsc < last_tsc) {
            workload_count(&workload_counters.clock_backwards);
            workload_log("CLOCK went back: TSC of CPU %ld %lu cycles", cpu,
                         last_tsc - tsc);
        }
        last_tsc = tsc;
        nanosleep(&(struct timespec){ .tv_nsec = STEP_NS }, NULL);
    }
    return NULL;
}

int workload_clock_start(void)
{
    pthread_t thread;
    int error = pthread_create(&thread, NULL, clock_main, NULL);

    if (!error) {
        pthread_detach(thread);
    }
    return -error;
}
