/*
 * Kemari: delta encoding of data that is not in guest RAM
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "migration/kemari/base/lazy-alloc.h"
#include "migration/kemari/base/word-diff.h"
#include "delta.h"
#include "pack.h"

/* The base of the device state, followed by that of the writes */
#define BASES_BYTES (KEMARI_DELTA_DEVICES_MAX + KEMARI_PAGE_BYTES)
static uint8_t *bases;

void kemari_delta_reset(void)
{
    kemari_free_lazy(g_steal_pointer(&bases), BASES_BYTES);
}

/* Maps the bases at their first use.  Returns a new batch, or NULL. */
static KemariBatch *prepare(Error **errp)
{
    bases = bases ?: kemari_alloc_lazy(BASES_BYTES, errp);
    return bases ? kemari_batch_new(errp) : NULL;
}

static uint8_t *base_at(KemariDeltaKind kind, size_t offset)
{
    if (kind == KEMARI_DELTA_WRITES) {
        return bases + KEMARI_DELTA_DEVICES_MAX;
    }
    g_assert(offset < KEMARI_DELTA_DEVICES_MAX);
    return bases + offset;
}

bool kemari_delta_send(QIOChannel *ioc, KemariDeltaKind kind,
                       const uint8_t *data, size_t len, Error **errp)
{
    g_autoptr(KemariBatch) batch = prepare(errp);
    uint64_t padded[KEMARI_PAGE_BYTES / sizeof(uint64_t)];

    if (!batch) {
        return false;
    }
    for (size_t at = 0; at < len; at += KEMARI_PAGE_BYTES) {
        KemariPagePair pair = { data + at, base_at(kind, at) };
        bool last = len - at <= KEMARI_PAGE_BYTES;
        size_t size;

        if (last) {
            memset(padded, 0, sizeof(padded));
            pair.page = memcpy(padded, data + at, len - at);
        }
        size = kemari_diff_encode(pair, pair, batch->data + batch->len);
        batch->len += size;
        /* The data of a write may be in the dictionary, but no device state. */
        batch->n_large += kind == KEMARI_DELTA_WRITES &&
                          size >= KEMARI_LARGE_DIFF;
        if (last || batch->len + KEMARI_DIFF_MAX > KEMARI_BATCH_DATA) {
            if (!kemari_pack_send(ioc, batch, NULL, errp)) {
                return false;
            }
            batch->len = 0;
            batch->n_large = 0;
        }
    }
    return true;
}

static bool malformed(Error **errp)
{
    error_setg(errp, "a checkpoint has malformed deltas");
    return false;
}

bool kemari_delta_recv(QIOChannel *ioc, KemariDeltaKind kind, uint8_t *data,
                       size_t len, Error **errp)
{
    g_autoptr(KemariBatch) batch = prepare(errp);
    size_t done = 0;

    if (!batch) {
        return false;
    }
    for (size_t at = 0; at < len; at += KEMARI_PAGE_BYTES) {
        if (done == batch->len) {
            done = 0;
            if (!kemari_pack_recv(ioc, batch, errp)) {
                return false;
            }
        }
        if (!kemari_diff_size(batch->data + done, batch->len - done)) {
            return malformed(errp);
        }
        done += kemari_diff_apply(batch->data + done, base_at(kind, at));
        memcpy(data + at, base_at(kind, at), MIN(KEMARI_PAGE_BYTES, len - at));
    }
    return done == batch->len || malformed(errp);
}
