/*
 * Kemari: the changes of guest RAM in a checkpoint
 *
 * A change is a big-endian page ID, followed by a diff (word-diff.h).  Its base
 * is the standby's page, or a page of zeroes if the ID has KEMARI_PAGE_CLEARED.
 * With KEMARI_PAGE_DISCARDED, a 64-bit count replaces the diff: so many pages
 * become holes.  A page can have several changes, which apply in their order.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_CHANGES_H
#define MIGRATION_KEMARI_CHANGES_H

#include "migration/kemari/base/word-diff.h"
#include "checkpoint.h"

#define KEMARI_PAGE_CLEARED (1ULL << 63)
#define KEMARI_PAGE_DISCARDED (1ULL << 62)  /* from KEMARI_HOLES_VERSION on */

#define KEMARI_CHANGE_MAX (sizeof(uint64_t) + KEMARI_DIFF_MAX)

/* A full batch has at least so many changes. */
#define KEMARI_BATCH_PAGES (KEMARI_BATCH_DATA / KEMARI_CHANGE_MAX)

/**
 * kemari_changes_add:
 *
 * Compare @pair, update its base, and append any change to @changes.  With
 * KEMARI_PAGE_CLEARED in @id, the base's content does not matter.  Returns the
 * size of the change, or 0.  @next is only prefetched.  A failure of this
 * function or the next shows in kemari_changes_check().
 */
size_t kemari_changes_add(KemariChanges *changes, uint64_t id,
                          KemariPagePair pair, KemariPagePair next);

/**
 * kemari_changes_discard:
 *
 * Append the discard of @range to @changes.  With @merge, that extends the last
 * change if it has discarded the preceding pages.
 */
void kemari_changes_discard(KemariChanges *changes, KemariRange range,
                            bool merge);

/**
 * kemari_changes_send:
 *
 * Send a @batch of changes.
 */
bool kemari_changes_send(QIOChannel *ioc, KemariBatch *batch, Error **errp);

/**
 * kemari_changes_recv:
 *
 * Receive a batch, validate it, and append it to @c and to the lists of its
 * pages.  @ram is from kemari_records_list_ram().
 */
bool kemari_changes_recv(QIOChannel *ioc, KemariCheckpoint *c,
                         const GArray *ram, Error **errp);

/**
 * kemari_changes_check_page:
 *
 * Fails unless the untrusted @id is that of a page in @ram.
 */
bool kemari_changes_check_page(const GArray *ram, uint64_t id, Error **errp);

/**
 * kemari_changes_find_page:
 *
 * Returns the host address of the page with the valid @id.
 */
uint8_t *kemari_changes_find_page(const GArray *ram, uint64_t id);

/**
 * kemari_changes_apply:
 *
 * Write the change at *@at of the validated @batch to @ram, and advance *@at.
 * Returns the number of its pages.
 */
uint64_t kemari_changes_apply(const KemariBatch *batch, size_t *at,
                              const GArray *ram);

#endif
