/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_ROOT_DIR_H
#define KMR_KEMARICTL_UTIL_ROOT_DIR_H

/*
 * Uses a directory whose content root has to trust, such as one with backups.
 *
 * Each function opens the directory `path`, checks it, and works through that
 * descriptor. Only root may be able to write to it, or to rename one of the
 * directories above it. `path` may lead through root's own symbolic links, but
 * the entry `name` is never followed. New files have mode 0600.
 *
 * The functions block. They return 0 or a descriptor, or else fail as in
 * error.h. -EPERM is a failed check.
 */

#include <glib.h>

#include "kemarictl/util/error.h"

/* Only checks the directory, and optionally gets its path without links. */
kmr_err kmr_ctl_root_dir_check(const char *path, char **ret_path);

/* Creates the directory durably, unless it exists, and checks it. */
kmr_err kmr_ctl_root_dir_make(const char *path);

/*
 * Returns the sorted names of all entries but links, for g_strfreev(). The list
 * is empty after an error.
 */
GStrv kmr_ctl_root_dir_list(const char *path);

/* Opens a regular file that only root can write, for reading. */
kmr_err kmr_ctl_root_dir_open(const char *path, const char *name);

/* Creates a file in place of any other, and opens it for writing. */
kmr_err kmr_ctl_root_dir_create(const char *path, const char *name);

/* Returns a file's first MiB as a text to g_free(), or NULL after an error. */
char *kmr_ctl_root_dir_read(const char *path, const char *name);

/* Replaces a file atomically and durably. */
kmr_err kmr_ctl_root_dir_write(const char *path, const char *name,
                               const char *text);

/* Renames an entry durably. */
kmr_err kmr_ctl_root_dir_rename(const char *path, const char *name,
                                const char *new_name);

/* Removes a file, or a directory with its files, as far as it can. */
void kmr_ctl_root_dir_remove(const char *path, const char *name);

#endif
