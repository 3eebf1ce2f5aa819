/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_BACKUP_SUMS_H
#define KMR_KEMARICTL_DISK_BACKUP_SUMS_H

/*
 * The format version and the checksums of a backup. `path` is the backup's
 * directory. The functions block, and follow error.h.
 */

#include "kemarictl/util/error.h"

#define KMR_CTL_BACKUP_TIME_PATTERN "[0-9]{8}T[0-9]{6}Z"
#define KMR_CTL_BACKUP_NAME_PATTERN \
    KMR_CTL_BACKUP_TIME_PATTERN "-(full|inc|undo)"

/* These record the format of a new backup, and refuse a later one. */
kmr_err kmr_ctl_backup_sums_write_format(const char *path);
kmr_err kmr_ctl_backup_sums_check_format(const char *path);

/* Flushes and checksums all files. `parent` is a backup's name, or NULL. */
kmr_err kmr_ctl_backup_sums_write(const char *path, const char *parent);

/* Gets the parent's path to g_free(), or NULL for a full backup. */
kmr_err kmr_ctl_backup_sums_parent(const char *path, char **ret_parent);

/*
 * Checks the files of the backup and of its ancestors, with progress. With
 * `quick`, an image is read only if its times show a change.
 */
kmr_err kmr_ctl_backup_sums_verify(const char *path, bool quick);

/* Checks only the file `name`, which must be listed, and gets the parent. */
kmr_err kmr_ctl_backup_sums_verify_file(const char *path, const char *name,
                                        char **ret_parent);

#endif
