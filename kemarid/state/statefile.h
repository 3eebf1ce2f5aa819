/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_STATEFILE_H
#define KMR_STATE_STATEFILE_H

/*
 * Durable storage for small text files. Each is replaced atomically: write,
 * fsync, rename, fsync of the directory. A thread does this, because fsync can
 * take seconds. Queued writes of one file are coalesced to the newest.
 *
 * Different files are written concurrently, in no particular order. The file
 * system then commits them as a group, which matters when the loss of a node
 * needs a vote for each of its VMs.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KMR_STATEFILE_MAX 16384 /* bytes of a text */

struct kmr_statefile;

/*
 * Reports a finished write, in the event loop. If `err` is 0, the text of
 * `ticket` is on disk, and supersedes all smaller tickets of this file.
 * Otherwise `err` is -errno.
 */
typedef void (*kmr_statefile_cb)(const char *name, uint64_t ticket, int err,
                                 void *user);

/* Starts a writer for `directory`. `cb` may be NULL. */
struct kmr_statefile *kmr_statefile_new(const char *directory,
                                        kmr_statefile_cb cb, void *user);

/*
 * Lets the writer replace its files on a full file system (reserve.h). Those
 * that exist already end with `suffix`. Call this before the first write.
 */
void kmr_statefile_keep_reserves(struct kmr_statefile *files,
                                 const char *suffix);

/* Waits for the queued writes, without callbacks, and frees the writer. */
void kmr_statefile_free(struct kmr_statefile *files);

/* Queues a write of a copy of `text`, or a deletion if `text` is NULL. Returns
 * a ticket that is larger than all earlier ones. */
uint64_t kmr_statefile_write(struct kmr_statefile *files, const char *name,
                             const char *text);

/* Reads a file synchronously. Returns 0 and a text for g_free(), -EBADMSG if
 * the file exceeds KMR_STATEFILE_MAX or contains a NUL, or another -errno. */
int kmr_statefile_read(const char *directory, const char *name,
                       char **ret_text);

/* Copies the value of the line `key=value`. Returns false if the key is missing
 * or the value does not fit. */
bool kmr_statefile_get(const char *text, const char *key, char *ret_value,
                       size_t size);

#endif
