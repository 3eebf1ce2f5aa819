/*
 * Kemari: the comparison of dirty pages with their shadows
 *
 * The stream thread lists the dirty words of the bitmap, and divides them into
 * chunks.  Each worker then takes one chunk after the other, and fills batches
 * of its own.  No page is in two chunks, so their order does not matter.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "hw/boards.h"
#include "migration/ram.h"
#include "qemu/bitops.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "system/cpu-sleep.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/stream/changes.h"
#include "migration/kemari/stream/shadows.h"
#include "discards.h"
#include "ram-check.h"
#include "scan.h"

/* A chunk ends with the word that gives it so many pages. */
#define CHUNK_PAGES 48

/* Fewer pages are compared sooner than a thread wakes up. */
#define WORKER_PAGES 256

/* More threads would only wait for the memory. */
#define MAX_WORKERS 16

typedef struct KemariWord {
    uint64_t first_id;
    unsigned long pages;
} KemariWord;

typedef struct KemariWorker {
    KemariChanges changes;
    KemariScanCounts counts;
    uint64_t scratch[KEMARI_PAGE_BYTES / sizeof(uint64_t)];
} KemariWorker;

static struct {
    GArray *words;              /* KemariWord */
    GArray *chunks;             /* unsigned: the index of each first word */
    uint64_t n_pages, chunk_end;
    unsigned next_chunk;        /* atomic */
    int64_t own_ns;             /* the stream thread's CPU time as a worker */

    /* @lock protects the results. */
    QemuMutex lock;
    KemariChanges *changes;
    KemariScanCounts counts;
} scan;

static void __attribute__((constructor)) kemari_scan_init(void)
{
    scan.words = g_array_new(false, false, sizeof(KemariWord));
    scan.chunks = g_array_new(false, false, sizeof(unsigned));
    qemu_mutex_init(&scan.lock);
}

int64_t kemari_scan_cpu_ns(void)
{
    struct timespec time;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    return time.tv_sec * NANOSECONDS_PER_SECOND + time.tv_nsec;
}

unsigned kemari_scan_workers(void)
{
    return MIN(MIN(kemari_settings->max_workers, MAX_WORKERS),
               current_machine->smp.cpus + 1);
}

uint64_t kemari_scan_room(void)
{
    size_t batches = kemari_batch_room();

    /* The last batch of each worker, and of the holes, may be nearly empty. */
    return (batches - MIN(batches, MAX_WORKERS + 1)) * KEMARI_BATCH_PAGES;
}

/* Sends the holes among the @pages, and returns the other pages. */
static unsigned long take_holes(uint64_t *room, uint32_t block,
                                unsigned long word, unsigned long pages)
{
    unsigned long holes = kemari_discards_take(scan.changes, block, word,
                                               pages);

    if (holes) {
        kemari_shadows_drop(block, word, holes);
        *room += ctpopl(holes) - 1;
    }
    return pages & ~holes;
}

static void add_word(void *opaque, uint32_t block, unsigned long word,
                     unsigned long pages)
{
    KemariWord entry = { KEMARI_PAGE(block, word * BITS_PER_LONG) };

    kemari_ram_check_taken(block, word, pages);
    entry.pages = pages = take_holes(opaque, block, word, pages);
    if (!pages) {
        return;
    }
    if (scan.n_pages >= scan.chunk_end) {
        scan.chunk_end = scan.n_pages + CHUNK_PAGES;
        g_array_append_val(scan.chunks, scan.words->len);
    }
    scan.n_pages += ctpopl(pages);
    g_array_append_val(scan.words, entry);
    kemari_shadows_assign(block, word, pages);
}

uint64_t kemari_scan_take(KemariCheckpoint *c, uint64_t limit)
{
    uint64_t room = MIN(limit, kemari_scan_room()), left = room;

    scan.changes = &c->changes;
    g_array_set_size(scan.words, 0);
    g_array_set_size(scan.chunks, 0);
    scan.n_pages = scan.chunk_end = scan.next_chunk = 0;
    ram_checkpoint_take(add_word, &left, &left);
    g_array_append_val(scan.chunks, scan.words->len);
    return room - left;
}

/* All pages are looked up first, so that their cache misses overlap. */
static void compare_chunk(KemariWorker *w, unsigned first, unsigned end)
{
    KemariPagePair pairs[CHUNK_PAGES + BITS_PER_LONG];
    uint64_t ids[ARRAY_SIZE(pairs)];
    unsigned n = 0;

    for (unsigned i = first; i < end; i++) {
        KemariWord word = g_array_index(scan.words, KemariWord, i);

        for (; word.pages; word.pages &= word.pages - 1, n++) {
            ids[n] = word.first_id + ctzl(word.pages);
            pairs[n] = kemari_shadows_use(&ids[n], w->scratch);
        }
    }
    for (unsigned i = 0; i < n; i++) {
        size_t size = kemari_changes_add(&w->changes, ids[i], pairs[i],
                                         pairs[MIN(i + 1, n - 1)]);

        if (!(ids[i] & KEMARI_PAGE_CLEARED)) {
            w->counts.pages++;
            w->counts.changed += size > 0;
            w->counts.bytes += size;
        }
    }
}

/* @cpu is NULL in the stream thread. */
static void work(CPUState *cpu, void *opaque)
{
    const unsigned *starts = (unsigned *)scan.chunks->data;
    int64_t ns = -kemari_scan_cpu_ns();
    KemariWorker w = {};
    unsigned chunk;

    kemari_changes_init(&w.changes);
    while ((chunk = qatomic_fetch_inc(&scan.next_chunk)) + 1 <
           scan.chunks->len) {
        compare_chunk(&w, starts[chunk], starts[chunk + 1]);
    }
    ns += kemari_scan_cpu_ns();
    kemari_stats_add_count(KEMARI_COUNT_COMPARE_CPU_NS, ns);
    if (!cpu) {
        scan.own_ns += ns;
    }

    QEMU_LOCK_GUARD(&scan.lock);
    kemari_changes_move(scan.changes, &w.changes);
    scan.counts.pages += w.counts.pages;
    scan.counts.changed += w.counts.changed;
    scan.counts.bytes += w.counts.bytes;
}

void kemari_scan_run(void)
{
    unsigned workers = MIN(kemari_scan_workers(), scan.n_pages / WORKER_PAGES);
    int64_t began_ns = get_clock();
    bool helped;

    helped = workers > 1 && bql_locked() &&
             cpu_job_start(work, NULL, workers - 1);
    work(NULL, NULL);
    if (helped) {
        cpu_job_finish(true);
    }
    kemari_stats_add_count(KEMARI_COUNT_EXAMINED, scan.n_pages);
    kemari_stats_add_count(KEMARI_COUNT_COMPARE_NS, get_clock() - began_ns);
}

KemariScanCounts kemari_scan_finish(int64_t began_ns)
{
    KemariScanCounts counts = scan.counts;

    kemari_stats_add_count(KEMARI_COUNT_SERIAL_CPU_NS,
                           kemari_scan_cpu_ns() - began_ns - scan.own_ns);
    scan.own_ns = 0;
    scan.counts = (KemariScanCounts) {};
    return counts;
}
