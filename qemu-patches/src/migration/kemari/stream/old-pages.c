/*
 * Kemari: receiving pages from a primary of Kemari 0.2
 *
 * The cache is set-associative.  A page without a slot takes the least recently
 * used one of its set, and its base is zeroes.
 *
 * A run is a 32-bit length followed by whole deltas.  A delta is a 16-bit
 * length followed by XBZRLE data, or by the raw page if the length is the page
 * size.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/xbzrle.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "migration/kemari/base/lazy-alloc.h"
#include "migration/kemari/base/settings.h"
#include "changes.h"
#include "channel.h"
#include "old-pages.h"

/* These values are part of the format. */
#define MIN_SLOTS 8192
#define WAYS 16
#define RAM_SHARE 8
#define MAX_STAGINGS 4
#define BLOCK_STAGGER 1021
#define RUN_MAX (32 * (sizeof(uint16_t) + KEMARI_PAGE_BYTES))
#define DEVICE_PAGE(n) KEMARI_PAGE(UINT16_MAX, n)
#define DATA_PAGE KEMARI_PAGE(UINT16_MAX - 1, 0)

typedef struct KemariSlot {
    uint64_t page_id;
    uint64_t used;              /* the clock at its last use; 0 if it is free */
} KemariSlot;

static struct {
    size_t n_slots;
    KemariSlot *slots;          /* set by set */
    uint8_t *pages;
    uint64_t clock;
    uint8_t *run;
    size_t at, len;             /* of the next delta, and of @run */
} cache;

bool kemari_old_pages_begin(const GArray *ram, Error **errp)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; i < ram->len; i++) {
        bytes += g_array_index(ram, struct iovec, i).iov_len;
    }
    cache.n_slots = MIN(bytes / KEMARI_PAGE_BYTES / RAM_SHARE,
                        kemari_settings->staging / KEMARI_PAGE_BYTES *
                            MAX_STAGINGS);
    cache.n_slots = ROUND_DOWN(MAX(cache.n_slots, MIN_SLOTS), WAYS);
    cache.slots = g_new0(KemariSlot, cache.n_slots);
    cache.pages = kemari_alloc_lazy(cache.n_slots * KEMARI_PAGE_BYTES, errp);
    cache.run = g_malloc(RUN_MAX);
    return cache.pages;
}

void kemari_old_pages_end(void)
{
    if (kemari_old_pages_are_used()) {
        kemari_free_lazy(cache.pages, cache.n_slots * KEMARI_PAGE_BYTES);
        g_free(cache.slots);
        g_free(cache.run);
        memset(&cache, 0, sizeof(cache));
    }
}

bool kemari_old_pages_are_used(void)
{
    return cache.n_slots;
}

/* Gives the page a slot, and returns the base of its delta. */
static uint8_t *use_slot(uint64_t id)
{
    size_t n = KEMARI_PAGE_NUMBER(id) + KEMARI_PAGE_BLOCK(id) * BLOCK_STAGGER;
    KemariSlot *set = cache.slots + n % (cache.n_slots / WAYS) * WAYS;
    KemariSlot *slot = set;
    bool hit = false;
    uint8_t *page;

    for (KemariSlot *way = set; way < set + WAYS && !hit; way++) {
        hit = way->used && way->page_id == id;
        if (hit || way->used < slot->used) {
            slot = way;
        }
    }
    *slot = (KemariSlot) { id, ++cache.clock };
    page = cache.pages + (slot - cache.slots) * KEMARI_PAGE_BYTES;
    return hit ? page : memset(page, 0, KEMARI_PAGE_BYTES);
}

static bool malformed(Error **errp)
{
    error_setg(errp, "a checkpoint has malformed page deltas");
    return false;
}

static bool recv_run(QIOChannel *ioc, Error **errp)
{
    uint32_t len;

    if (!kemari_channel_recv(ioc, &len, sizeof(len), errp)) {
        return false;
    }
    cache.at = 0;
    cache.len = be32_to_cpu(len);
    return cache.len > RUN_MAX ?
               malformed(errp) :
               kemari_channel_recv(ioc, cache.run, cache.len, errp);
}

/* Returns the page in its slot, or NULL. */
static const uint8_t *recv_page(QIOChannel *ioc, uint64_t id, Error **errp)
{
    uint8_t *page = use_slot(id), *delta;
    size_t len = SIZE_MAX;

    if (cache.at == cache.len && !recv_run(ioc, errp)) {
        return NULL;
    }
    if (cache.len - cache.at >= sizeof(uint16_t)) {
        len = lduw_be_p(cache.run + cache.at);
        cache.at += sizeof(uint16_t);
    }
    delta = cache.run + cache.at;
    if (len > MIN(KEMARI_PAGE_BYTES, cache.len - cache.at) ||
        (len < KEMARI_PAGE_BYTES &&
         xbzrle_decode_buffer(delta, len, page, KEMARI_PAGE_BYTES) < 0)) {
        malformed(errp);
        return NULL;
    }
    cache.at += len;
    return len == KEMARI_PAGE_BYTES ? memcpy(page, delta, len) : page;
}

bool kemari_old_pages_recv(QIOChannel *ioc, KemariCheckpoint *c, uint32_t n,
                           const GArray *ram, KemariProgressFunc *progress,
                           Error **errp)
{
    uint64_t scratch[KEMARI_PAGE_BYTES / sizeof(uint64_t)], *ids;
    size_t first = c->table->len;

    g_array_set_size(c->table, first + n);
    ids = n ? &g_array_index(c->table, uint64_t, first) : NULL;
    if (!kemari_channel_recv(ioc, ids, n * sizeof(*ids), errp)) {
        return false;
    }
    for (uint32_t i = 0; i < n; i++) {
        KemariPagePair pair = { .base = scratch };

        be64_to_cpus(&ids[i]);
        if (kemari_changes_check_page(ram, ids[i], errp)) {
            pair.page = recv_page(ioc, ids[i], errp);
        }
        if (!pair.page) {
            return false;
        }
        kemari_changes_add(&c->changes, ids[i] | KEMARI_PAGE_CLEARED, pair,
                           pair);
        if (!progress(ioc, i, i + 1, errp)) {
            return false;
        }
    }
    return kemari_changes_check(&c->changes, errp);
}

bool kemari_old_pages_recv_data(QIOChannel *ioc, bool devices, uint8_t *data,
                                size_t len, Error **errp)
{
    for (size_t at = 0; at < len; at += KEMARI_PAGE_BYTES) {
        uint64_t id = devices ? DEVICE_PAGE(at / KEMARI_PAGE_BYTES) : DATA_PAGE;
        const uint8_t *page = recv_page(ioc, id, errp);

        if (!page) {
            return false;
        }
        memcpy(data + at, page, MIN(KEMARI_PAGE_BYTES, len - at));
    }
    /* A run never spans two messages. */
    return cache.at == cache.len || malformed(errp);
}
