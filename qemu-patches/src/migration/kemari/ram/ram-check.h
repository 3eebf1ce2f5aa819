/*
 * Kemari: the rotating check of the standby's memory against the guest's
 *
 * Each checkpoint has the checksums of the next few pages of the guest.  So the
 * standby notices a write that the dirty log has missed, a wrong shadow, and
 * damage to its own memory.
 *
 * The stream thread calls all functions.  Pages are named as for
 * RAMCheckpointFunc.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RAM_CHECK_H
#define MIGRATION_KEMARI_RAM_CHECK_H

#include "migration/kemari/stream/checkpoint.h"

/**
 * kemari_ram_check_begin:
 *
 * Begin a stream.  The check continues where the last stream has left it.
 */
void kemari_ram_check_begin(void);

/**
 * kemari_ram_check_read:
 *
 * Compute the checksums of the pages that are due, while the guest runs.
 * Called without the BQL, between two checkpoints that omit no dirty page.
 */
void kemari_ram_check_read(void);

/**
 * kemari_ram_check_frozen:
 *
 * Mark those of the pages dirty that a device may have written meanwhile.
 * Called in each freeze, before the dirty log is synchronized.
 */
void kemari_ram_check_frozen(void);

/**
 * kemari_ram_check_taken:
 *
 * Note that the capture has taken the @pages from the dirty log.
 */
void kemari_ram_check_taken(uint32_t block, unsigned long word,
                            unsigned long pages);

/**
 * kemari_ram_check_pack:
 *
 * Add the checksums to the captured @c, which is no part.
 */
void kemari_ram_check_pack(KemariCheckpoint *c);

#endif
