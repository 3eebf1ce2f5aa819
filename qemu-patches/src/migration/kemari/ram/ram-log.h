/*
 * Kemari: the pages that may differ from those of the last peer
 *
 * All functions are called with the BQL held.  They do nothing unless
 * kemari_ram_log_init() was called.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RAM_LOG_H
#define MIGRATION_KEMARI_RAM_LOG_H

#include "qemu/uuid.h"

/**
 * kemari_ram_log_init:
 *
 * Enable the log for @rb.  It outlasts each pair by @keep_ms.
 */
void kemari_ram_log_init(RAMBlock *rb, uint32_t keep_ms);

/**
 * kemari_ram_log_start_standby:
 *
 * Log what this standby writes to RAM by itself, also after a takeover.  Call
 * this at the first checkpoint, before its trial load.
 */
void kemari_ram_log_start_standby(void);

/**
 * kemari_ram_log_synced:
 *
 * Add the pages that ram_checkpoint_sync() has just collected.
 */
void kemari_ram_log_synced(void);

/**
 * kemari_ram_log_acknowledged:
 *
 * Note that the standby has acknowledged checkpoint @seq, and that @in_flight
 * later ones were sent.  The first checkpoint starts the log of a new pair.
 */
void kemari_ram_log_acknowledged(uint64_t seq, unsigned in_flight);

/**
 * kemari_ram_log_forget:
 *
 * Stop the log, because it has expired, is incomplete or costs too much.
 */
void kemari_ram_log_forget(void);

/**
 * kemari_ram_log_pair:
 *
 * Returns the ID of the pair that the log refers to, or NULL if there is no
 * log.  The ID is the instance UUID of that pair's standby.
 */
const QemuUUID *kemari_ram_log_pair(void);

/**
 * kemari_ram_log_merge:
 *
 * Set the bit of each logged page in @pages.  There must be a log.  While the
 * guest runs, this may drop the BQL, and lacks the disk reads in flight.
 */
void kemari_ram_log_merge(unsigned long *pages);

/**
 * kemari_ram_log_pin:
 *
 * Keep QEMU's dirty log running, for the log of a spare.  This works without
 * kemari_ram_log_init().
 */
bool kemari_ram_log_pin(Error **errp);

/**
 * kemari_ram_log_unpin:
 *
 * Undo all calls of kemari_ram_log_pin().
 */
void kemari_ram_log_unpin(void);

#endif
