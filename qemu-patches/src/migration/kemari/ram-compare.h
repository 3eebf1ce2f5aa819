/*
 * Kemari: comparison of guest RAM before pre-copy
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RAM_COMPARE_H
#define MIGRATION_KEMARI_RAM_COMPARE_H

/**
 * kemari_ram_compare_block:
 *
 * Returns the machine's main RAM, the only block that is compared.  Fails if
 * the RAM has several backends, or if QEMU was built without GnuTLS.
 */
RAMBlock *kemari_ram_compare_block(Error **errp);

/**
 * kemari_ram_compare_offer:
 *
 * Note that this block is not empty, and let the source of the incoming
 * migration ask for its digests.
 */
void kemari_ram_compare_offer(void);

#endif
