/*
 * Kemari: dirty pages that are holes, and that the standby frees too
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/misc.h"
#include "migration/ram-discard.h"
#include "migration/ram.h"
#include "qemu/bitmap.h"
#include "qemu/rcu.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/holes.h"
#include "migration/kemari/stream/changes.h"
#include "migration/kemari/stream/handshake.h"
#include "discards.h"

#define WORD_BYTES (BITS_PER_LONG * KEMARI_PAGE_BYTES)

/* The standby sends no heartbeat within a change, so a range ends here. */
#define RANGE_BYTES (32 * MiB)

/* Each checkpoint catches up on so many words.  That takes about 1 ms. */
#define CATCH_UP_WORDS 512

/* Protected by the BQL */
static struct {
    /* The noted pages, by their ram_addr_t.  RAM blocks are word-aligned. */
    unsigned long *noted;
    unsigned long *suspected;   /* in the same way */
    uint64_t n_words;

    GPtrArray *blocks;          /* RAMBlock; NULL without a stream */
    uint32_t next_block;        /* where kemari_discards_catch_up() goes on */
    unsigned long next_word;
} discards;

static void cover_block(const RAMBlock *rb)
{
    uint64_t n_words = DIV_ROUND_UP(rb->offset + rb->max_length, WORD_BYTES);
    long from = discards.n_words * BITS_PER_LONG, to = n_words * BITS_PER_LONG;

    if (to > from) {
        discards.noted = bitmap_zero_extend(discards.noted, from, to);
        discards.suspected = bitmap_zero_extend(discards.suspected, from, to);
        discards.n_words = n_words;
    }
}

void ram_discard_note(RAMBlock *rb, uint64_t offset, uint64_t length)
{
    cover_block(rb);
    bitmap_set(discards.noted, (rb->offset + offset) / KEMARI_PAGE_BYTES,
               length / KEMARI_PAGE_BYTES);
}

void kemari_discards_suspect(const RAMBlock *rb, const unsigned long *pages)
{
    unsigned long *suspected;

    cover_block(rb);
    suspected = discards.suspected + rb->offset / WORD_BYTES;
    bitmap_or(suspected, suspected, pages, rb->used_length / KEMARI_PAGE_BYTES);
}

void kemari_discards_begin(void)
{
    RAMBlock *rb;

    if (kemari_handshake_version() < KEMARI_HOLES_VERSION) {
        return;
    }
    discards.blocks = g_ptr_array_new();
    discards.next_block = discards.next_word = 0;
    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        g_ptr_array_add(discards.blocks, rb);
    }
}

void kemari_discards_end(void)
{
    g_clear_pointer(&discards.blocks, g_ptr_array_unref);
}

/* Returns the noted pages in a @word of @rb, or NULL if there are none. */
static unsigned long *find_noted(const RAMBlock *rb, unsigned long word)
{
    uint64_t at = rb->offset / WORD_BYTES + word;

    return at < discards.n_words && discards.noted[at] ? &discards.noted[at] :
                                                         NULL;
}

unsigned long kemari_discards_noted(uint32_t block, unsigned long word)
{
    const unsigned long *noted =
        discards.blocks ? find_noted(discards.blocks->pdata[block], word) :
                          NULL;

    return noted ? *noted : 0;
}

/* Removes the first run of adjacent pages from *@pages, and returns it. */
static KemariRange take_run(unsigned long *pages)
{
    unsigned first = ctzl(*pages), n = ctol(*pages >> first);

    *pages &= ~MAKE_64BIT_MASK(first, n);
    return (KemariRange) { first, n };
}

/* Returns false if there was nothing to look at. */
static bool catch_up_word(RAMBlock *rb, unsigned long word)
{
    uint64_t at = rb->offset / WORD_BYTES + word;
    unsigned long pages = discards.noted[at] | discards.suspected[at];

    if (!pages) {
        return false;
    }
    /* The guest uses the others. */
    discards.noted[at] = kemari_holes_find(rb->host + word * WORD_BYTES, pages);
    discards.suspected[at] = 0;
    for (unsigned long holes = discards.noted[at]; holes;) {
        KemariRange run = take_run(&holes);

        qemu_ram_set_dirty(rb, word * WORD_BYTES + run.id * KEMARI_PAGE_BYTES,
                           run.n_pages * KEMARI_PAGE_BYTES);
    }
    return true;
}

void kemari_discards_catch_up(void)
{
    unsigned budget = CATCH_UP_WORDS;

    while (discards.blocks && discards.next_block < discards.blocks->len &&
           budget) {
        RAMBlock *rb = discards.blocks->pdata[discards.next_block];
        unsigned long word = discards.next_word++;

        if (word >= rb->used_length / WORD_BYTES ||
            rb->offset / WORD_BYTES + word >= discards.n_words) {
            discards.next_block++;
            discards.next_word = 0;
        } else if (catch_up_word(rb, word)) {
            budget--;
        }
    }
}

unsigned long kemari_discards_take(KemariChanges *changes, uint32_t block,
                                   unsigned long word, unsigned long pages)
{
    unsigned long *noted, likely, holes;
    RAMBlock *rb;

    if (!discards.blocks) {
        return 0;
    }
    rb = discards.blocks->pdata[block];
    noted = find_noted(rb, word);
    /* KVM reports each page of a new memory slot. */
    likely = pages == ~0UL ? pages : 0;
    if (noted) {
        likely |= pages & *noted;
        *noted &= ~pages;
    }
    holes = likely ? kemari_holes_find(rb->host + word * WORD_BYTES, likely) :
                     0;
    for (unsigned long left = holes; left;) {
        KemariRange run = take_run(&left);
        uint64_t page = word * BITS_PER_LONG + run.id;

        run.id = KEMARI_PAGE(block, page);
        /* A huge page can be freed only as a whole. */
        kemari_changes_discard(changes, run, page * KEMARI_PAGE_BYTES %
                                             MAX(RANGE_BYTES, rb->page_size));
    }
    return holes;
}
