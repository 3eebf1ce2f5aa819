/*
 * Kemari: packed batches, which refer to the dictionary
 *
 * The primary packs a batch just before it sends it, and so outside the freeze.
 * The standby restores the same bytes as soon as it has received them, before
 * it validates them.  Nothing else knows of the dictionary.
 *
 * A packed batch begins with the CRC-32 of all words that it copies from the
 * dictionary.  So a wrong reference, or a dictionary that differs, ends the
 * stream before any of its words reaches guest RAM.  Items follow:
 *
 * - 32 bits with KEMARI_ITEM_* and a count, and so many bytes of the batch;
 * - with KEMARI_ITEM_DIFF, then one diff (word-diff.h): its masks, unless
 *   KEMARI_ITEM_WHOLE implies them, and as many steps as yield its words.
 *
 * A step has some literal words, and then copies some.  In the dictionary,
 * these are as far apart as in their page.  So a diff matches a whole page,
 * whichever of its words it omits.
 *
 * Only the thread that is using the channel calls these functions.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_PACK_H
#define MIGRATION_KEMARI_PACK_H

#include "batch.h"

#define KEMARI_ITEM_DIFF (1u << 31)
#define KEMARI_ITEM_WHOLE (1u << 30)    /* The diff has all words. */
#define KEMARI_ITEM_KEEP (1u << 29)     /* Append it to a page of zeroes. */
#define KEMARI_ITEM_COUNT (KEMARI_ITEM_KEEP - 1)

/* The literal words follow this header. */
typedef struct QEMU_PACKED KemariWireStep {
    uint16_t n_literal;
    uint16_t n_copied;
    uint32_t from;              /* the first copied word's offset in the ring */
} KemariWireStep;

/* Smaller diffs are left alone; see KemariBatch.n_large. */
#define KEMARI_LARGE_DIFF 1024

/* Returns the number of bytes before the next diff, or else @room. */
typedef size_t KemariGapFunc(const uint8_t *data, size_t room);

/**
 * kemari_pack_reset:
 *
 * Forget the previous stream.
 */
void kemari_pack_reset(void);

/**
 * kemari_pack_send:
 *
 * Send @batch, and pack it if that is worth while.  Without @gap, it has
 * nothing but diffs.
 */
bool kemari_pack_send(QIOChannel *ioc, KemariBatch *batch, KemariGapFunc *gap,
                      Error **errp);

/**
 * kemari_pack_recv:
 *
 * Receive @batch, and unpack it.  Fails if it is empty, too long or damaged.
 */
bool kemari_pack_recv(QIOChannel *ioc, KemariBatch *batch, Error **errp);

#endif
