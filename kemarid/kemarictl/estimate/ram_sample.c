/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A count of dirty pages says little, because the engine sends only changed
 * words, and because most traffic comes from a few pages that change all the
 * time. So a sample has three steps:
 *
 * 1. Two scans find the hot pages: those whose hashes differ.
 * 2. Probes read some hot pages twice, from 0.1 to 100 ms apart, and count the
 *    changed words.
 * 3. A last scan finds the fresh pages, which the probes have left out.
 *
 * The scans and the probes wait for a core as the engine's threads would, and
 * so also measure the host's load.
 */
#include "kemarictl/estimate/ram_sample.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include <glib.h>

#include "common/clock.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"

#define PAGE ((size_t)KMR_CTL_COST_PAGE_BYTES)
#define MIB (1u << 20)
#define PRESENT (1ull << 63) /* in /proc/PID/pagemap */

/* The format of a change is in the engine's changes.h and word-diff.h. */
#define CHANGE_HEADER_BYTES 16
#define LINE_BYTES 64
#define LINE_MASK_BYTES 2

#define BATCH_PAGES 64
#define SPAN_PAGES 4096 /* that one read of the page map may cover */
#define COPIES 1024 /* pages from which the size of a fresh change is known */
#define FRESH_BYTES 512 /* if none of them was fresh */

#define HOT_WINDOW_US 200000
#define PROBE_FIRST_US 100
#define PROBE_FACTOR 4
#define PROBE_BUDGET_US 40000 /* for each interval */
#define PROBE_US_PER_PAGE 2   /* Reading must not outlast the interval. */
#define TIMER_US 100          /* An idle host ends a sleep at most so late. */
#define PROBE_PAGES_MAX 1024

#define BUFFER_BYTES ((COPIES + 2 * PROBE_PAGES_MAX) * PAGE)

struct region {
    uint64_t start, bytes;
};

struct page {
    uint64_t address, hash;
    bool present; /* It is resident. */
    bool changed; /* The last scan has found another hash. */
    bool hot;     /* It has changed between the first two scans. */
};

struct sampler {
    int memory, pagemap; /* the process's files in /proc */
    GArray *pages;       /* the chosen ones, in the order of the regions */
    size_t stride;       /* Each of them stands for so many of the guest. */

    /*
     * A hash does not tell the size of a change. So every `spacing`th page has
     * a copy. The last scan has found `fresh_copies` of those to be fresh, with
     * changes of `fresh_bytes` in all.
     */
    size_t spacing;
    char *copies;
    size_t fresh_copies, fresh_bytes;

    char *before, *after; /* the buffers for a probe; a scan uses `after` */

    /* These sums show the host's load. `late_us` is that of the `sleeps`. */
    uint64_t scan_us, scan_cpu_us, sleeps, late_us;
};

size_t kmr_ctl_ram_sample_change_bytes(const void *before, const void *after)
{
    static const char zeroes[PAGE];
    const char *old = before, *new = after;
    size_t bytes = 0;

    for (size_t line = 0; line < PAGE; line += LINE_BYTES) {
        if (memcmp(old + line, new + line, LINE_BYTES) == 0) {
            continue;
        }
        bytes += LINE_MASK_BYTES;
        for (size_t at = line; at < line + LINE_BYTES; at += sizeof(uint32_t)) {
            if (memcmp(old + at, new + at, sizeof(uint32_t)) != 0) {
                bytes += sizeof(uint32_t);
            }
        }
    }
    if (bytes == 0) {
        return 0;
    }
    return CHANGE_HEADER_BYTES + (memcmp(new, zeroes, PAGE) == 0 ? 0 : bytes);
}

/* ---- Choosing the pages ---- */

static int larger_first(const void *left, const void *right)
{
    const struct region *a = left, *b = right;

    return (a->bytes < b->bytes) - (a->bytes > b->bytes);
}

/* Appends the process's data mappings whose size is a whole number of MiB. */
static int list_regions(pid_t pid, GArray *regions)
{
    g_autofree char *path = g_strdup_printf("/proc/%d/maps", (int)pid);
    g_autofree char *line = NULL;
    FILE *maps = fopen(path, "re");
    size_t size = 0;

    if (!maps) {
        return -errno;
    }
    while (getline(&line, &size, maps) > 0) {
        char *rest;
        struct region region = { .start = g_ascii_strtoull(line, &rest, 16) };

        region.bytes = g_ascii_strtoull(rest + 1, &rest, 16) - region.start;
        /* A read from a device that is passed through could have effects. */
        if (g_str_has_prefix(rest, " rw-") && region.bytes % MIB == 0 &&
            !strstr(rest, "vfio")) {
            g_array_append_val(regions, region);
        }
    }
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): it misses g_autofree. */
    fclose(maps);
    return 0;
}

