/*
 * Kemari: the dictionary of recent pages
 *
 * A guest copies new data from buffer to buffer, so the same bytes appear in
 * many pages.  Both sides therefore keep a ring of recent pages, to which a
 * packed batch can refer (pack.h).  They append the same pages in the same
 * order, so their rings are equal.  Each stream begins with a ring of zeroes.
 *
 * The primary also has an index of "anchors".  These are positions that the
 * content chooses, so a copy has the same ones at any alignment.  The index
 * only proposes; its user must compare the bytes.
 *
 * Only the thread that is using the channel calls these functions.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DICTIONARY_H
#define MIGRATION_KEMARI_DICTIONARY_H

#include "qapi/qapi-types-kemari-common.h"
#include "qemu/units.h"
#include "migration/kemari/base/word-diff.h"

/* The size of the ring is part of the stream's format. */
#define KEMARI_DICTIONARY_BYTES (48 * MiB)

/* Two anchors are at least so far apart, and 320 bytes on average. */
#define KEMARI_ANCHOR_GAP 64

typedef struct KemariIndexEntry {
    uint32_t tag;
    uint32_t offset;            /* in the ring */
} KemariIndexEntry;

typedef struct KemariDictionary {
    uint8_t *ring;
    size_t size;
    size_t head;                /* offset of the oldest page */
    KemariIndexEntry *index;    /* NULL on the standby */
} KemariDictionary;

/* An anchor is in the index if its @entry has its @tag. */
typedef struct KemariAnchor {
    uint32_t at;                /* offset in the data */
    uint32_t tag;
    KemariIndexEntry *entry;
} KemariAnchor;

typedef struct KemariAnchors {
    unsigned n;
    KemariAnchor all[KEMARI_PAGE_BYTES / KEMARI_ANCHOR_GAP];
} KemariAnchors;

/**
 * kemari_dictionary_begin:
 *
 * Map the dictionary of this @role, at the start of a stream.
 */
bool kemari_dictionary_begin(KemariRole role, Error **errp);

/**
 * kemari_dictionary_end:
 *
 * Free any dictionary, at the end of a stream.
 */
void kemari_dictionary_end(void);

/**
 * kemari_dictionary_of:
 *
 * Returns the dictionary of @role, or NULL if this stream has none.
 */
KemariDictionary *kemari_dictionary_of(KemariRole role);

/**
 * kemari_dictionary_find_anchors:
 *
 * List the anchors in at most one page of @data, in ascending order.
 */
void kemari_dictionary_find_anchors(const KemariDictionary *d,
                                    const uint8_t *data, size_t len,
                                    KemariAnchors *anchors);

/**
 * kemari_dictionary_take_page:
 *
 * Returns the offset of the oldest page, which the caller must overwrite.
 */
size_t kemari_dictionary_take_page(KemariDictionary *d);

/**
 * kemari_dictionary_append:
 *
 * Append @len bytes of @data, padded with zeroes to whole pages.
 */
void kemari_dictionary_append(KemariDictionary *d, const uint8_t *data,
                              size_t len);

#endif
