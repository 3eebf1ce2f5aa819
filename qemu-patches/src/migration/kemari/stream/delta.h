/*
 * Kemari: delta encoding of pages
 *
 * A guest changes only a few bytes of most pages that it dirties, so the
 * primary sends only the differences.  Both sides keep an identical cache of
 * recently sent pages.  The sender encodes a page against its slot in that
 * cache with XBZRLE, and sends the results in batches.  The receiver applies
 * each difference to its own slot, which then holds the page.
 *
 * @page_id combines a RAM block's index and a page number (KEMARI_PAGE()).  It
 * selects a slot in the page cache, against which the page is encoded.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DELTA_H
#define MIGRATION_KEMARI_DELTA_H

#include "io/channel.h"

typedef struct KemariDelta KemariDelta;

/**
 * kemari_delta_new:
 *
 * Returns an empty cache for a guest with @ram_pages.  Each side needs one per
 * stream, after the handshake.
 */
KemariDelta *kemari_delta_new(uint64_t ram_pages);

/**
 * kemari_delta_free:
 *
 * Free @d.
 */
void kemari_delta_free(KemariDelta *d);

/**
 * kemari_delta_add:
 *
 * Encode @page, which must be aligned like a long, into the current batch.
 * Returns false if the batch is now full and must be taken.
 */
bool kemari_delta_add(KemariDelta *d, uint64_t page_id, uint8_t *page);

/**
 * kemari_delta_take:
 *
 * Returns the current batch, which may be empty, and starts a new one.  The
 * data is valid until the next kemari_delta_add().
 */
struct iovec kemari_delta_take(KemariDelta *d);

/**
 * kemari_delta_recv_in_place:
 *
 * Receive a page into its cache slot.  The page is copied to @spare only if
 * another page evicts it.  kemari_delta_collect() must follow.
 *
 * Adds the bytes received to *@bytes.  After a failure, @d can only be freed.
 */
bool kemari_delta_recv_in_place(QIOChannel *ioc, KemariDelta *d,
                                uint64_t page_id, uint8_t *spare,
                                uint64_t *bytes, Error **errp);

/**
 * kemari_delta_collect:
 *
 * Returns a page from kemari_delta_recv_in_place(): its slot, or @spare.  The
 * pointer is valid until the next page is received.
 */
const uint8_t *kemari_delta_collect(KemariDelta *d, uint64_t page_id,
                                    const uint8_t *spare);

/**
 * kemari_delta_recv:
 *
 * Like kemari_delta_recv_in_place(), but copy the result to @page at once.
 */
bool kemari_delta_recv(QIOChannel *ioc, KemariDelta *d, uint64_t page_id,
                       uint8_t *page, uint64_t *bytes, Error **errp);

/**
 * kemari_delta_end:
 *
 * Check that the last batch is used up.  A batch never spans two checkpoints.
 */
bool kemari_delta_end(KemariDelta *d, Error **errp);

#endif
