/*
 * Kemari: delta encoding of pages
 *
 * A guest changes only a few bytes of most pages that it dirties.  Both sides
 * keep an identical set-associative page cache.  The sender encodes a page
 * against its cache slot with XBZRLE (docs/xbzrle.txt), and both sides then
 * store the page there.  A page without a slot takes the least recently used
 * one of its set, and is encoded against zeroes.
 *
 * The standby's guest RAM cannot serve as the base, because a trial load may
 * write to it.
 *
 * A batch on the wire is a 32-bit length followed by whole records.  A record
 * is a 16-bit length followed by XBZRLE data, or by the raw page if the length
 * is the page size.
 *
 * A trial load is the standby's periodic test that the received device state
 * can be loaded; see standby.c.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/xbzrle.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "migration/kemari/base/lazy-alloc.h"
#include "migration/kemari/base/settings.h"
#include "channel.h"
#include "delta.h"
#include "wire.h"

/* These values are part of the stream format. */
#define KEMARI_DELTA_MIN_SLOTS 8192
#define WAYS 16
#define KEMARI_DELTA_RAM_SHARE 8        /* The cache has 1/8 of the RAM, */
#define KEMARI_DELTA_MAX_STAGINGS 4     /* up to four staging buffers. */
#define KEMARI_DELTA_BATCH_PAGES 32

#define BATCH_HEAD sizeof(uint32_t)
#define RECORD_HEAD sizeof(uint16_t)

typedef struct KemariTag {
    uint64_t page_id;
    uint64_t used;              /* the clock at its last use; 0 if it is free */
    /* receiver: where to save the page before the slot is overwritten */
    uint8_t *evict_to;
} KemariTag;

struct KemariDelta {
    size_t page_size;
    size_t n_sets;
    KemariTag *tags;            /* set by set */
    uint8_t *slots;             /* way by way, so adjacent pages stay so */
    uint64_t clock;
    uint8_t *zeroes;
    uint8_t *batch;
    size_t batch_max;
    size_t len;                 /* length of the batch, including its header */
    size_t at;                  /* receiver: offset of the next record */
};

KemariDelta *kemari_delta_new(uint64_t ram_pages)
{
    KemariDelta *d = g_new0(KemariDelta, 1);
    uint64_t n_slots;

    d->page_size = qemu_target_page_size();
    g_assert(d->page_size <= UINT16_MAX);
    n_slots = MIN(ram_pages / KEMARI_DELTA_RAM_SHARE,
                  kemari_settings->staging / d->page_size *
                      KEMARI_DELTA_MAX_STAGINGS);
    d->n_sets = MAX(n_slots, KEMARI_DELTA_MIN_SLOTS) / WAYS;
    d->tags = kemari_alloc_lazy(d->n_sets * WAYS * sizeof(*d->tags));
    d->slots = kemari_alloc_lazy(d->n_sets * WAYS * d->page_size);
    d->zeroes = g_malloc0(d->page_size);
    d->batch_max = BATCH_HEAD +
                   KEMARI_DELTA_BATCH_PAGES * (RECORD_HEAD + d->page_size);
    d->batch = g_malloc(d->batch_max);
    d->len = d->at = BATCH_HEAD;
    return d;
}

void kemari_delta_free(KemariDelta *d)
{
    munmap(d->tags, d->n_sets * WAYS * sizeof(*d->tags));
    munmap(d->slots, d->n_sets * WAYS * d->page_size);
    g_free(d->zeroes);
    g_free(d->batch);
    g_free(d);
}

/* Adjacent pages get different sets.  A prime staggers the RAM blocks. */
static KemariTag *set_of(KemariDelta *d, uint64_t page_id)
{
    size_t n = KEMARI_PAGE_NUMBER(page_id) + KEMARI_PAGE_BLOCK(page_id) * 1021;

    return d->tags + n % d->n_sets * WAYS;
}

static uint8_t *slot_of(KemariDelta *d, const KemariTag *tag)
{
    size_t n = tag - d->tags;

    return d->slots + (n % WAYS * d->n_sets + n / WAYS) * d->page_size;
}

/* Gives the page a slot.  *@hit tells whether that has the delta's base. */
static KemariTag *use_slot(KemariDelta *d, uint64_t page_id, bool *hit)
{
    KemariTag *set = set_of(d, page_id), *tag = set;

    *hit = false;
    for (KemariTag *way = set; way < set + WAYS && !*hit; way++) {
        *hit = way->used && way->page_id == page_id;
        if (*hit || way->used < tag->used) {
            tag = way;
        }
    }
    tag->page_id = page_id;
    tag->used = ++d->clock;
    return tag;
}

