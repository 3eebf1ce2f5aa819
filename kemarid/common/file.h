/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_FILE_H
#define KMR_COMMON_FILE_H

/* Small files and folders, as in /proc and /sys. `format` makes the path. */

#include <stdbool.h>
#include <sys/types.h>

#include <glib.h>

/* Reads up to `size` - 1 bytes, and adds a NUL. Returns how many it read; or
 * -errno, and the text is "". */
ssize_t kmr_file_read(char *ret_text, size_t size, const char *format, ...)
    G_GNUC_PRINTF(3, 4);

/* The same for the first line, without its newline. False: there is none. */
bool kmr_file_line(char *ret_text, size_t size, const char *format, ...)
    G_GNUC_PRINTF(3, 4);

/* A folder's names, except those that begin with a dot; none if it can't be
 * read. For g_strfreev(). */
GStrv kmr_file_list(const char *format, ...) G_GNUC_PRINTF(1, 2);

/* Replaces a file as a whole, and waits until that is on disk. 0 or -errno. */
int kmr_file_replace(const char *folder, const char *name, const char *text);

/* Locks FOLDER/NAME.lock until the process ends. Makes both. 0 or -errno;
 * -EAGAIN or -EACCES: another process has the lock. */
int kmr_file_lock(const char *folder, const char *name);

#endif
