/*
 * Kemari: packed batches, which refer to the dictionary
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "migration/kemari/base/stats.h"
#include "dictionary.h"
#include "pack.h"
#include "read-orders.h"

#define WORD KEMARI_WORD_BYTES
#define WHOLE_MASKS (KEMARI_DIFF_MAX - KEMARI_PAGE_BYTES)

/* A batch with fewer large diffs is a small reply, which must not wait. */
#define MIN_LARGE_DIFFS 4

/* Shorter repeats are left to zstd, which encodes them better. */
#define MIN_COPIED_WORDS 24

/* A page with fewer new words would only displace another one. */
#define MIN_KEPT_WORDS 64

/* So many words are compared at once. */
#define STRIDE 16

/* Packing adds at most an item and a step to a diff, and ends with an item. */
#define MAX_GROWTH (2 * sizeof(uint32_t) + sizeof(KemariWireStep))

/*
 * On a link that carries a probe in this time, the CPU is the bottleneck.  If
 * the probe has had few repeats, packing pauses.
 */
#define PROBE_BYTES (16 * MiB)
#define PROBE_US 40000
#define PROBE_MIN_COPIED (PROBE_BYTES / 16)
#define PAUSE_US 200000

/* The words of one diff */
typedef struct KemariWords {
    uint8_t *data;
    unsigned n;
    uint16_t at[KEMARI_PAGE_WORDS]; /* the offset of each in its page */
} KemariWords;

typedef struct KemariPacker {
    KemariDictionary *d;
    uint8_t *out;
    uint32_t crc;
    size_t n_copied;            /* words */
    KemariWords words;
    unsigned done;              /* So many of them are encoded. */
} KemariPacker;

typedef struct KemariUnpacker {
    KemariDictionary *d;
    const uint8_t *in, *end;
    KemariBatch *batch;
    uint32_t crc;
    size_t n_copied;            /* words */
    KemariWords words;
} KemariUnpacker;

/* The packed form of the present batch */
static KemariBatch packed;

/* The origin of the last match: where its page would begin in the ring */
#define NO_ORIGIN INT32_MIN
static int64_t last_origin = NO_ORIGIN;

static struct {
    int64_t began_us;           /* in the future during a pause */
    size_t bytes, copied;
} probe;

void kemari_pack_reset(void)
{
    last_origin = NO_ORIGIN;
    memset(&probe, 0, sizeof(probe));
}

static void list_words(KemariWords *w, uint8_t *diff)
{
    w->data = diff + kemari_diff_masks_size(diff);
    w->n = kemari_diff_list_words(diff, w->at);
}

/* Returns true if the diff omits no word among the @n from @first on. */
static bool are_adjacent(const KemariWords *w, unsigned first, unsigned n)
{
    return w->at[first + n - 1] - w->at[first] == (n - 1) * WORD;
}

/* Returns the offset of the new page. */
static size_t keep_diff(KemariDictionary *d, const uint8_t *diff,
                        const KemariWords *w)
{
    size_t offset = kemari_dictionary_take_page(d);

    if (w->n < KEMARI_PAGE_WORDS) {
        memset(d->ring + offset, 0, KEMARI_PAGE_BYTES);
    }
    kemari_diff_apply(diff, d->ring + offset);
    return offset;
}

/* Returns true if the ring has the @n adjacent words from @first on. */
static inline bool ring_has(const KemariPacker *p, int64_t origin,
                            unsigned first, unsigned n)
{
    int64_t offset = origin + p->words.at[first];

    return offset >= 0 && offset + n * WORD <= p->d->size &&
           !memcmp(p->d->ring + offset, p->words.data + first * WORD, n * WORD);
}

/* Returns the first word from @i on that does not match. */
static unsigned find_end(const KemariPacker *p, int64_t origin, unsigned i)
{
    const KemariWords *w = &p->words;

    while (i < w->n) {
        unsigned end = MIN(i + STRIDE, w->n);

        if (end - i == STRIDE && are_adjacent(w, i, STRIDE) &&
            ring_has(p, origin, i, STRIDE)) {
            i = end;
        }
        for (; i < end; i++) {
            if (!ring_has(p, origin, i, 1)) {
                return i;
            }
        }
    }
    return i;
}

static void put(KemariPacker *p, const void *data, size_t size)
{
    memcpy(p->out, data, size);
    p->out += size;
}

/* Encodes the words before @end.  Those from @first on are at @from. */
static void put_step(KemariPacker *p, unsigned first, unsigned end, size_t from)
{
    KemariWireStep step = {
        .n_literal = cpu_to_be16(first - p->done),
        .n_copied = cpu_to_be16(end - first),
        .from = cpu_to_be32(from),
    };

    put(p, &step, sizeof(step));
    put(p, p->words.data + p->done * WORD, (first - p->done) * WORD);
    p->crc = crc32(p->crc, p->words.data + first * WORD, (end - first) * WORD);
    p->n_copied += end - first;
    p->done = end;
}

