/*
 * Kemari: backup jobs and dirty bitmaps of a protected VM
 *
 * include/migration/backup.h has the functions for the block layer.  Those
 * below are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_BACKUP_H
#define MIGRATION_KEMARI_BACKUP_H

/**
 * kemari_backup_init:
 *
 * Add the names of the bitmaps to the device state of checkpoints.  Called
 * once.
 */
void kemari_backup_init(void);

/**
 * kemari_backup_inherit_bitmaps:
 *
 * Create the bitmaps that the loaded checkpoint names, with all bits set.
 */
void kemari_backup_inherit_bitmaps(void);

#endif
