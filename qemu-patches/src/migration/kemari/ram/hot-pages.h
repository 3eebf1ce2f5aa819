/*
 * Kemari: when the dirty pages are write-protected again
 *
 * The first write to a protected page costs the guest a fault, which takes
 * several times as long as comparing that page with its shadow.  And a guest
 * writes many of its pages again in the next epoch.  So most checkpoints leave
 * the pages in the dirty log.  These "hot" pages stay writable, and each
 * checkpoint compares them, up to and including the one that protects them.
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_HOT_PAGES_H
#define MIGRATION_KEMARI_HOT_PAGES_H

#include "scan.h"

/* The pages that the next scans have to compare */
typedef struct KemariDirty {
    uint64_t pages;
    uint64_t cold;              /* those that may have no shadow */
    uint64_t discarded;         /* further ones, which are likely holes */
    bool slow;                  /* A freeze should not take that long. */
} KemariDirty;

/**
 * kemari_hot_pages_reset:
 *
 * Begin a stream.
 */
void kemari_hot_pages_reset(void);

/**
 * kemari_hot_pages_sync:
 *
 * Call ram_checkpoint_sync() in a freeze.  This protects the pages if that is
 * due, if the caller insists with @protect, or if the result is slow.
 */
KemariDirty kemari_hot_pages_sync(bool protect);

/**
 * kemari_hot_pages_learn:
 *
 * Note the @counts and the size of a captured checkpoint or part.
 */
void kemari_hot_pages_learn(KemariScanCounts counts, uint64_t bytes);

/**
 * kemari_hot_pages_charge:
 *
 * Returns the size that the pages dirtied since the last sync are likely to
 * have in a checkpoint, in pages.  The guest may be running.
 */
uint64_t kemari_hot_pages_charge(void);

/**
 * kemari_hot_pages_exceed_pool:
 *
 * Returns true if the guest has lately replaced shadows more than reused them.
 */
bool kemari_hot_pages_exceed_pool(void);

#endif
