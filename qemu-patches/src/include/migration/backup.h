/*
 * Kemari's rules for backup jobs and their NBD exports
 *
 * The block layer calls these functions.  migration/kemari/role/backup.c
 * explains the rules.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_BACKUP_H
#define MIGRATION_BACKUP_H

/* The interval at which a backup polls migration_backup_is_committed() */
#define MIGRATION_BACKUP_POLL_NS 500000

/*
 * Returns true if this QEMU is part of a pair, or has pinned disks.  Called
 * with the BQL held.
 */
bool migration_backup_is_managed(void);

/*
 * Fails unless this QEMU has the current state of the disks.  Called with the
 * BQL held.
 */
bool migration_backup_check(Error **errp);

/*
 * Output commit for the data that a backup has read so far.  The data may be
 * used once migration_backup_is_committed() is true for the returned epoch.
 * Both functions are called in the AioContext of the disk.
 */
uint64_t migration_backup_request_commit(void);
bool migration_backup_is_committed(uint64_t epoch);

#endif
