/*
 * Kemari: the changes of guest RAM in a checkpoint
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/cutils.h"
#include "migration/kemari/base/holes.h"
#include "changes.h"
#include "pack.h"

#define ID_BYTES sizeof(uint64_t)
#define DISCARD_BYTES (ID_BYTES + sizeof(uint64_t))

/* After a smaller diff, a test for zeroes would save too little. */
#define ZEROED_MIN_DIFF 128

static void append_batch(KemariChanges *changes, KemariBatch *batch)
{
    QSIMPLEQ_INSERT_TAIL(&changes->batches, batch, next);
    changes->n_batches++;
}

/* Returns the last batch, with room for any change, or NULL on failure. */
static KemariBatch *open_batch(KemariChanges *changes)
{
    KemariBatch *batch = QSIMPLEQ_LAST(&changes->batches, KemariBatch, next);

    if (batch && batch->len + KEMARI_CHANGE_MAX <= KEMARI_BATCH_DATA) {
        return batch;
    }
    batch = changes->failed ? NULL : kemari_batch_new(NULL);
    if (!batch) {
        changes->failed = true;
        return NULL;
    }
    append_batch(changes, batch);
    return batch;
}

static void count_change(KemariChanges *changes, KemariBatch *batch,
                         size_t size)
{
    batch->len += size;
    changes->bytes += size;
    changes->n_pages++;
}

size_t kemari_changes_add(KemariChanges *changes, uint64_t id,
                          KemariPagePair pair, KemariPagePair next)
{
    KemariBatch *batch = open_batch(changes);
    uint8_t *change;
    size_t size;

    if (!batch) {
        return 0;
    }
    if (id & KEMARI_PAGE_CLEARED) {
        memset(pair.base, 0, KEMARI_PAGE_BYTES);
    }
    change = batch->data + batch->len;
    size = kemari_diff_encode(pair, next, change + ID_BYTES);
    if (size == KEMARI_DIFF_MIN && !(id & KEMARI_PAGE_CLEARED)) {
        return 0;
    }
    /* The base has what the standby gets; the page may have changed again. */
    if (size >= ZEROED_MIN_DIFF &&
        buffer_is_zero(pair.base, KEMARI_PAGE_BYTES)) {
        id |= KEMARI_PAGE_CLEARED;
        size = KEMARI_DIFF_MIN;
        memset(change + ID_BYTES, 0, size);
    }
    stq_be_p(change, id);
    batch->n_large += size >= KEMARI_LARGE_DIFF;
    count_change(changes, batch, ID_BYTES + size);
    return ID_BYTES + size;
}

static bool is_discard(const uint8_t *change)
{
    return ldq_be_p(change) & KEMARI_PAGE_DISCARDED;
}

static KemariRange discarded_range(const uint8_t *change)
{
    return (KemariRange) {
        ldq_be_p(change) & ~KEMARI_PAGE_DISCARDED, ldq_be_p(change + ID_BYTES)
    };
}

void kemari_changes_discard(KemariChanges *changes, KemariRange range,
                            bool merge)
{
    KemariBatch *batch = QSIMPLEQ_LAST(&changes->batches, KemariBatch, next);
    uint8_t *change = changes->last_discard;

    if (merge && change && change + DISCARD_BYTES == batch->data + batch->len) {
        KemariRange last = discarded_range(change);

        if (last.id + last.n_pages == range.id) {
            stq_be_p(change + ID_BYTES, last.n_pages + range.n_pages);
            return;
        }
    }
    batch = open_batch(changes);
    if (!batch) {
        return;
    }
    change = changes->last_discard = batch->data + batch->len;
    stq_be_p(change, range.id | KEMARI_PAGE_DISCARDED);
    stq_be_p(change + ID_BYTES, range.n_pages);
    count_change(changes, batch, DISCARD_BYTES);
}

static size_t gap_before_diff(const uint8_t *data, size_t room)
{
    size_t at = 0;

    while (at < room && is_discard(data + at)) {
        at += DISCARD_BYTES;
    }
    return MIN(at + ID_BYTES, room);
}

bool kemari_changes_send(QIOChannel *ioc, KemariBatch *batch, Error **errp)
{
    return kemari_pack_send(ioc, batch, gap_before_diff, errp);
}