/* Applies @record to @slot.  Returns false only if the record is malformed. */
static bool update_slot(KemariDelta *d, uint8_t *slot, bool hit,
                        uint8_t *record, int len)
{
    if (len == d->page_size) {
        memcpy(slot, record, len);
        return true;
    }
    if (!hit) {
        memset(slot, 0, d->page_size);
    }
    return xbzrle_decode_buffer(record, len, slot, d->page_size) >= 0;
}

bool kemari_delta_add(KemariDelta *d, uint64_t page_id, uint8_t *page)
{
    bool hit;
    uint8_t *slot = slot_of(d, use_slot(d, page_id, &hit));
    uint8_t *base = hit ? slot : d->zeroes;
    uint8_t *record = d->batch + d->len + RECORD_HEAD;
    /* A delta of more than half a page is slow to encode and saves little. */
    int len = xbzrle_encode_buffer(base, page, d->page_size, record,
                                   d->page_size / 2);
    bool changed;

    if (len < 0) {
        len = d->page_size;
        memcpy(record, page, len);
    }
    changed = update_slot(d, slot, hit, record, len);
    g_assert(changed);
    stw_be_p(record - RECORD_HEAD, len);
    d->len += RECORD_HEAD + len;
    return d->len + RECORD_HEAD + d->page_size <= d->batch_max;
}

struct iovec kemari_delta_take(KemariDelta *d)
{
    struct iovec iov = { d->batch, d->len > BATCH_HEAD ? d->len : 0 };

    stl_be_p(d->batch, d->len - BATCH_HEAD);
    d->len = BATCH_HEAD;
    return iov;
}

static bool malformed(Error **errp)
{
    error_setg(errp, "a checkpoint has malformed page deltas");
    return false;
}

static bool recv_batch(QIOChannel *ioc, KemariDelta *d, Error **errp)
{
    uint32_t len;

    if (!kemari_channel_recv(ioc, d->batch, BATCH_HEAD, errp)) {
        return false;
    }
    len = ldl_be_p(d->batch);
    if (len > d->batch_max - BATCH_HEAD) {
        return malformed(errp);
    }
    d->at = BATCH_HEAD;
    d->len = BATCH_HEAD + len;
    return kemari_channel_recv(ioc, d->batch + BATCH_HEAD, len, errp);
}

bool kemari_delta_recv_in_place(QIOChannel *ioc, KemariDelta *d,
                                uint64_t page_id, uint8_t *spare,
                                uint64_t *bytes, Error **errp)
{
    bool hit;
    KemariTag *tag = use_slot(d, page_id, &hit);
    uint8_t *slot = slot_of(d, tag);
    size_t len;

    /*
     * Rescue an earlier page of this checkpoint that exists only in this slot.
     */
    if (tag->evict_to) {
        memcpy(tag->evict_to, slot, d->page_size);
    }
    tag->evict_to = spare;
    /* Receive the next batch if this one is used up, then decode one record. */
    if (d->at == d->len) {
        if (!recv_batch(ioc, d, errp)) {
            return false;
        }
        *bytes += d->len;
    }
    if (d->len - d->at < RECORD_HEAD) {
        return malformed(errp);
    }
    len = lduw_be_p(d->batch + d->at);
    d->at += RECORD_HEAD;
    if (len > d->page_size || len > d->len - d->at ||
        !update_slot(d, slot, hit, d->batch + d->at, len)) {
        return malformed(errp);
    }
    d->at += len;
    return true;
}

const uint8_t *kemari_delta_collect(KemariDelta *d, uint64_t page_id,
                                    const uint8_t *spare)
{
    KemariTag *set = set_of(d, page_id);

    for (KemariTag *tag = set; tag < set + WAYS; tag++) {
        if (tag->evict_to == spare) {
            tag->evict_to = NULL;
            return slot_of(d, tag);
        }
    }
    return spare; /* A later page has taken the slot. */
}

bool kemari_delta_recv(QIOChannel *ioc, KemariDelta *d, uint64_t page_id,
                       uint8_t *page, uint64_t *bytes, Error **errp)
{
    if (!kemari_delta_recv_in_place(ioc, d, page_id, page, bytes, errp)) {
        return false;
    }
    memcpy(page, kemari_delta_collect(d, page_id, page), d->page_size);
    return true;
}

bool kemari_delta_end(KemariDelta *d, Error **errp)
{
    return d->at == d->len || malformed(errp);
}