/*
 * The guest's memory is the largest data mappings that add up to its size. A
 * query of QEMU would make libvirt mark the domain as tainted.
 */
static int find_regions(pid_t pid, uint64_t memory_bytes, GArray *regions)
{
    uint64_t left = memory_bytes;
    unsigned kept = 0;

    TRY(list_regions(pid, regions));
    g_array_sort(regions, larger_first);
    for (unsigned i = 0; i < regions->len; i++) {
        struct region region = g_array_index(regions, struct region, i);

        if (region.bytes <= left) {
            left -= region.bytes;
            g_array_index(regions, struct region, kept++) = region;
        }
    }
    g_array_set_size(regions, kept);
    /* The mappings have to cover over nine tenths of the memory. */
    return left < memory_bytes / 10 ? 0 : -ENXIO;
}

/*
 * Chooses a random page in each stride. A fixed offset could coincide with a
 * pattern in the guest's use of its memory.
 */
static void choose_pages(struct sampler *sampler, const GArray *regions)
{
    uint64_t step = sampler->stride * PAGE;

    for (unsigned i = 0; i < regions->len; i++) {
        const struct region *region = &g_array_index(regions, struct region, i);

        for (uint64_t at = 0; at + step <= region->bytes; at += step) {
            struct page page = {
                .address = region->start + at +
                           g_random_int() % sampler->stride * PAGE,
            };

            g_array_append_val(sampler->pages, page);
        }
    }
    sampler->spacing = sampler->pages->len / COPIES + 1;
}

/* ---- Scanning ---- */

static struct page *page_at(const struct sampler *sampler, size_t index)
{
    return &g_array_index(sampler->pages, struct page, index);
}

/*
 * process_vm_readv() would need fewer calls, but it pins each page. A pin makes
 * a private copy of a page that KSM has merged.
 */
static int read_pages(const struct sampler *sampler, const uint64_t *addresses,
                      size_t count, char *buffer)
{
    for (size_t i = 0, run; i < count; i += run) {
        run = 1;
        while (i + run < count &&
               addresses[i + run] == addresses[i] + run * PAGE) {
            run++;
        }
        ssize_t done = pread(sampler->memory, buffer + i * PAGE, run * PAGE,
                             (off_t)addresses[i]);

        if ((size_t)done != run * PAGE) {
            return done < 0 ? -errno : -ESRCH;
        }
    }
    return 0;
}

/* A page of zeroes has the hash 0, like one that was never used. */
static uint64_t hash_of(const char *page)
{
    uint64_t lanes[4] = { 0 }, words[4];

    for (size_t at = 0; at < PAGE; at += sizeof(words)) {
        memcpy(words, page + at, sizeof(words));
        for (size_t i = 0; i < G_N_ELEMENTS(lanes); i++) {
            uint64_t mixed = (lanes[i] ^ words[i]) * 0x9e3779b97f4a7c15u;

            lanes[i] = mixed << 31 | mixed >> 33;
        }
    }
    return lanes[0] + 3 * lanes[1] + 5 * lanes[2] + 7 * lanes[3];
}

static void note_page(struct sampler *sampler, size_t index, const char *data)
{
    struct page *page = page_at(sampler, index);
    uint64_t hash = hash_of(data);

    page->changed = hash != page->hash;
    page->hash = hash;
    if (page->changed && index % sampler->spacing == 0) {
        char *copy = sampler->copies + index / sampler->spacing * PAGE;

        if (!page->hot) {
            sampler->fresh_copies++;
            sampler->fresh_bytes += kmr_ctl_ram_sample_change_bytes(copy, data);
        }
        memcpy(copy, data, PAGE);
    }
}

/*
 * Returns the end of the batch that begins at `first`: the pages that one read
 * of the page map covers. If they are far apart, each one is read alone.
 */
static size_t batch_end(const struct sampler *sampler, size_t first)
{
    uint64_t base = page_at(sampler, first)->address;
    size_t end = first + 1;

    while (end < MIN(first + BATCH_PAGES, sampler->pages->len) &&
           sampler->stride * BATCH_PAGES <= SPAN_PAGES &&
           page_at(sampler, end)->address - base < SPAN_PAGES * PAGE) {
        end++;
    }
    return end;
}

