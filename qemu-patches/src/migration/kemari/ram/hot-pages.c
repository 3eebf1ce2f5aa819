/*
 * Kemari: when the dirty pages are write-protected again
 *
 * After a protection, each checkpoint has fewer faults than the one before, but
 * more pages to compare.  The next protection is due when a checkpoint costs
 * more than the average of all since the last.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/hot-pages.h"
#include "migration/misc.h"
#include "migration/ram.h"
#include "qemu/bitops.h"
#include "qemu/rcu.h"
#include "system/kvm.h"
#include "system/tcg.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/stream/shadows.h"
#include "discards.h"
#include "hot-pages.h"

/* These costs are multiples of the comparison of a page with its shadow. */
#define FAULT_COST (tcg_enabled() ? 1 : 6)
#define COLD_COST 16

/* A freeze may cost each of up to four workers this much: about 10 ms. */
#define FREEZE_COST 32768
#define FREEZE_WORKERS 4

/* No page stays writable for more checkpoints. */
#define MAX_AGE 64

/* Hot pages are stale if less than this part of them changes. */
#define STALE_PART 16

/* Fewer pages say nothing about the guest. */
#define FEW_PAGES 256

/* A page with a shadow is charged 1 to WHOLE parts, like its last changes. */
#define WHOLE 8

#define EXCEEDED_US (2 * G_USEC_PER_SEC)

static struct {
    uint64_t kept;              /* pages that the last sync has left writable */
    unsigned age;               /* syncs since the last protection */
    uint64_t cost;              /* their sum */
    uint64_t faults;            /* before the last of them */
    bool useless;               /* The next sync must protect. */
    unsigned charge;
    int64_t exceeded_us;
} hot;

void kemari_hot_pages_reset(void)
{
    memset(&hot, 0, sizeof(hot));
    hot.charge = WHOLE;
}

static void count_word(void *opaque, uint32_t block, unsigned long word,
                       unsigned long pages)
{
    KemariDirty *dirty = opaque;
    unsigned long discarded = pages & kemari_discards_noted(block, word);
    unsigned long cold;

    pages &= ~discarded;
    cold = pages & ~kemari_shadows_present(block, word);
    dirty->discarded += discarded ? ctpopl(discarded) : 0;
    dirty->pages += ctpopl(pages);
    dirty->cold += cold ? ctpopl(cold) : 0;
}

static KemariDirty count_log(void)
{
    KemariDirty dirty = {};

    ram_checkpoint_visit_log(count_word, &dirty);
    return dirty;
}

/* Adds a checkpoint with so many @pages, and returns true if it costs more. */
static bool exceeds_average(uint64_t pages)
{
    uint64_t faults = pages - MIN(pages, hot.kept);
    /* One long epoch is no trend. */
    uint64_t cost = pages + MIN(faults, hot.faults) * FAULT_COST;

    hot.faults = faults;
    hot.cost += pages + faults * FAULT_COST;
    return cost * ++hot.age > hot.cost;
}

/* Returns the likely size of the changes in the newly @dirty pages. */
static uint64_t charge(KemariDirty dirty)
{
    uint64_t warm = dirty.pages - dirty.cold;

    return dirty.cold + (warm - MIN(warm, hot.kept)) * hot.charge / WHOLE;
}

/* The throttle sees only faults, so it needs them from such a guest. */
static bool is_heavy(uint64_t bytes)
{
    return bytes > kemari_settings->staging / 16;
}

KemariDirty kemari_hot_pages_sync(bool protect)
{
    uint64_t left = ram_checkpoint_pending();
    KemariDirty dirty;
    bool mostly_cold;

    ram_checkpoint_update_log();
    dirty = count_log();
    mostly_cold = dirty.cold > FEW_PAGES && dirty.cold > dirty.pages / 2;
    if (mostly_cold && kemari_shadows_are_full()) {
        hot.exceeded_us = g_get_monotonic_time();
    }
    protect |= exceeds_average(dirty.pages) || hot.age == MAX_AGE ||
               hot.useless || mostly_cold || left ||
               is_heavy(charge(dirty) * KEMARI_PAGE_BYTES);
    /* A hole that stayed in the log would be read by the next scan. */
    protect |= dirty.discarded > 0;
    dirty.cold += left;
    dirty.slow = dirty.pages + dirty.cold * COLD_COST >
                 FREEZE_COST * MIN(kemari_scan_workers(), FREEZE_WORKERS);
    protect |= dirty.slow;

    dirty.pages = ram_checkpoint_sync(protect);
    dirty.pages -= MIN(dirty.pages, dirty.discarded);
    dirty.cold = MIN(dirty.cold, dirty.pages);
    hot.kept = protect ? 0 : dirty.pages;
    if (protect) {
        hot.age = hot.cost = hot.faults = 0;
        kemari_stats_add_count(KEMARI_COUNT_PROTECTIONS, 1);
    }
    return dirty;
}

void kemari_hot_pages_learn(KemariScanCounts counts, uint64_t bytes)
{
    if (counts.changed > FEW_PAGES) {
        uint64_t parts = DIV_ROUND_UP(counts.bytes * WHOLE,
                                      counts.changed * KEMARI_PAGE_BYTES);

        hot.charge = CLAMP(parts, 1, WHOLE);
    }
    /* A writable page without a shadow would be sent again and again. */
    hot.useless = is_heavy(bytes) || !kemari_shadows_are_complete() ||
                  (hot.kept && counts.pages > FEW_PAGES &&
                   counts.changed < counts.pages / STALE_PART);
}

uint64_t kemari_hot_pages_charge(void)
{
    return charge(count_log());
}

bool kemari_hot_pages_exceed_pool(void)
{
    return hot.exceeded_us &&
           g_get_monotonic_time() < hot.exceeded_us + EXCEEDED_US;
}

typedef struct KemariDisplay {
    RAMBlock *rb;
    uint32_t block;
} KemariDisplay;

static void redraw_word(void *opaque, uint32_t block, unsigned long word,
                        unsigned long pages)
{
    const KemariDisplay *display = opaque;

    for (; block == display->block && pages; pages &= pages - 1) {
        qemu_ram_set_dirty(display->rb, (word * BITS_PER_LONG + ctzl(pages)) *
                                            KEMARI_PAGE_BYTES,
                           KEMARI_PAGE_BYTES);
    }
}

/*
 * The rings can only be reset as a whole.  Without a reset, they report no
 * further write to a hot page, so the display redraws each of those.
 */
bool hot_pages_sync_display(MemoryRegion *mr)
{
    KemariDisplay display = { mr->ram_block };
    RAMBlock *rb;

    if (!kvm_enabled() || !kvm_dirty_ring_enabled() || !kemari_state->ioc ||
        kemari_state->role != KEMARI_ROLE_PRIMARY) {
        return false;
    }
    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        if (rb == display.rb) {
            ram_checkpoint_update_log();
            ram_checkpoint_visit_log(redraw_word, &display);
            return true;
        }
        display.block++;
    }
    return false;
}
