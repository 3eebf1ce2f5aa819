/*
 * Kemari: the primary's copies of recently sent pages
 *
 * The pool replaces shadows by the clock algorithm.  A shadow gets its second
 * chance only by being used again, so a stream of new pages mostly replaces
 * itself.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/misc.h"
#include "migration/ram.h"
#include "qemu/bitmap.h"
#include "qemu/madvise.h"
#include "qemu/main-loop.h"
#include "qemu/rcu.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/lazy-alloc.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/stats.h"
#include "changes.h"
#include "shadows.h"

/* The pool has 1/8 of the RAM, from 32 MiB up to four staging buffers. */
#define RAM_SHARE 8
#define MIN_BYTES (32 * MiB)
#define MAX_STAGINGS 4

typedef struct KemariShadow {
    uint64_t page_id;           /* in a dropped slot: the next such slot */
    uint32_t generation;        /* of its last use */
    bool filled;
    bool reused;
} KemariShadow;

typedef struct KemariShadowedBlock {
    uint8_t *host;
    size_t n_pages;
    unsigned long *present;
    uint32_t *slots;            /* for each page that is in @present */
} KemariShadowedBlock;

static struct {
    GArray *blocks;             /* KemariShadowedBlock */
    KemariShadow *shadows;
    uint8_t *pages;
    size_t n_slots, n_used;
    size_t n_dropped, first_dropped; /* the free slots below @n_used */
    uint32_t generation;
    size_t hand;
    size_t steps;               /* of the hand, in this generation */
    bool incomplete;            /* atomic */
} pool;

/* Other threads may look at the pool.  Protected by the BQL. */
static bool visible;

static void set_visible(bool on)
{
    BQL_LOCK_GUARD();
    visible = on;
}

/* Returns the size of their RAM, or 0 on failure. */
static uint64_t add_blocks(Error **errp)
{
    uint64_t bytes = 0;
    RAMBlock *rb;

    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        size_t n = rb->max_length / KEMARI_PAGE_BYTES;
        uint32_t *slots = kemari_alloc_lazy(n * sizeof(*slots), errp);
        KemariShadowedBlock block = { rb->host, n, .slots = slots };

        if (!slots) {
            return 0;
        }
        block.present = bitmap_new(n);
        g_array_append_val(pool.blocks, block);
        bytes += rb->used_length;
    }
    return bytes;
}

bool kemari_shadows_init(Error **errp)
{
    uint64_t bytes;

    g_assert(qemu_target_page_size() == KEMARI_PAGE_BYTES);
    pool.blocks = g_array_new(false, false, sizeof(KemariShadowedBlock));
    bytes = add_blocks(errp);
    if (!bytes) {
        return false;
    }
    bytes = MIN(bytes / RAM_SHARE, kemari_settings->staging * MAX_STAGINGS);
    pool.n_slots = MAX(bytes, MIN_BYTES) / KEMARI_PAGE_BYTES;
    bytes = pool.n_slots * KEMARI_PAGE_BYTES;
    pool.shadows = kemari_alloc_lazy(pool.n_slots * sizeof(KemariShadow), errp);
    pool.pages = pool.shadows ? kemari_alloc_lazy(bytes, errp) : NULL;
    if (!pool.pages) {
        return false;
    }
    qemu_madvise(pool.pages, bytes, QEMU_MADV_HUGEPAGE);
    kemari_stats_add_count(KEMARI_COUNT_SHADOW_BYTES, bytes);
    set_visible(true);
    return true;
}

static KemariShadowedBlock *block_at(uint32_t index)
{
    return &g_array_index(pool.blocks, KemariShadowedBlock, index);
}

void kemari_shadows_destroy(void)
{
    if (!pool.blocks) {
        return;
    }
    set_visible(false);
    for (unsigned i = 0; i < pool.blocks->len; i++) {
        KemariShadowedBlock *b = block_at(i);

        g_free(b->present);
        kemari_free_lazy(b->slots, b->n_pages * sizeof(*b->slots));
    }
    g_array_unref(pool.blocks);
    kemari_free_lazy(pool.shadows, pool.n_slots * sizeof(KemariShadow));
    kemari_free_lazy(pool.pages, pool.n_slots * KEMARI_PAGE_BYTES);
    memset(&pool, 0, sizeof(pool));
}

