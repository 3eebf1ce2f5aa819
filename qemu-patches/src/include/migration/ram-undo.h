/*
 * An undo log for guest RAM
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_RAM_UNDO_H
#define MIGRATION_RAM_UNDO_H

/* This is true between ram_undo_begin() and ram_undo_rollback(). */
extern bool ram_undo_active;

/*
 * Start to log.  The vCPUs must be stopped, and no I/O may be in flight.
 * Called with the BQL held.
 */
void ram_undo_begin(void);

/*
 * Restore all RAM blocks to their contents at ram_undo_begin(), and stop
 * logging.  Called with the BQL held.
 */
void ram_undo_rollback(void);

/*
 * While @pause is set, the log saves no page.  Until the rollback, nothing may
 * write through a pointer that the caller gets meanwhile.
 * Called with the BQL held.
 */
void ram_undo_pause(bool pause);

/*
 * Save @length bytes at @offset of @rb, because the caller gets a pointer to
 * them.  Call this only if @ram_undo_active is set.
 */
void ram_undo_save(RAMBlock *rb, uint64_t offset, uint64_t length);

/*
 * Save the pages with @length bytes at the guest-physical @address, because KVM
 * is about to write them.  This does nothing unless the log is active.
 */
void ram_undo_save_physical(uint64_t address, uint64_t length);

#endif
