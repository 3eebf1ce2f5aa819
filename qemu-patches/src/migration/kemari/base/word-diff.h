/*
 * Kemari: the words in which a page differs from its base
 *
 * A diff has three parts:
 *
 * - a mask of 64 bits, with the changed lines of 64 bytes;
 * - for each of those lines, a mask of 16 bits with its changed words;
 * - those words, of 4 bytes each.
 *
 * The masks are little-endian.  Larger words would need more bytes, because
 * many changes of a pointer or a counter leave its upper half alone.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_WORD_DIFF_H
#define MIGRATION_KEMARI_WORD_DIFF_H

#define KEMARI_PAGE_BYTES 4096
#define KEMARI_WORD_BYTES 4
#define KEMARI_PAGE_WORDS (KEMARI_PAGE_BYTES / KEMARI_WORD_BYTES)

/* The sizes of the diffs of an equal page, and of a wholly different one */
#define KEMARI_DIFF_MIN 8
#define KEMARI_DIFF_MAX (KEMARI_DIFF_MIN + 128 + KEMARI_PAGE_BYTES)

/* Both pointers are aligned to a word. */
typedef struct KemariPagePair {
    const void *page;
    void *base;
} KemariPagePair;

/*
 * Write the diff of @pair to @diff, which has room for KEMARI_DIFF_MAX, and
 * return its size.  The base gets exactly the words of the diff, even if the
 * page changes meanwhile.  @next is only prefetched.
 */
typedef size_t KemariDiffEncoder(KemariPagePair pair, KemariPagePair next,
                                 uint8_t *diff);

/* The fastest encoder for this host.  All of them give the same diff. */
extern KemariDiffEncoder *kemari_diff_encode;

/* The encoder without vector instructions */
KemariDiffEncoder kemari_diff_encode_plain;

/**
 * kemari_diff_size:
 *
 * Returns the size of the untrusted @diff, or 0 if that exceeds @room.
 */
size_t kemari_diff_size(const uint8_t *diff, size_t room);

/**
 * kemari_diff_masks_size:
 *
 * Returns the size of all masks of a @diff, of which only the first is read.
 */
size_t kemari_diff_masks_size(const uint8_t *diff);

/**
 * kemari_diff_list_words:
 *
 * Returns the number of words in @diff, and lists their @offsets in the page.
 * Only the masks are read.
 */
unsigned kemari_diff_list_words(const uint8_t *diff, uint16_t *offsets);

/**
 * kemari_diff_apply:
 *
 * Write the words of a complete @diff to @base, and return the diff's size.
 */
size_t kemari_diff_apply(const uint8_t *diff, void *base);

#endif
