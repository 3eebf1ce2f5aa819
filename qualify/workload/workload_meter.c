/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The metered load shows how much work a guest does while it migrates. One
 * thread rewrites pages at a given rate. Others compute, up to one per CPU.
 *
 * The datagram "PAGES_PER_SECOND THREADS [HOT]" sets the rate, and the number
 * of threads that compute. They need no memory, unless HOT is 1: each loop then
 * writes to all pages of the same 8 MiB. The reply is "PAGES LOOPS
 * ASYNC_FAULTS", which are totals since the boot. "ping" is only echoed, which
 * is much cheaper.
 */
#include "workload.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

#define PAGE 4096
#define STEPS_PER_S 100
#define HOT_PAGES 2048
/* This prime scatters the accesses, or post-copy would send pages ahead. */
#define STRIDE 2654435761u

static uint64_t *memory;
static uint64_t page_count;
static int timer, server;
static _Atomic uint64_t pages_per_s, pages, loops;
static atomic_uint computing_threads;
static atomic_bool writes_hot_pages;
static volatile uint8_t hot_pages[HOT_PAGES][PAGE];

/* A missed step is not made up for, so a pause of the guest is lost work. */
static void *rewrite_main(void *arg)
{
    uint64_t steps;

    while (read(timer, &steps, sizeof(steps)) > 0) {
        for (uint64_t i = 0; i < pages_per_s / STEPS_PER_S; i++, pages++) {
            workload_load_rewrite(memory,
                                  pages % page_count * STRIDE % page_count,
                                  pages / page_count);
        }
    }
    return arg;
}

static void *compute_main(void *number)
{
    for (;; loops++) {
        while ((uintptr_t)number >= computing_threads) {
            sleep(1);
        }
        if (writes_hot_pages) {
            for (unsigned i = 0; i < HOT_PAGES; i++) {
                hot_pages[i][0]++;
            }
        } else {
            for (volatile unsigned i = 0; i < 10000; i++) {
            }
        }
    }
    return NULL;
}

/* KVM raises this interrupt when a page has arrived. Only CPU 0 is counted. */
static uint64_t count_async_faults(void)
{
    FILE *file = fopen("/proc/interrupts", "re");
    uint64_t count = 0;
    char line[256];

    if (file) {
        while (fgets(line, sizeof(line), file) &&
               sscanf(line, " HYP: %lu", &count) != 1) {
        }
        fclose(file);
    }
    return count;
}

static void *control_main(void *arg)
{
    for (;;) {
        struct sockaddr peer;
        socklen_t size = sizeof(peer);
        char text[64] = "";
        unsigned rate, threads, hot = 0;

        recvfrom(server, text, sizeof(text) - 1, 0, &peer, &size);
        if (strcmp(text, "ping") == 0) {
            sendto(server, text, strlen(text), 0, &peer, size);
        } else if (sscanf(text, "%u %u %u", &rate, &threads, &hot) >= 2) {
            int length =
                snprintf(text, sizeof(text), "%lu %lu %lu", atomic_load(&pages),
                         atomic_load(&loops), count_async_faults());

            pages_per_s = rate;
            writes_hot_pages = hot;
            computing_threads = threads;
            sendto(server, text, (size_t)length, 0, &peer, size);
        }
    }
    return arg;
}

int workload_meter_start(unsigned mib, unsigned port)
{
    const struct timespec step = { .tv_nsec = 1000000000 / STEPS_PER_S };
    const struct itimerspec steps = { step, step };
    struct sockaddr_in address = { .sin_family = AF_INET,
                                   .sin_port = htons((uint16_t)port) };
    pthread_t thread;
    int error;

    page_count = (uint64_t)mib * 1024 * 1024 / PAGE;
    memory = mmap(NULL, page_count * PAGE, PROT_READ | PROT_WRITE,
                  MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    if (memory == MAP_FAILED ||
        (timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC)) < 0 ||
        timerfd_settime(timer, 0, &steps, NULL) < 0 ||
        (server = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)) < 0 ||
        bind(server, (struct sockaddr *)&address, sizeof(address)) < 0) {
        return -errno;
    }
    /* A migration would not have to send pages that are still zero. */
    for (; pages < page_count; pages++) {
        workload_load_rewrite(memory, pages, 0);
    }
    error = pthread_create(&thread, NULL, rewrite_main, NULL);
    for (long i = 0; !error && i < sysconf(_SC_NPROCESSORS_ONLN); i++) {
        error = pthread_create(&thread, NULL, compute_main, (void *)i);
    }
    error = error ? error : pthread_create(&thread, NULL, control_main, NULL);
    return -error;
}
