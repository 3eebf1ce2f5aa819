/*
 * Kemari: pages travel as differences
 *
 * A guest changes a few bytes of most pages that it dirties.  Both sides have
 * the same slots, all zeroes at first.  The name of a page chooses its slot.
 * The sender says how the page differs from that slot; then both sides have the
 * page in it.  If another page was there, the difference is just larger.  So
 * nobody has to know what a slot holds.
 *
 * The standby's own copy of the page would not do as the base: a trial load
 * may write to the memory of the VM.
 *
 * On the wire are batches: 32 bits of length, then whole records.  A record is
 * 16 bits of length, and that many bytes of XBZRLE.  A record of the size of a
 * page is the page itself.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "exec/target_page.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "xbzrle.h"

/* These two are a part of the protocol. */
#define KEMARI_DIFF_SLOTS 8192
#define KEMARI_DIFF_BATCH_PAGES 32

#define BATCH_HEAD sizeof(uint32_t)
#define RECORD_HEAD sizeof(uint16_t)

struct KemariDiff {
    size_t page_size;
    uint8_t *slots;
    uint8_t *batch;
    size_t batch_max;
    size_t len;                 /* of the batch, with its head */
    size_t at;                  /* receiver: the next record */
    /* receiver: where a slot's page has to go before the slot changes */
    uint8_t *owed[KEMARI_DIFF_SLOTS];
};

KemariDiff *kemari_diff_new(void)
{
    KemariDiff *d = g_new0(KemariDiff, 1);

    d->page_size = qemu_target_page_size();
    g_assert(d->page_size <= UINT16_MAX);
    d->slots = kemari_reserve(KEMARI_DIFF_SLOTS * d->page_size);
    d->batch_max = BATCH_HEAD +
                   KEMARI_DIFF_BATCH_PAGES * (RECORD_HEAD + d->page_size);
    d->batch = g_malloc(d->batch_max);
    d->len = d->at = BATCH_HEAD;
    return d;
}

void kemari_diff_free(KemariDiff *d)
{
    munmap(d->slots, KEMARI_DIFF_SLOTS * d->page_size);
    g_free(d->batch);
    g_free(d);
}

/* Neighbours have different slots.  Each RAM block begins somewhere else. */
static size_t slot_number(uint64_t name)
{
    return (KEMARI_PAGE_NUMBER(name) + KEMARI_PAGE_BLOCK(name) * 1021) %
           KEMARI_DIFF_SLOTS;
}

static uint8_t *slot_of(KemariDiff *d, uint64_t name)
{
    return d->slots + slot_number(name) * d->page_size;
}

static bool change_slot(KemariDiff *d, uint8_t *slot, uint8_t *record, int len)
{
    if (len == d->page_size) {
        memcpy(slot, record, len);
        return true;
    }
    return xbzrle_decode_buffer(record, len, slot, d->page_size) >= 0;
}

/* @page is aligned like a long.  False if the batch has to be taken now. */
bool kemari_diff_add(KemariDiff *d, uint64_t name, uint8_t *page)
{
    uint8_t *slot = slot_of(d, name);
    uint8_t *record = d->batch + d->len + RECORD_HEAD;
    /* a longer one is slow to make, and saves little */
    int len = xbzrle_encode_buffer(slot, page, d->page_size, record,
                                   d->page_size / 2);
    bool changed;

    if (len < 0) {
        len = d->page_size;
        memcpy(record, page, len);
    }
    changed = change_slot(d, slot, record, len);
    g_assert(changed);
    stw_be_p(record - RECORD_HEAD, len);
    d->len += RECORD_HEAD + len;
    return d->len + RECORD_HEAD + d->page_size <= d->batch_max;
}

/* What is to be sent, before anything more is added.  It may be empty. */
struct iovec kemari_diff_take(KemariDiff *d)
{
    struct iovec iov = { d->batch, d->len > BATCH_HEAD ? d->len : 0 };

    stl_be_p(d->batch, d->len - BATCH_HEAD);
    d->len = BATCH_HEAD;
    return iov;
}

static bool malformed(Error **errp)
{
    error_setg(errp, "the differences of a checkpoint are malformed");
    return false;
}

static bool recv_batch(QIOChannel *ioc, KemariDiff *d, Error **errp)
{
    uint32_t len;

    if (!kemari_recv(ioc, d->batch, BATCH_HEAD, errp)) {
        return false;
    }
    len = ldl_be_p(d->batch);
    if (len > d->batch_max - BATCH_HEAD) {
        return malformed(errp);
    }
    d->at = BATCH_HEAD;
    d->len = BATCH_HEAD + len;
    return kemari_recv(ioc, d->batch + BATCH_HEAD, len, errp);
}

/*
 * The page stays in its slot.  It is copied to @spare only if another page
 * needs that slot.  kemari_diff_collect() must follow.
 *
 * Adds the bytes that came to *@bytes.  After a failure @d is useless.
 */
bool kemari_diff_recv_in_place(QIOChannel *ioc, KemariDiff *d, uint64_t name,
                               uint8_t *spare, uint64_t *bytes, Error **errp)
{
    uint8_t **owed = &d->owed[slot_number(name)];
    uint8_t *slot = slot_of(d, name);
    size_t len;

    if (*owed) {
        memcpy(*owed, slot, d->page_size);
    }
    *owed = spare;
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
        !change_slot(d, slot, d->batch + d->at, len)) {
        return malformed(errp);
    }
    d->at += len;
    return true;
}

/* Where that page is now.  It stays there until more is received. */
const uint8_t *kemari_diff_collect(KemariDiff *d, uint64_t name,
                                   const uint8_t *spare)
{
    uint8_t **owed = &d->owed[slot_number(name)];

    if (*owed != spare) {
        return spare;
    }
    *owed = NULL;
    return slot_of(d, name);
}

/* The same, but @page has it at once. */
bool kemari_diff_recv(QIOChannel *ioc, KemariDiff *d, uint64_t name,
                      uint8_t *page, uint64_t *bytes, Error **errp)
{
    if (!kemari_diff_recv_in_place(ioc, d, name, NULL, bytes, errp)) {
        return false;
    }
    memcpy(page, slot_of(d, name), d->page_size);
    return true;
}

/* A batch does not reach into the next checkpoint. */
bool kemari_diff_end(KemariDiff *d, Error **errp)
{
    return d->at == d->len || malformed(errp);
}
