/*
 * Kemari: fast digests of data that the guest has chosen
 *
 * A digest is an AES-128-GMAC (NIST SP 800-38D).  The key must be random and
 * secret from the guest.  Two different buffers of 1 MiB then have the same
 * digest with a probability of about 2^-112.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_GMAC_H
#define MIGRATION_KEMARI_GMAC_H

#define KEMARI_GMAC_KEY_BYTES 16
#define KEMARI_GMAC_BYTES 16

typedef struct KemariGmac KemariGmac;

/**
 * kemari_gmac_new:
 *
 * Returns a context for one thread, or NULL if GnuTLS fails or is missing.
 */
KemariGmac *kemari_gmac_new(const uint8_t *key);

/**
 * kemari_gmac_free:
 *
 * Free @gmac.
 */
void kemari_gmac_free(KemariGmac *gmac);

G_DEFINE_AUTOPTR_CLEANUP_FUNC(KemariGmac, kemari_gmac_free)

/**
 * kemari_gmac_compute:
 *
 * Write the @digest of @size bytes of @data.  Fails if @gmac is NULL.
 */
bool kemari_gmac_compute(KemariGmac *gmac, uint64_t nonce, const void *data,
                         size_t size, uint8_t *digest);

#endif