/* Encodes the match around word @i, if it is long enough. */
static void try_match(KemariPacker *p, int64_t origin, unsigned i)
{
    unsigned first = i, end;

    if (i < p->done) {
        return;
    }
    end = find_end(p, origin, i);
    while (first > p->done && ring_has(p, origin, first - 1, 1)) {
        first--;
    }
    if (end - first >= MIN_COPIED_WORDS) {
        put_step(p, first, end, origin + p->words.at[first]);
        last_origin = origin;
    }
}

/* Returns the offset of @anchor in its page. */
static size_t place_of(const KemariWords *w, KemariAnchor anchor)
{
    return w->at[anchor.at / WORD] + anchor.at % WORD;
}

/* Encodes the listed words, and returns the anchors unless all are copied. */
static void put_words(KemariPacker *p, KemariAnchors *anchors)
{
    const KemariWords *w = &p->words;
    int64_t previous = last_origin;

    p->done = anchors->n = 0;
    /* A file's pages often have adjacent addresses, in either order. */
    try_match(p, previous + KEMARI_PAGE_BYTES, 0);
    try_match(p, previous - KEMARI_PAGE_BYTES, 0);
    if (p->done < w->n) {
        kemari_dictionary_find_anchors(p->d, w->data, w->n * WORD, anchors);
    }
    for (unsigned i = 0; i < anchors->n; i++) {
        KemariAnchor anchor = anchors->all[i];

        if (anchor.entry->tag == anchor.tag) {
            try_match(p, (int64_t)anchor.entry->offset - place_of(w, anchor),
                      DIV_ROUND_UP(anchor.at, WORD));
        }
    }
    if (p->done < w->n) {
        put_step(p, w->n, w->n, 0);
    }
}

/* Encodes the bytes from @begin on, and the @diff that follows them. */
static void put_item(KemariPacker *p, const uint8_t *begin, uint8_t *diff)
{
    const KemariWords *w = &p->words;
    uint32_t head = KEMARI_ITEM_DIFF | (diff - begin);
    size_t copied_before = p->n_copied;
    uint8_t *item = p->out;
    KemariAnchors anchors;

    list_words(&p->words, diff);
    p->out += sizeof(head);
    put(p, begin, diff - begin);
    if (w->n == KEMARI_PAGE_WORDS) {
        head |= KEMARI_ITEM_WHOLE;
    } else {
        put(p, diff, w->data - diff);
    }
    put_words(p, &anchors);
    if (w->n - (p->n_copied - copied_before) >= MIN_KEPT_WORDS) {
        size_t page = keep_diff(p->d, diff, w);

        head |= KEMARI_ITEM_KEEP;
        for (unsigned i = 0; i < anchors.n; i++) {
            KemariAnchor anchor = anchors.all[i];

            *anchor.entry =
                (KemariIndexEntry) { anchor.tag, page + place_of(w, anchor) };
        }
    }
    stl_be_p(item, head);
}

/* Fills @packed.  Returns the number of copied bytes. */
static size_t pack(KemariDictionary *d, KemariBatch *batch, KemariGapFunc *gap)
{
    uint8_t *at = batch->data, *done = at, *end = at + batch->len;
    KemariPacker p = { d, packed.data + sizeof(p.crc) };

    /* Whatever is not encoded yet must still fit. */
    while (p.out - packed.data + MAX_GROWTH + (end - done) <=
           KEMARI_BATCH_DATA) {
        size_t size;

        at += gap ? gap(at, end - at) : 0;
        size = kemari_diff_size(at, end - at);
        if (!size) {
            break;
        }
        if (size >= KEMARI_LARGE_DIFF) {
            put_item(&p, done, at);
            done = at + size;
        }
        at += size;
    }
    stl_be_p(p.out, end - done);
    p.out += sizeof(uint32_t);
    put(&p, done, end - done);
    stl_be_p(packed.data, p.crc);
    packed.len = p.out - packed.data;
    packed.is_packed = true;
    return p.n_copied * WORD;
}

static void update_probe(size_t bytes, size_t copied)
{
    probe.bytes += bytes;
    probe.copied += copied;
    if (probe.bytes >= PROBE_BYTES) {
        int64_t now_us = g_get_monotonic_time();
        bool futile = probe.copied < PROBE_MIN_COPIED &&
                      now_us < probe.began_us + PROBE_US;

        probe.began_us = now_us + (futile ? PAUSE_US : 0);
        probe.bytes = probe.copied = 0;
    }
}

bool kemari_pack_send(QIOChannel *ioc, KemariBatch *batch, KemariGapFunc *gap,
                      Error **errp)
{
    KemariDictionary *d = kemari_dictionary_of(KEMARI_ROLE_PRIMARY);
    size_t copied;

    if (!d || batch->n_large < MIN_LARGE_DIFFS ||
        sizeof(uint32_t) + MAX_GROWTH + batch->len > KEMARI_BATCH_DATA ||
        g_get_monotonic_time() < probe.began_us) {
        return kemari_batch_send(ioc, batch, errp);
    }
    copied = pack(d, batch, gap);
    update_probe(batch->len, copied);
    kemari_stats_add_count(KEMARI_COUNT_COPIED, copied);
    return kemari_batch_send(ioc, &packed, errp);
}

