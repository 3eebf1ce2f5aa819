/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_IMAGEWATCH_H
#define KMR_STORAGE_IMAGEWATCH_H

/*
 * Detects that a replica's image was replaced, or modified by a process other
 * than its QEMU, without reading the image. statx(2) identifies the image at a
 * path. fanotify(7) reports its writers, but misses writes through mmap(2),
 * Linux AIO, an ioctl or another device node.
 *
 * A replica is this node's copy of a VM's disks. After such a change it may no
 * longer equal the other node's copy, so Kemari must stop relying on it.
 */

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct kmr_imagestat {
    /* A hash of the inode and its birth time, or of the device's identifier. It
     * survives a rename and a reboot. */
    uint64_t id;
    uint64_t stamp; /* A hash of `id`, the size and a file's mtime. */
    uint64_t mtime_ns, ctime_ns; /* Since 1970; both are 0 for a device. */
    uint64_t bytes; /* A file's allocated size, or a device's size. */
    bool device;
};

/* Identifies the image at `path`. On failure, returns zeroes and sets errno. */
struct kmr_imagestat kmr_imagewatch_stat(const char *path);

/*
 * Says for people which image `path` leads to, such as "the device naa.5000",
 * or "" if there is none. Free the result with g_free().
 */
char *kmr_imagewatch_identity(const char *path);

struct kmr_imagewatch;

/*
 * Begins to collect the processes that write to the image at `path`. With
 * `data_only`, a new mtime or size alone does not count as a write. A thread
 * looks the path up, and the call waits only briefly for it (common/job.h).
 */
struct kmr_imagewatch *kmr_imagewatch_new(const char *path, bool data_only);

/*
 * Returns 0 if the watch works, -EINPROGRESS during the lookup, -EPERM without
 * CAP_SYS_ADMIN, or another -errno.
 */
int kmr_imagewatch_error(const struct kmr_imagewatch *watch);

/*
 * Returns true if a process other than `owner` has written since the last call.
 * With `owner` -1, every process counts. The call does not block. The kernel
 * merges a process's unread events, so a busy guest costs one event per call.
 */
bool kmr_imagewatch_written(struct kmr_imagewatch *watch, pid_t owner);

/* Stops and frees the watch, and also waits only briefly. NULL is allowed. */
void kmr_imagewatch_free(struct kmr_imagewatch *watch);

#endif
