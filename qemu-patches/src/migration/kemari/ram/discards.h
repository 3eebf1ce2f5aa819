/*
 * Kemari: dirty pages that are holes, and that the standby frees too
 *
 * Such pages are neither read nor throttled.  A discard is only a hint: a page
 * is sent as a hole if it is one when the capture takes it, and so the guest
 * may use it again at any time.
 *
 * All functions are called with the BQL held.  Pages are named as for
 * RAMCheckpointFunc.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISCARDS_H
#define MIGRATION_KEMARI_DISCARDS_H

#include "migration/kemari/stream/checkpoint.h"

/**
 * kemari_discards_suspect:
 *
 * Note that the next standby may have memory for the @pages of @rb, a bitmap.
 * It has missed the discards among them, even if another standby has got those.
 */
void kemari_discards_suspect(const RAMBlock *rb, const unsigned long *pages);

/**
 * kemari_discards_begin:
 *
 * Begin a stream, after its handshake.  Without one, or if the standby is too
 * old, the other functions find no page.
 */
void kemari_discards_begin(void);

/**
 * kemari_discards_end:
 *
 * End the stream.
 */
void kemari_discards_end(void);

/**
 * kemari_discards_catch_up:
 *
 * Mark some more of the holes dirty that were discarded or suspected before the
 * stream began.  The standby may have zeroes there.  Called before a capture.
 */
void kemari_discards_catch_up(void);

/**
 * kemari_discards_noted:
 *
 * Returns the pages of a word that were discarded since they were last taken.
 */
unsigned long kemari_discards_noted(uint32_t block, unsigned long word);

/**
 * kemari_discards_take:
 *
 * Append the holes among the dirty @pages to @changes, and return them.  Called
 * in a freeze.
 */
unsigned long kemari_discards_take(KemariChanges *changes, uint32_t block,
                                   unsigned long word, unsigned long pages);

#endif
