/*
 * Which words of the dirty log may have bits
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef SYSTEM_DIRTY_SUMMARY_H
#define SYSTEM_DIRTY_SUMMARY_H

#include "qemu/bitops.h"

/*
 * Behind each block of the log of DIRTY_MEMORY_MIGRATION is its summary: a bit
 * for each word.  Whoever sets a bit in the word sets that one afterwards.  A
 * reader may clear it before it takes the word.
 */
#define DIRTY_MEMORY_BLOCK_WORDS (DIRTY_MEMORY_BLOCK_SIZE / BITS_PER_LONG)

static inline unsigned long *dirty_memory_summary(unsigned long *block)
{
    return block + DIRTY_MEMORY_BLOCK_WORDS;
}

/*
 * An alarm, so that nobody has to poll the log.  @bh is scheduled once, when
 * @pages pages were dirtied.  A page may count several times.  What the vCPUs
 * dirty under KVM counts only when QEMU hears of it.  0 pages: no alarm.
 */
void dirty_memory_set_alarm(int pages, QEMUBH *bh);
bool dirty_memory_has_alarm(void);
void dirty_memory_count(unsigned long pages);

/* @n bits from @first on were just set in @block, by an atomic operation. */
static inline void dirty_memory_summarize(unsigned long *block,
                                          unsigned long first, unsigned long n)
{
    unsigned long *summary = dirty_memory_summary(block);

    smp_mb__after_rmw();
    for (unsigned long i = BIT_WORD(first); i <= BIT_WORD(first + n - 1); i++) {
        /* mostly it is set: the vCPUs need not fight for the cache line */
        if (!(qatomic_read(&summary[BIT_WORD(i)]) & BIT_MASK(i))) {
            set_bit_atomic(i, summary);
        }
    }
    dirty_memory_count(n);
}

#endif
