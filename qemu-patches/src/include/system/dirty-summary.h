/*
 * A second level for the migration dirty bitmap
 *
 * A checkpoint usually has few dirty pages.  The summary finds them without a
 * scan of the whole bitmap.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef SYSTEM_DIRTY_SUMMARY_H
#define SYSTEM_DIRTY_SUMMARY_H

#include "qemu/bitops.h"

/*
 * Each block of the DIRTY_MEMORY_MIGRATION bitmap is followed by its summary,
 * which has one bit per word.  A writer sets the summary bit after the bit in
 * the word.  A reader may clear the summary bit before it fetches the word.
 */
#define DIRTY_MEMORY_BLOCK_WORDS (DIRTY_MEMORY_BLOCK_SIZE / BITS_PER_LONG)

/* Returns the summary of the bitmap block @block. */
static inline unsigned long *dirty_memory_summary(unsigned long *block)
{
    return block + DIRTY_MEMORY_BLOCK_WORDS;
}

/*
 * Schedule @bh once, after @pages more pages have been dirtied; 0 cancels the
 * alarm.  This replaces polling of the bitmap.
 *
 * A page may count several times.  Under KVM, the vCPUs' writes count only
 * when QEMU collects them.
 */
void dirty_memory_set_alarm(int pages, QEMUBH *bh);

/* Returns true if an alarm is set and has not fired. */
bool dirty_memory_has_alarm(void);

/* Count @pages newly dirtied pages towards the alarm. */
void dirty_memory_count(unsigned long pages);

/*
 * Update the summary.  The caller has just set @n bits of @block, starting at
 * @first, with an atomic operation.
 */
static inline void dirty_memory_summarize(unsigned long *block,
                                          unsigned long first, unsigned long n)
{
    unsigned long *summary = dirty_memory_summary(block);

    smp_mb__after_rmw();
    for (unsigned long i = BIT_WORD(first); i <= BIT_WORD(first + n - 1); i++) {
        /* The bit is usually set.  Test it to avoid cache line bouncing. */
        if (!(qatomic_read(&summary[BIT_WORD(i)]) & BIT_MASK(i))) {
            set_bit_atomic(i, summary);
        }
    }
    dirty_memory_count(n);
}

#endif
