/*
 * Kemari: the primary's copies of recently sent pages
 *
 * A page's shadow has what the standby's page has after all changes so far.  So
 * only the words in which a dirty page differs from its shadow need to be sent.
 * The standby keeps no copy, and does not know which pages have one.
 *
 * Only the stream thread calls these functions, unless noted otherwise.  Pages
 * are named as for RAMCheckpointFunc.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_SHADOWS_H
#define MIGRATION_KEMARI_SHADOWS_H

#include "migration/kemari/base/word-diff.h"
#include "checkpoint.h"

/**
 * kemari_shadows_init:
 *
 * Begin a stream without any shadow.  Call the next function even if this
 * fails.  Both take the BQL only briefly.
 */
bool kemari_shadows_init(Error **errp);

/**
 * kemari_shadows_destroy:
 *
 * Free the shadows, if there are any.
 */
void kemari_shadows_destroy(void);

/**
 * kemari_shadows_begin:
 *
 * Begin a checkpoint or a part.  The shadows that it uses stay until the next.
 */
void kemari_shadows_begin(void);

/**
 * kemari_shadows_present:
 *
 * Returns the pages of a word that have a shadow.  Called in any thread, with
 * the BQL held.
 */
unsigned long kemari_shadows_present(uint32_t block, unsigned long word);

/**
 * kemari_shadows_assign:
 *
 * Give each of the @pages a shadow, as far as the pool allows.  Called with the
 * BQL held.  kemari_shadows_use() must follow for each.
 */
void kemari_shadows_assign(uint32_t block, unsigned long word,
                           unsigned long pages);

/**
 * kemari_shadows_drop:
 *
 * Note that the @pages are sent without a shadow, and free those that they
 * have.  Called with the BQL held.
 */
void kemari_shadows_drop(uint32_t block, unsigned long word,
                         unsigned long pages);

/**
 * kemari_shadows_use:
 *
 * Returns the guest's page *@id with its shadow, which the caller must update.
 * Adds KEMARI_PAGE_CLEARED to *@id if the shadow is new.  If there is none, the
 * base is @scratch.  Several threads may call this, for different pages.
 */
KemariPagePair kemari_shadows_use(uint64_t *id, void *scratch);

/**
 * kemari_shadows_find:
 *
 * Returns the shadow of a page, or NULL.
 */
const uint8_t *kemari_shadows_find(uint32_t block, uint64_t page);

/**
 * kemari_shadows_are_complete:
 *
 * Returns true if each page sent since kemari_shadows_begin() has a shadow.
 */
bool kemari_shadows_are_complete(void);

/**
 * kemari_shadows_are_full:
 *
 * Returns true if a new shadow replaces another.
 */
bool kemari_shadows_are_full(void);

#endif
