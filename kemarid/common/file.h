/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_FILE_H
#define KMR_COMMON_FILE_H

/* Helpers for small files and directories, such as those in /proc and /sys.
 * `format` is a printf(3) format that yields the path. All calls may block. */

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include <glib.h>

/* Reads up to `size` - 1 bytes and appends a NUL. Returns the number of bytes
 * read, or -errno with an empty `ret_text`. */
ssize_t kmr_file_read(char *ret_text, size_t size, const char *format, ...)
    G_GNUC_PRINTF(3, 4);

/* Reads the first line, without its newline. Returns false if the file is empty
 * or unreadable. */
bool kmr_file_line(char *ret_text, size_t size, const char *format, ...)
    G_GNUC_PRINTF(3, 4);

/* Lists a directory, except for names that begin with a dot. An unreadable
 * directory gives an empty list. Free the result with g_strfreev(). */
GStrv kmr_file_list(const char *format, ...) G_GNUC_PRINTF(1, 2);

/* Returns how full the file system of `path` is, as df(1) does, and gets its
 * optional `ret_free_bytes`. Returns 0 if it has no known size. */
unsigned kmr_file_used_percent(const char *path, uint64_t *ret_free_bytes);

/* Replaces a file atomically and syncs it to disk. Returns 0 or -errno. */
int kmr_file_replace(const char *directory, const char *name, const char *text);

/* Likewise, but only the owner may read the file. */
int kmr_file_replace_secret(const char *directory, const char *name,
                            const char *text);

/* Syncs a file or a directory to disk. Returns 0 or -errno. */
int kmr_file_sync(const char *path);

/* Creates DIRECTORY/NAME.lock and locks it until the process exits. Returns 0,
 * -EAGAIN or -EACCES if another process holds the lock, or another -errno. */
int kmr_file_lock(const char *directory, const char *name);

#endif