void kemari_shadows_begin(void)
{
    pool.generation++;
    pool.steps = 0;
    pool.incomplete = false;
}

unsigned long kemari_shadows_present(uint32_t block, unsigned long word)
{
    return visible ? block_at(block)->present[word] : 0;
}

/* Returns a free slot, or -1 if this checkpoint needs all of them. */
static ssize_t find_slot(void)
{
    if (pool.n_dropped) {
        size_t slot = pool.first_dropped;

        pool.first_dropped = pool.shadows[slot].page_id;
        pool.n_dropped--;
        return slot;
    }
    if (!kemari_shadows_are_full()) {
        return pool.n_used++;
    }
    while (pool.steps < 2 * pool.n_slots) {
        size_t slot = pool.hand;
        KemariShadow *shadow = &pool.shadows[slot];

        pool.steps++;
        pool.hand = slot + 1 < pool.n_slots ? slot + 1 : 0;
        if (shadow->generation != pool.generation && !shadow->reused) {
            clear_bit(KEMARI_PAGE_NUMBER(shadow->page_id),
                      block_at(KEMARI_PAGE_BLOCK(shadow->page_id))->present);
            return slot;
        }
        shadow->reused = false;
    }
    return -1;
}

void kemari_shadows_assign(uint32_t block, unsigned long word,
                           unsigned long pages)
{
    KemariShadowedBlock *b = block_at(block);

    for (pages &= ~b->present[word]; pages; pages &= pages - 1) {
        uint64_t page = word * BITS_PER_LONG + ctzl(pages);
        ssize_t slot = find_slot();

        if (slot < 0) {
            return;
        }
        pool.shadows[slot] = (KemariShadow) {
            .page_id = KEMARI_PAGE(block, page),
            .generation = pool.generation,
        };
        b->slots[page] = slot;
        set_bit(page, b->present);
    }
}

void kemari_shadows_drop(uint32_t block, unsigned long word,
                         unsigned long pages)
{
    KemariShadowedBlock *b = block_at(block);

    qatomic_set(&pool.incomplete, true);
    for (pages &= b->present[word]; pages; pages &= pages - 1) {
        uint64_t page = word * BITS_PER_LONG + ctzl(pages);

        pool.shadows[b->slots[page]].page_id = pool.first_dropped;
        pool.first_dropped = b->slots[page];
        pool.n_dropped++;
        clear_bit(page, b->present);
    }
}

static uint8_t *content(size_t slot)
{
    return pool.pages + slot * KEMARI_PAGE_BYTES;
}

KemariPagePair kemari_shadows_use(uint64_t *id, void *scratch)
{
    const KemariShadowedBlock *b = block_at(KEMARI_PAGE_BLOCK(*id));
    uint64_t page = KEMARI_PAGE_NUMBER(*id);
    KemariPagePair pair = { b->host + page * KEMARI_PAGE_BYTES, scratch };
    KemariShadow *shadow;

    if (!test_bit(page, b->present)) {
        qatomic_set(&pool.incomplete, true);
        *id |= KEMARI_PAGE_CLEARED;
        return pair;
    }
    shadow = &pool.shadows[b->slots[page]];
    *id |= shadow->filled ? 0 : KEMARI_PAGE_CLEARED;
    shadow->reused = shadow->filled;
    shadow->filled = true;
    shadow->generation = pool.generation;
    pair.base = content(b->slots[page]);
    return pair;
}

const uint8_t *kemari_shadows_find(uint32_t block, uint64_t page)
{
    const KemariShadowedBlock *b = block_at(block);

    return test_bit(page, b->present) ? content(b->slots[page]) : NULL;
}

bool kemari_shadows_are_complete(void)
{
    return !pool.incomplete;
}

bool kemari_shadows_are_full(void)
{
    return pool.n_used - pool.n_dropped == pool.n_slots;
}
