/*
 * Kemari: replication of pflash images (UEFI variables)
 *
 * With replicated disks, the guest may later boot on the standby's host, and
 * needs its current boot entries there.  Flash memory is a RAM block, so its
 * changes already arrive with the checkpoints.  The standby notes which flash
 * pages a checkpoint contains, and then stores them in its own image.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_FLASH_H
#define MIGRATION_KEMARI_FLASH_H

#include "migration/kemari/stream/checkpoint.h"

/**
 * kemari_flash_attach:
 *
 * Activate the writable pflash images on a @standby, or start to flush them on
 * a primary.  Called with the BQL held, before each stream.
 */
bool kemari_flash_attach(bool standby, Error **errp);

/**
 * kemari_flash_note_pages:
 *
 * Note the flash pages in @c.  Returns true if kemari_flash_store() has work
 * to do.  Called in the standby's stream thread.
 */
bool kemari_flash_note_pages(const KemariCheckpoint *c);

/**
 * kemari_flash_store:
 *
 * Write and flush the changed ranges.  Called in the standby's main loop.
 */
bool coroutine_fn kemari_flash_store(Error **errp);

/**
 * kemari_flash_write_all:
 *
 * Rewrite the primary's pflash images, because the device only logs a failed
 * write.  Returns false on an I/O error.  Called with the BQL held.
 */
bool kemari_flash_write_all(void);

#endif