bool kemari_changes_check_page(const GArray *ram, uint64_t id, Error **errp)
{
    if (KEMARI_PAGE_BLOCK(id) >= ram->len ||
        KEMARI_PAGE_NUMBER(id) >=
            g_array_index(ram, struct iovec, KEMARI_PAGE_BLOCK(id)).iov_len /
                KEMARI_PAGE_BYTES) {
        error_setg(errp, "a checkpoint has a page that is not in the VM: block "
                   "%" PRIu64 " page %" PRIu64, KEMARI_PAGE_BLOCK(id),
                   KEMARI_PAGE_NUMBER(id));
        return false;
    }
    return true;
}

uint8_t *kemari_changes_find_page(const GArray *ram, uint64_t id)
{
    return g_array_index(ram, struct iovec, KEMARI_PAGE_BLOCK(id)).iov_base +
           KEMARI_PAGE_NUMBER(id) * KEMARI_PAGE_BYTES;
}

/* Returns the size of the untrusted @change, or 0 if that exceeds @room. */
static size_t change_size(const uint8_t *change, size_t room)
{
    size_t size;

    if (room < ID_BYTES) {
        return 0;
    }
    if (is_discard(change)) {
        return room < DISCARD_BYTES ? 0 : DISCARD_BYTES;
    }
    size = kemari_diff_size(change + ID_BYTES, room - ID_BYTES);
    return size ? ID_BYTES + size : 0;
}

static bool list_discard(KemariCheckpoint *c, KemariRange range,
                         const GArray *ram, Error **errp)
{
    /* The last page must not wrap into another RAM block. */
    if (!range.n_pages || range.n_pages > UINT32_MAX) {
        error_setg(errp, "a checkpoint discards a range of invalid length");
        return false;
    }
    if (!kemari_changes_check_page(ram, range.id, errp) ||
        !kemari_changes_check_page(ram, range.id + range.n_pages - 1, errp)) {
        return false;
    }
    g_array_append_val(c->discards, range);
    c->n_discarded += range.n_pages;
    return true;
}

bool kemari_changes_recv(QIOChannel *ioc, KemariCheckpoint *c,
                         const GArray *ram, Error **errp)
{
    KemariBatch *batch = kemari_batch_new(errp);
    uint64_t ids[KEMARI_BATCH_DATA / (ID_BYTES + KEMARI_DIFF_MIN)];
    unsigned n = 0;

    if (!batch) {
        return false;
    }
    append_batch(&c->changes, batch);
    if (!kemari_pack_recv(ioc, batch, errp)) {
        return false;
    }
    for (size_t at = 0, size; at < batch->len; at += size) {
        const uint8_t *change = batch->data + at;
        bool valid;

        size = change_size(change, batch->len - at);
        if (!size) {
            error_setg(errp, "a checkpoint has a truncated change of a page");
            return false;
        }
        if (is_discard(change)) {
            valid = list_discard(c, discarded_range(change), ram, errp);
        } else {
            ids[n] = ldq_be_p(change) & ~KEMARI_PAGE_CLEARED;
            valid = kemari_changes_check_page(ram, ids[n++], errp);
        }
        if (!valid) {
            return false;
        }
        c->changes.n_pages++;
    }
    g_array_append_vals(c->table, ids, n);
    c->changes.bytes += batch->len;
    return true;
}

uint64_t kemari_changes_apply(const KemariBatch *batch, size_t *at,
                              const GArray *ram)
{
    const uint8_t *change = batch->data + *at, *diff = change + ID_BYTES;
    uint64_t id = ldq_be_p(change);
    uint8_t *page;

    if (is_discard(change)) {
        KemariRange range = discarded_range(change);

        kemari_holes_punch(kemari_changes_find_page(ram, range.id),
                           range.n_pages * KEMARI_PAGE_BYTES);
        *at += DISCARD_BYTES;
        return range.n_pages;
    }
    page = kemari_changes_find_page(ram, id & ~KEMARI_PAGE_CLEARED);
    if (id & KEMARI_PAGE_CLEARED && kemari_diff_size(diff, KEMARI_DIFF_MIN)) {
        ram_handle_zero(page, KEMARI_PAGE_BYTES); /* A hole stays one. */
    } else if (id & KEMARI_PAGE_CLEARED) {
        memset(page, 0, KEMARI_PAGE_BYTES);
    }
    *at += ID_BYTES + kemari_diff_apply(diff, page);
    return 1;
}
