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
 * The functions block. They return 0 or a descriptor, or else -errno and a
 * message to g_free() in the optional `ret_error`. -EPERM is a failed check.
 */

#include <glib.h>

/* Only checks the directory, and optionally gets its path without links. */
int kmr_ctl_root_dir_check(const char *path, char **ret_path, char **ret_error);

/* Creates the directory durably, unless it exists, and checks it. */
int kmr_ctl_root_dir_make(const char *path, char **ret_error);

/*
 * Returns the sorted names of all entries but links, for g_strfreev(). The list
 * is empty after an error.
 */
GStrv kmr_ctl_root_dir_list(const char *path);

/* Opens a regular file that only root can write, for reading. */
int kmr_ctl_root_dir_open(const char *path, const char *name, char **ret_error);

/* Creates a file in place of any other, and opens it for writing. */
int kmr_ctl_root_dir_create(const char *path, const char *name,
                            char **ret_error);

/* Returns a file's first MiB as a text to g_free(), or NULL after an error. */
char *kmr_ctl_root_dir_read(const char *path, const char *name,
                            char **ret_error);

/* Replaces a file atomically and durably. */
int kmr_ctl_root_dir_write(const char *path, const char *name, const char *text,
                           char **ret_error);

/* Renames an entry durably. */
int kmr_ctl_root_dir_rename(const char *path, const char *name,
                            const char *new_name, char **ret_error);

/* Removes a file, or a directory with its files, as far as it can. */
void kmr_ctl_root_dir_remove(const char *path, const char *name);

#endif