/* Asks the page map which pages of a batch are resident, and hashes those. */
static int scan_batch(struct sampler *sampler, size_t first, size_t end)
{
    uint64_t base = page_at(sampler, first)->address, entries[SPAN_PAGES];
    uint64_t resident[BATCH_PAGES] = { 0 };
    size_t span = (page_at(sampler, end - 1)->address - base) / PAGE + 1;
    size_t bytes = span * sizeof(*entries), count = 0;

    if (pread(sampler->pagemap, entries, bytes,
              (off_t)(base / PAGE * sizeof(*entries))) != (ssize_t)bytes) {
        return -ESRCH;
    }
    for (size_t i = first; i < end; i++) {
        struct page *page = page_at(sampler, i);

        page->changed = false;
        page->present = entries[(page->address - base) / PAGE] & PRESENT;
        if (page->present) {
            resident[count++] = page->address;
        }
    }
    TRY(read_pages(sampler, resident, count, sampler->after));
    for (size_t i = first, done = 0; i < end; i++) {
        if (page_at(sampler, i)->present) {
            note_page(sampler, i, sampler->after + done++ * PAGE);
        }
    }
    return 0;
}

/* Gets the time at which the average page was read. */
static int scan(struct sampler *sampler, uint64_t *ret_time_us)
{
    uint64_t began_us = kmr_now_us();
    uint64_t cpu_us = kmr_clock_us(CLOCK_THREAD_CPUTIME_ID);

    sampler->fresh_copies = sampler->fresh_bytes = 0;
    for (size_t first = 0, end; first < sampler->pages->len; first = end) {
        end = batch_end(sampler, first);
        TRY(scan_batch(sampler, first, end));
    }
    sampler->scan_cpu_us += kmr_clock_us(CLOCK_THREAD_CPUTIME_ID) - cpu_us;
    sampler->scan_us += kmr_now_us() - began_us;
    *ret_time_us = (began_us + kmr_now_us()) / 2;
    return 0;
}

/* ---- Probing ---- */

static void sleep_until(struct sampler *sampler, uint64_t time_us)
{
    uint64_t now_us = kmr_now_us();

    if (now_us < time_us) {
        g_usleep(time_us - now_us);
        sampler->sleeps++;
        sampler->late_us += MAX(kmr_now_us() - time_us, TIMER_US) - TIMER_US;
    }
}

/*
 * Returns the point for the interval that a probe has really had. On a busy
 * host, that can be much longer than was planned.
 */
static struct kmr_ctl_cost_point *point_for(struct kmr_ctl_cost_sample *sample,
                                            uint64_t interval_us)
{
    uint64_t most_us = 2 * PROBE_FIRST_US;
    size_t i = 0;

    while (interval_us > most_us && i < KMR_CTL_COST_POINTS - 1) {
        most_us *= PROBE_FACTOR;
        i++;
    }
    return &sample->points[i];
}

/* Reads `count` pages twice. They stand for `weight` times as many. */
static int probe(struct sampler *sampler, const uint64_t *pages, size_t count,
                 double weight, uint64_t interval_us,
                 struct kmr_ctl_cost_sample *sample)
{
    uint64_t began_us = kmr_now_us(), first_us, second_us;

    TRY(read_pages(sampler, pages, count, sampler->before));
    first_us = (began_us + kmr_now_us()) / 2;
    sleep_until(sampler, began_us + interval_us);
    began_us = kmr_now_us();
    TRY(read_pages(sampler, pages, count, sampler->after));
    second_us = (began_us + kmr_now_us()) / 2;
    struct kmr_ctl_cost_point *point = point_for(sample, second_us - first_us);

    point->probes++;
    point->interval_s += (double)(second_us - first_us) / 1e6;
    for (size_t at = 0; at < count * PAGE; at += PAGE) {
        size_t bytes = kmr_ctl_ram_sample_change_bytes(sampler->before + at,
                                                       sampler->after + at);

        point->pages += bytes ? weight : 0;
        point->bytes += (double)bytes * weight;
    }
    return 0;
}

/* Moves `count` random pages to the front. */
static void draw(GArray *hot, size_t count)
{
    uint64_t *pages = (uint64_t *)hot->data;

    for (size_t i = 0; i < count; i++) {
        size_t other = i + g_random_int() % (hot->len - i);
        uint64_t page = pages[other];

        pages[other] = pages[i];
        pages[i] = page;
    }
}

static int probe_hot_pages(struct sampler *sampler,
                           struct kmr_ctl_cost_sample *sample)
{
    g_autoptr(GArray) hot = g_array_new(false, false, sizeof(uint64_t));
    uint64_t interval_us = PROBE_FIRST_US;

