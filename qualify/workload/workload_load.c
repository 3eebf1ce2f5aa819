/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This background load dirties memory, and detects stale or torn pages. */
#include "workload.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#define PAGE 4096
#define PAGES_PER_STEP 64
#define STEP_NS (5 * 1000 * 1000)

struct load {
    uint64_t *memory;
    uint64_t pages;
    bool full;
};

void workload_load_rewrite(uint64_t *memory, uint64_t index, uint64_t round)
{
    uint64_t *page = &memory[index * (PAGE / sizeof(uint64_t))];
    uint64_t filler = (index * 65537 + round) * 0x9e3779b97f4a7c15u;

    /* Checking the first and the last word detects a torn page. */
    if (page[0] != round || page[511] != ~round + 1) {
        workload_count(&workload_counters.memory_errors);
        workload_log("MEMORY page %lu has %lu/%lu, not %lu", index, page[0],
                     -page[511], round);
    }
    page[0] = round + 1;
    /* Rewrite the whole page, or its delta would not load the link. */
    for (unsigned k = 1; k < 511; k++) {
        page[k] = filler;
    }
    page[511] = ~(round + 1) + 1;
}

static void *load_main(void *arg)
{
    struct load *load = arg;
    uint64_t n = 0;

    for (;;) {
        for (unsigned i = 0; i < PAGES_PER_STEP; i++, n++) {
            workload_load_rewrite(load->memory, n % load->pages,
                                  n / load->pages);
        }
        if (!load->full) {
            nanosleep(&(struct timespec){ .tv_nsec = STEP_NS }, NULL);
        }
    }
    return NULL;
}

int workload_load_start(unsigned mib, bool full)
{
    static struct load loads[2];
    struct load *load = &loads[full];
    pthread_t thread;

    load->full = full;
    load->pages = (uint64_t)mib * 1024 * 1024 / PAGE;
    load->memory = mmap(NULL, load->pages * PAGE, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    if (load->memory == MAP_FAILED) {
        return -errno;
    }
    int error = pthread_create(&thread, NULL, load_main, load);
    if (!error) {
        pthread_detach(thread);
    }
    return -error;
}

/* Balloon tests need this, because free memory is mostly zero after a boot. */
int workload_load_predirty(unsigned mib)
{
    size_t bytes = (size_t)mib * 1024 * 1024;
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (memory == MAP_FAILED) {
        return -errno;
    }
    memset(memory, 0x5a, bytes);
    munmap(memory, bytes);
    return 0;
}
