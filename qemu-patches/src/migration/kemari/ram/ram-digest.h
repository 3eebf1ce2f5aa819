/*
 * Kemari: digests of guest pages
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RAM_DIGEST_H
#define MIGRATION_KEMARI_RAM_DIGEST_H

#include "migration/kemari/base/gmac.h"

#define KEMARI_RAM_KEY_BYTES KEMARI_GMAC_KEY_BYTES
#define KEMARI_RAM_DIGEST_BYTES KEMARI_GMAC_BYTES
#define KEMARI_RAM_BATCH_PAGES 32768

typedef struct KemariRAMBatch {
    RAMBlock *rb;
    uint8_t key[KEMARI_RAM_KEY_BYTES];
    uint32_t n;
    uint32_t pages[KEMARI_RAM_BATCH_PAGES];
    uint8_t digests[KEMARI_RAM_BATCH_PAGES][KEMARI_RAM_DIGEST_BYTES];
} KemariRAMBatch;

/**
 * kemari_ram_digest:
 *
 * Compute the digests of the first @n pages of a KemariRAMBatch, in several
 * threads.  The key must be random and secret from the guest.  Returns 0, or
 * -EIO if GnuTLS fails or is missing.  Called without the BQL.
 */
int kemari_ram_digest(void *batch);

#endif
