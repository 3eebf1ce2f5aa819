/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_FILEPOLL_H
#define KMR_STORAGE_FILEPOLL_H

/*
 * Examines a file in a thread. On a hung file system, even the lookup of a path
 * blocks, so the main loop must not touch such a file.
 */

#include "storage/imagewatch.h"

/* A file system that takes longer than this counts as hung. */
#define KMR_FILEPOLL_TIMEOUT_MS 10000u

struct kmr_filepoll;

/* `known` is the file's status until the first examination has ended. */
struct kmr_filepoll *kmr_filepoll_new(const char *path,
                                      struct kmr_imagestat known);

/* Does not wait for the thread. NULL is allowed. */
void kmr_filepoll_free(struct kmr_filepoll *poll);

/* Starts an examination, unless one runs. */
void kmr_filepoll_next(struct kmr_filepoll *poll);

/* Waits for it as kmr_job_wait() does, and returns true if it has ended. */
bool kmr_filepoll_wait(struct kmr_filepoll *poll, uint32_t timeout_ms);

/* Returns the latest status at once. */
struct kmr_imagestat kmr_filepoll_status(struct kmr_filepoll *poll);

/*
 * Like kmr_file_used_percent(), at the time of that status. A device or a
 * missing file has unlimited space.
 */
unsigned kmr_filepoll_used_percent(const struct kmr_filepoll *poll,
                                   uint64_t *ret_free_bytes);

/* Returns true if the file system hangs, or has lost its server or export. */
bool kmr_filepoll_is_unreachable(const struct kmr_filepoll *poll);

#endif
