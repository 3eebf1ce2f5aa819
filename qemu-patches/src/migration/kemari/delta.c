/*
 * Kemari: delta encoding of pages
 *
 * A guest changes only a few bytes of most pages that it dirties.  Both sides
 * keep an identical direct-mapped page cache, initially zeroed.  The sender
 * encodes a page against its cache slot with XBZRLE (docs/xbzrle.txt), and
 * both sides then store the page there.  The cache needs no tags: if the slot
 * held another page, the delta is merely larger.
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
#include "channel.h"
#include "checkpoint.h"
#include "delta.h"

/* These two values are part of the stream format. */
#define KEMARI_DELTA_SLOTS 8192
#define KEMARI_DELTA_BATCH_PAGES 32

#define BATCH_HEAD sizeof(uint32_t)
#define RECORD_HEAD sizeof(uint16_t)

struct KemariDelta {
    size_t page_size;
    uint8_t *slots;
    uint8_t *batch;
    size_t batch_max;
    size_t len;                 /* length of the batch, including its header */
    size_t at;                  /* receiver: offset of the next record */
    /*
     * receiver: where to save each slot's page before the slot is overwritten
     */
    uint8_t *evict_to[KEMARI_DELTA_SLOTS];
};

KemariDelta *kemari_delta_new(void)
{
    KemariDelta *d = g_new0(KemariDelta, 1);

    d->page_size = qemu_target_page_size();
    g_assert(d->page_size <= UINT16_MAX);
    d->slots = kemari_alloc_lazy(KEMARI_DELTA_SLOTS * d->page_size);
    d->batch_max = BATCH_HEAD +
                   KEMARI_DELTA_BATCH_PAGES * (RECORD_HEAD + d->page_size);
    d->batch = g_malloc(d->batch_max);
    d->len = d->at = BATCH_HEAD;
    return d;
}

void kemari_delta_free(KemariDelta *d)
{
    munmap(d->slots, KEMARI_DELTA_SLOTS * d->page_size);
    g_free(d->batch);
    g_free(d);
}

/* Adjacent pages get different slots.  A prime staggers the RAM blocks. */
static size_t slot_number(uint64_t page_id)
{
    return (KEMARI_PAGE_NUMBER(page_id) + KEMARI_PAGE_BLOCK(page_id) * 1021) %
           KEMARI_DELTA_SLOTS;
}

static uint8_t *slot_of(KemariDelta *d, uint64_t page_id)
{
    return d->slots + slot_number(page_id) * d->page_size;
}

/* Applies @record to @slot.  Returns false only if the record is malformed. */
static bool update_slot(KemariDelta *d, uint8_t *slot, uint8_t *record, int len)
{
    if (len == d->page_size) {
        memcpy(slot, record, len);
        return true;
    }
    return xbzrle_decode_buffer(record, len, slot, d->page_size) >= 0;
}

bool kemari_delta_add(KemariDelta *d, uint64_t page_id, uint8_t *page)
{
    uint8_t *slot = slot_of(d, page_id);
    uint8_t *record = d->batch + d->len + RECORD_HEAD;
    /* A delta of more than half a page is slow to encode and saves little. */
    int len = xbzrle_encode_buffer(slot, page, d->page_size, record,
                                   d->page_size / 2);
    bool changed;

    if (len < 0) {
        len = d->page_size;
        memcpy(record, page, len);
    }
    changed = update_slot(d, slot, record, len);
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
    uint8_t **evict_to = &d->evict_to[slot_number(page_id)];
    uint8_t *slot = slot_of(d, page_id);
    size_t len;

    /*
     * Rescue an earlier page of this checkpoint that exists only in this slot.
     */
    if (*evict_to) {
        memcpy(*evict_to, slot, d->page_size);
    }
    *evict_to = spare;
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
        !update_slot(d, slot, d->batch + d->at, len)) {
        return malformed(errp);
    }
    d->at += len;
    return true;
}

const uint8_t *kemari_delta_collect(KemariDelta *d, uint64_t page_id,
                                    const uint8_t *spare)
{
    uint8_t **evict_to = &d->evict_to[slot_number(page_id)];

    /* If a later page has taken the slot, this one was moved to @spare. */
    if (*evict_to != spare) {
        return spare;
    }
    *evict_to = NULL;
    return slot_of(d, page_id);
}

bool kemari_delta_recv(QIOChannel *ioc, KemariDelta *d, uint64_t page_id,
                       uint8_t *page, uint64_t *bytes, Error **errp)
{
    if (!kemari_delta_recv_in_place(ioc, d, page_id, NULL, bytes, errp)) {
        return false;
    }
    memcpy(page, slot_of(d, page_id), d->page_size);
    return true;
}

bool kemari_delta_end(KemariDelta *d, Error **errp)
{
    return d->at == d->len || malformed(errp);
}