    for (size_t i = 0; i < sampler->pages->len; i++) {
        struct page *page = page_at(sampler, i);

        page->hot = page->changed;
        if (page->hot) {
            g_array_append_val(hot, page->address);
        }
    }
    /* Without probes, the fresh pages still need some time to change. */
    if (hot->len == 0) {
        sleep_until(sampler, kmr_now_us() + HOT_WINDOW_US);
        return 0;
    }
    for (int i = 0; i < KMR_CTL_COST_POINTS; i++, interval_us *= PROBE_FACTOR) {
        uint64_t end_us = kmr_now_us() + PROBE_BUDGET_US;
        size_t count = MIN(MIN(interval_us / PROBE_US_PER_PAGE, hot->len),
                           PROBE_PAGES_MAX);

        while (kmr_now_us() < end_us) {
            draw(hot, count);
            TRY(probe(sampler, (uint64_t *)hot->data, count,
                      (double)(sampler->stride * hot->len) / (double)count,
                      interval_us, sample));
        }
    }
    return 0;
}

/* ---- The sample ---- */

static void add_totals(const struct sampler *sampler, double window_s,
                       struct kmr_ctl_cost_sample *sample)
{
    double weight = (double)sampler->stride;

    for (size_t i = 0; i < sampler->pages->len; i++) {
        const struct page *page = page_at(sampler, i);

        sample->resident_bytes += page->present ? weight * PAGE : 0;
        sample->working_pages += page->hot || page->changed ? weight : 0;
        sample->fresh_pages_per_s +=
            page->changed && !page->hot ? weight / window_s : 0;
    }
    sample->stretch =
        (double)sampler->scan_us / (double)MAX(sampler->scan_cpu_us, 1);
    sample->wakeup_s =
        (double)sampler->late_us / 1e6 / (double)MAX(sampler->sleeps, 1);
    sample->fresh_bytes_per_s =
        sample->fresh_pages_per_s *
        (sampler->fresh_copies
             ? (double)sampler->fresh_bytes / (double)sampler->fresh_copies
             : FRESH_BYTES);
}

static int take_sample(struct sampler *sampler,
                       struct kmr_ctl_cost_sample *sample)
{
    uint64_t began_us = kmr_now_us(), first_us, second_us, third_us;

    TRY(scan(sampler, &first_us));
    sleep_until(sampler, began_us + HOT_WINDOW_US);
    TRY(scan(sampler, &second_us));
    TRY(probe_hot_pages(sampler, sample));
    TRY(scan(sampler, &third_us));
    add_totals(sampler, (double)(third_us - second_us) / 1e6, sample);
    return 0;
}

/* Returns a descriptor, or -errno. */
static int open_proc(pid_t pid, const char *name)
{
    g_autofree char *path = g_strdup_printf("/proc/%d/%s", (int)pid, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);

    return fd < 0 ? -errno : fd;
}

int kmr_ctl_ram_sample(pid_t pid, uint64_t memory_bytes, size_t pages,
                       struct kmr_ctl_cost_sample *sample)
{
    g_autoptr(GArray) regions =
        g_array_new(false, false, sizeof(struct region));
    g_autoptr(GArray) chosen = g_array_new(false, false, sizeof(struct page));
    KMR_CTL_FD_AUTO int memory = open_proc(pid, "mem");
    KMR_CTL_FD_AUTO int pagemap = open_proc(pid, "pagemap");
    struct sampler sampler = {
        .memory = memory,
        .pagemap = pagemap,
        .pages = chosen,
        .stride = (memory_bytes / PAGE + pages - 1) / pages,
    };

    TRY(MIN(memory, 0));
    TRY(MIN(pagemap, 0));
    TRY(find_regions(pid, memory_bytes, regions));
    /* Page faults would distort the probes. */
    sampler.copies = mmap(NULL, BUFFER_BYTES, PROT_READ | PROT_WRITE,
                          MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    if (sampler.copies == MAP_FAILED) {
        return -errno;
    }
    /* The guest's secrets must not end up in a core file. */
    madvise(sampler.copies, BUFFER_BYTES, MADV_DONTDUMP);
    sampler.before = sampler.copies + COPIES * PAGE;
    sampler.after = sampler.before + PROBE_PAGES_MAX * PAGE;
    choose_pages(&sampler, regions);
    int err = take_sample(&sampler, sample);

    munmap(sampler.copies, BUFFER_BYTES);
    return err;
}
