/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_FILE_HOLDER_H
#define KMR_COMMON_FILE_HOLDER_H

/*
 * Keeps a deleted file alive in a child process, which the OOM killer chooses
 * first. The killer frees no memory that is in a file while anybody has that
 * open. With the file in a daemon that it spares, it would kill process after
 * process in vain.
 *
 * The child ends with its parent. Its exit also frees the file, which can take
 * seconds, outside the event loop.
 */

#include <sys/types.h>

struct kmr_file_holder;

/* Called in the loop if the child was killed. The holder is freed afterward. */
typedef void (*kmr_file_holder_cb)(void *user);

/* Starts a holder for the file of `fd`, which it leaves open. Returns 0 or
 * -errno. */
int kmr_file_holder_start(int fd, kmr_file_holder_cb cb, void *user,
                          struct kmr_file_holder **ret_holder);

/* Ends the child, without a callback. NULL is allowed. */
void kmr_file_holder_stop(struct kmr_file_holder *holder);

pid_t kmr_file_holder_pid(const struct kmr_file_holder *holder);

/* Returns the file's size in bytes, as it was at the start. */
off_t kmr_file_holder_size(const struct kmr_file_holder *holder);

/* Returns a new open file for reading and writing, or -errno. */
int kmr_file_holder_open(const struct kmr_file_holder *holder);

#endif