/* Returns the next @size bytes of the input, or NULL. */
static const void *take(KemariUnpacker *u, size_t size)
{
    if (size > u->end - u->in) {
        return NULL;
    }
    u->in += size;
    return u->in - size;
}

/* Returns the next @size bytes of the output, or NULL. */
static uint8_t *extend(KemariUnpacker *u, size_t size)
{
    KemariBatch *batch = u->batch;

    if (size > KEMARI_BATCH_DATA - batch->len) {
        return NULL;
    }
    batch->len += size;
    return batch->data + batch->len - size;
}

static bool get_bytes(KemariUnpacker *u, size_t size)
{
    const uint8_t *from = take(u, size);
    uint8_t *to = extend(u, size);

    return from && to && memcpy(to, from, size);
}

/* Appends the @n words from @first on, which are at the untrusted @from. */
static bool get_copy(KemariUnpacker *u, unsigned first, unsigned n,
                     uint64_t from)
{
    const uint16_t *at = u->words.at + first;
    uint8_t *to = extend(u, n * WORD);
    const uint8_t *source;

    if (!to || from + at[n - 1] - at[0] + WORD > u->d->size) {
        return false;
    }
    source = u->d->ring + from;
    if (are_adjacent(&u->words, first, n)) {
        memcpy(to, source, n * WORD);
    } else {
        for (unsigned i = 0; i < n; i++) {
            memcpy(to + i * WORD, source + (at[i] - at[0]), WORD);
        }
    }
    u->crc = crc32(u->crc, to, n * WORD);
    u->n_copied += n;
    return true;
}

static bool get_words(KemariUnpacker *u)
{
    for (unsigned done = 0; done < u->words.n;) {
        const KemariWireStep *step = take(u, sizeof(*step));
        unsigned n_literal, n_copied;

        if (!step) {
            return false;
        }
        n_literal = be16_to_cpu(step->n_literal);
        n_copied = be16_to_cpu(step->n_copied);
        if (n_literal + n_copied > u->words.n - done ||
            !get_bytes(u, n_literal * WORD) ||
            (n_copied && !get_copy(u, done + n_literal, n_copied,
                                   be32_to_cpu(step->from)))) {
            return false;
        }
        done += n_literal + n_copied;
    }
    return true;
}

static bool get_masks(KemariUnpacker *u, uint8_t *diff, bool whole)
{
    if (whole) {
        return extend(u, WHOLE_MASKS) && memset(diff, UINT8_MAX, WHOLE_MASKS);
    }
    return get_bytes(u, KEMARI_DIFF_MIN) &&
           get_bytes(u, kemari_diff_masks_size(diff) - KEMARI_DIFF_MIN);
}

static bool get_diff(KemariUnpacker *u, uint32_t head)
{
    uint8_t *diff = u->batch->data + u->batch->len;

    if (!get_masks(u, diff, head & KEMARI_ITEM_WHOLE)) {
        return false;
    }
    list_words(&u->words, diff);
    if (!get_words(u)) {
        return false;
    }
    if (head & KEMARI_ITEM_KEEP) {
        keep_diff(u->d, diff, &u->words);
    }
    return true;
}

static bool get_item(KemariUnpacker *u)
{
    const uint8_t *item = take(u, sizeof(uint32_t));
    uint32_t head;

    if (!item) {
        return false;
    }
    head = ldl_be_p(item);
    if (!(head & KEMARI_ITEM_DIFF)) {
        return get_bytes(u, head); /* Any other flag makes this too large. */
    }
    return get_bytes(u, head & KEMARI_ITEM_COUNT) && get_diff(u, head);
}

static bool unpack(KemariBatch *batch, Error **errp)
{
    KemariUnpacker u = {
        .d = kemari_dictionary_of(KEMARI_ROLE_STANDBY),
        .in = packed.data,
        .end = packed.data + batch->len,
        .batch = batch,
    };
    bool valid = u.d && take(&u, sizeof(u.crc));

    memcpy(packed.data, batch->data, batch->len);
    batch->len = 0;
    batch->is_packed = false;
    while (valid && u.in < u.end) {
        valid = get_item(&u);
    }
    if (!valid || !batch->len) {
        error_setg(errp, "a checkpoint has a malformed packed batch");
        return false;
    }
    if (u.crc != ldl_be_p(packed.data)) {
        error_setg(errp, "a checkpoint is damaged: a reference to the "
                   "dictionary yields the wrong data");
        return false;
    }
    kemari_stats_add_count(KEMARI_COUNT_COPIED, u.n_copied * WORD);
    return true;
}

bool kemari_pack_recv(QIOChannel *ioc, KemariBatch *batch, Error **errp)
{
    return kemari_orders_recv_head(ioc, batch->head, sizeof(batch->head),
                                   errp) &&
           kemari_batch_recv_data(ioc, batch, errp) &&
           (!batch->is_packed || unpack(batch, errp));
}
