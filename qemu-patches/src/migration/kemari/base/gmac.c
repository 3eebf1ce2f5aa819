/*
 * Kemari: fast digests of data that the guest has chosen
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/bswap.h"
#include "gmac.h"

#ifdef CONFIG_GNUTLS
#include <gnutls/gnutls.h>
#include <gnutls/crypto.h>

#define NONCE_BYTES 12

struct KemariGmac {
    gnutls_aead_cipher_hd_t cipher;
};

KemariGmac *kemari_gmac_new(const uint8_t *key)
{
    gnutls_datum_t datum = { (uint8_t *)key, KEMARI_GMAC_KEY_BYTES };
    g_autofree KemariGmac *gmac = g_new(KemariGmac, 1);
    int ret = gnutls_aead_cipher_init(&gmac->cipher, GNUTLS_CIPHER_AES_128_GCM,
                                      &datum);

    return ret < 0 ? NULL : g_steal_pointer(&gmac);
}

void kemari_gmac_free(KemariGmac *gmac)
{
    gnutls_aead_cipher_deinit(gmac->cipher);
    g_free(gmac);
}

bool kemari_gmac_compute(KemariGmac *gmac, uint64_t nonce, const void *data,
                         size_t size, uint8_t *digest)
{
    uint8_t padded[NONCE_BYTES] = {};
    size_t digest_size = KEMARI_GMAC_BYTES;

    /* GMAC is GCM with only associated data. */
    stq_be_p(padded, nonce);
    return gmac &&
           gnutls_aead_cipher_encrypt(gmac->cipher, padded, sizeof(padded),
                                      data, size, KEMARI_GMAC_BYTES, "", 0,
                                      digest, &digest_size) >= 0;
}
#else
KemariGmac *kemari_gmac_new(const uint8_t *key)
{
    return NULL;
}

void kemari_gmac_free(KemariGmac *gmac)
{
}

bool kemari_gmac_compute(KemariGmac *gmac, uint64_t nonce, const void *data,
                         size_t size, uint8_t *digest)
{
    return false;
}
#endif
