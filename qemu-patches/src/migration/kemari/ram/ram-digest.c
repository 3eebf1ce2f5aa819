/*
 * Kemari: digests of guest pages
 *
 * A digest is the AES-128-GMAC of the page, with the page number as its nonce
 * (NIST SP 800-38D).  The key is random and used for one comparison.  So two
 * different pages of 4 KiB have the same digest with a probability of about
 * 2^-120, even if the guest has chosen them.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#ifdef CONFIG_GNUTLS
#include <gnutls/gnutls.h>
#include <gnutls/crypto.h>
#endif
#include "exec/target_page.h"
#include "qemu/bitops.h"
#include "qemu/bswap.h"
#include "qemu/rcu.h"
#include "qemu/thread.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/holes.h"
#include "migration/kemari/base/word-diff.h"
#include "ram-digest.h"

#define NONCE_BYTES 12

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

#ifdef CONFIG_GNUTLS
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
#endif

static void *digest_share(void *opaque)
{
#ifdef CONFIG_GNUTLS
    KemariRAMShare *share = opaque;
    KemariRAMBatch *batch = share->batch;
    size_t page_size = qemu_target_page_size();
    gnutls_datum_t key = { batch->key, sizeof(batch->key) };
    gnutls_aead_cipher_hd_t cipher;
    int ret = gnutls_aead_cipher_init(&cipher, GNUTLS_CIPHER_AES_128_GCM, &key);

    if (ret < 0) {
        return NULL;
    }
    rcu_register_thread();
    for (uint32_t i = share->begin; i < share->end && ret >= 0; i++) {
        uint64_t page = batch->pages[i];
        uint8_t nonce[NONCE_BYTES] = {};
        size_t size = KEMARI_RAM_DIGEST_BYTES;

        /* GMAC is GCM with only associated data. */
        stq_be_p(nonce, page);
        ret = gnutls_aead_cipher_encrypt(cipher, nonce, sizeof(nonce),
                                         content(share, i), page_size,
                                         KEMARI_RAM_DIGEST_BYTES, "", 0,
                                         batch->digests[i], &size);
    }
    rcu_unregister_thread();
    gnutls_aead_cipher_deinit(cipher);
    share->ok = ret >= 0;
#endif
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
