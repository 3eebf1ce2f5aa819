/*
 * Kemari: the dictionary of recent pages
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/bswap.h"
#include "migration/kemari/base/lazy-alloc.h"
#include "dictionary.h"

/* The anchors of a full ring use less than half of the entries. */
#define INDEX_ENTRIES (KEMARI_DICTIONARY_BYTES / 96)
#define INDEX_BYTES (INDEX_ENTRIES * sizeof(KemariIndexEntry))

/* An anchor is where the mix of the next bytes has this arbitrary value. */
#define ANCHOR_MIX 0x5b

/* This odd number is 2^64 divided by the golden ratio. */
#define MULTIPLIER 0x9e3779b97f4a7c15ULL

typedef uint8_t KemariBytes __attribute__((vector_size(16)));

static KemariDictionary primary, standby;

bool kemari_dictionary_begin(KemariRole role, Error **errp)
{
    KemariDictionary *d = role == KEMARI_ROLE_PRIMARY ? &primary : &standby;

    if (role == KEMARI_ROLE_PRIMARY) {
        d->index = kemari_alloc_lazy(INDEX_BYTES, errp);
        if (!d->index) {
            return false;
        }
    }
    d->size = KEMARI_DICTIONARY_BYTES;
    d->ring = kemari_alloc_lazy(d->size, errp);
    return d->ring;
}

static void clear(KemariDictionary *d)
{
    kemari_free_lazy(d->ring, d->size);
    kemari_free_lazy(d->index, INDEX_BYTES);
    *d = (KemariDictionary) {};
}

void kemari_dictionary_end(void)
{
    clear(&primary);
    clear(&standby);
}

KemariDictionary *kemari_dictionary_of(KemariRole role)
{
    KemariDictionary *d = role == KEMARI_ROLE_PRIMARY ? &primary : &standby;

    return d->ring ? d : NULL;
}

static KemariBytes load(const uint8_t *data)
{
    KemariBytes bytes;

    memcpy(&bytes, data, sizeof(bytes));
    return bytes;
}

/* The factors let even a text of digits reach each value of a byte. */
static KemariBytes mix(const uint8_t *data)
{
    KemariBytes sum = load(data);

    sum = sum * 5 + load(data + 1);
    sum = sum * 5 + load(data + 3);
    return sum * 5 + load(data + 6);
}

/* The 16 bytes of an anchor choose its entry and its tag. */
static KemariAnchor make_anchor(const KemariDictionary *d, const uint8_t *data,
                                size_t at)
{
    uint64_t hash = ldq_he_p(data + at) * MULTIPLIER;

    hash = (hash ^ hash >> 32 ^ ldq_he_p(data + at + 8)) * MULTIPLIER;
    return (KemariAnchor) {
        .at = at,
        .tag = hash >> 8,
        .entry = &d->index[(hash >> 40) % INDEX_ENTRIES],
    };
}

void kemari_dictionary_find_anchors(const KemariDictionary *d,
                                    const uint8_t *data, size_t len,
                                    KemariAnchors *anchors)
{
    uint8_t mixes[KEMARI_PAGE_BYTES];
    const uint8_t *found;
    size_t end = 0, at = 0;

    /* The last position still needs its 16 bytes. */
    for (; end + 2 * sizeof(KemariBytes) <= len; end += sizeof(KemariBytes)) {
        KemariBytes bytes = mix(data + end);

        memcpy(mixes + end, &bytes, sizeof(bytes));
    }
    anchors->n = 0;
    while (at < end && (found = memchr(mixes + at, ANCHOR_MIX, end - at))) {
        KemariAnchor anchor = make_anchor(d, data, found - mixes);

        __builtin_prefetch(anchor.entry);
        anchors->all[anchors->n++] = anchor;
        at = anchor.at + KEMARI_ANCHOR_GAP;
    }
}

size_t kemari_dictionary_take_page(KemariDictionary *d)
{
    size_t offset = d->head;

    d->head = (offset + KEMARI_PAGE_BYTES) % d->size;
    return offset;
}

void kemari_dictionary_append(KemariDictionary *d, const uint8_t *data,
                              size_t len)
{
    for (size_t done = 0; done < len; done += KEMARI_PAGE_BYTES) {
        size_t offset = kemari_dictionary_take_page(d);
        size_t size = MIN(len - done, KEMARI_PAGE_BYTES);
        KemariAnchors anchors;

        anchors.n = 0;
        if (d->index) {
            kemari_dictionary_find_anchors(d, data + done, size, &anchors);
        }
        memcpy(d->ring + offset, data + done, size);
        memset(d->ring + offset + size, 0, KEMARI_PAGE_BYTES - size);
        for (unsigned i = 0; i < anchors.n; i++) {
            KemariAnchor anchor = anchors.all[i];

            *anchor.entry =
                (KemariIndexEntry) { anchor.tag, offset + anchor.at };
        }
    }
}
