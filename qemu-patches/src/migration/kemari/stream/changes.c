/*
 * Kemari: the changes of guest RAM in a checkpoint
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "changes.h"

#define ID_BYTES sizeof(uint64_t)

static void append_batch(KemariChanges *changes, KemariBatch *batch)
{
    QSIMPLEQ_INSERT_TAIL(&changes->batches, batch, next);
    changes->n_batches++;
}

size_t kemari_changes_add(KemariChanges *changes, uint64_t id,
                          KemariPagePair pair, KemariPagePair next)
{
    KemariBatch *batch = QSIMPLEQ_LAST(&changes->batches, KemariBatch, next);
    uint8_t *change;
    size_t size;

    if (!batch || batch->len + KEMARI_CHANGE_MAX > KEMARI_BATCH_DATA) {
        batch = kemari_batch_new();
        append_batch(changes, batch);
    }
    if (id & KEMARI_PAGE_CLEARED) {
        memset(pair.base, 0, KEMARI_PAGE_BYTES);
    }
    change = batch->data + batch->len;
    size = kemari_diff_encode(pair, next, change + ID_BYTES);
    if (size == KEMARI_DIFF_MIN && !(id & KEMARI_PAGE_CLEARED)) {
        return 0;
    }
    stq_be_p(change, id);
    size += ID_BYTES;
    batch->len += size;
    changes->bytes += size;
    changes->n_pages++;
    return size;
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

bool kemari_changes_recv(QIOChannel *ioc, KemariCheckpoint *c,
                         const GArray *ram, Error **errp)
{
    KemariBatch *batch = kemari_batch_new();
    uint64_t ids[KEMARI_BATCH_DATA / (ID_BYTES + KEMARI_DIFF_MIN)];
    unsigned n = 0;

    append_batch(&c->changes, batch);
    if (!kemari_batch_recv(ioc, batch, errp)) {
        return false;
    }
    for (size_t at = 0, size; at < batch->len; at += ID_BYTES + size) {
        size_t room = batch->len - at;

        size = room < ID_BYTES ? 0 :
               kemari_diff_size(batch->data + at + ID_BYTES, room - ID_BYTES);
        if (!size) {
            error_setg(errp, "a checkpoint has a truncated change of a page");
            return false;
        }
        ids[n] = ldq_be_p(batch->data + at) & ~KEMARI_PAGE_CLEARED;
        if (!kemari_changes_check_page(ram, ids[n++], errp)) {
            return false;
        }
    }
    g_array_append_vals(c->table, ids, n);
    c->changes.n_pages += n;
    c->changes.bytes += batch->len;
    return true;
}

unsigned kemari_changes_apply(const KemariBatch *batch, const GArray *ram)
{
    unsigned n = 0;

    for (size_t at = 0; at < batch->len; n++) {
        uint64_t id = ldq_be_p(batch->data + at);
        uint8_t *page = kemari_changes_find_page(ram,
                                                 id & ~KEMARI_PAGE_CLEARED);

        if (id & KEMARI_PAGE_CLEARED) {
            memset(page, 0, KEMARI_PAGE_BYTES);
        }
        at += ID_BYTES + kemari_diff_apply(batch->data + at + ID_BYTES, page);
    }
    return n;
}
