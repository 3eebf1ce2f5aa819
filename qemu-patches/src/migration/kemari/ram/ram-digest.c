/*
 * Kemari: digests of guest pages
 *
 * A digest is the GMAC of the page (gmac.h), with the page number as its nonce.
 * The key is random and used for one comparison.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/bitops.h"
#include "qemu/rcu.h"
#include "qemu/thread.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/holes.h"
#include "migration/kemari/base/word-diff.h"
#include "ram-digest.h"

/* A few threads fill the memory bus, which the host's guests need too. */
#define MAX_THREADS 4

/* One thread's share of a batch */
typedef struct KemariRAMShare {
    KemariRAMBatch *batch;
    uint32_t begin, end;
    QemuThread thread;
    bool ok;
    unsigned long holes;        /* in the word of the current page */
} KemariRAMShare;

/* Returns the content of the batch's page @i, without reading a hole. */
static const uint8_t *content(KemariRAMShare *share, uint32_t i)
{
    static const uint8_t zeroes[KEMARI_PAGE_BYTES];
    const uint32_t *pages = share->batch->pages;
    uint64_t page = pages[i], word = BIT_WORD(page);
    uint8_t *host = share->batch->rb->host;

    if (i == share->begin || BIT_WORD(pages[i - 1]) != word) {
        unsigned long due = 0;

        for (; i < share->end && BIT_WORD(pages[i]) == word; i++) {
            due |= BIT_MASK(pages[i]);
        }
        share->holes = kemari_holes_find(
            host + word * BITS_PER_LONG * KEMARI_PAGE_BYTES, due);
    }
    return share->holes & BIT_MASK(page) ? zeroes :
                                           host + page * KEMARI_PAGE_BYTES;
}

static void *digest_share(void *opaque)
{
    KemariRAMShare *share = opaque;
    KemariRAMBatch *batch = share->batch;
    g_autoptr(KemariGmac) gmac = kemari_gmac_new(batch->key);

    share->ok = gmac;
    rcu_register_thread();
    for (uint32_t i = share->begin; i < share->end && share->ok; i++) {
        share->ok = kemari_gmac_compute(gmac, batch->pages[i],
                                        content(share, i), KEMARI_PAGE_BYTES,
                                        batch->digests[i]);
    }
    rcu_unregister_thread();
    return NULL;
}

int kemari_ram_digest(void *opaque)
{
    KemariRAMBatch *batch = opaque;
    unsigned n = MIN(g_get_num_processors(), MAX_THREADS);
    KemariRAMShare shares[MAX_THREADS];
    bool ok = true;

    for (unsigned i = 0; i < n; i++) {
        shares[i] = (KemariRAMShare) {
            .batch = batch,
            .begin = batch->n * i / n,
            .end = batch->n * (i + 1) / n,
        };
        qemu_thread_create(&shares[i].thread, "kemari/digest", digest_share,
                           &shares[i], QEMU_THREAD_JOINABLE);
    }
    for (unsigned i = 0; i < n; i++) {
        qemu_thread_join(&shares[i].thread);
        ok &= shares[i].ok;
    }
    return ok ? 0 : -EIO;
}
