/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_IMAGEWATCH_H
#define KMR_STORAGE_IMAGEWATCH_H

/*
 * Notices what happens to an image behind QEMU's back, without reading it.
 * statx(2) tells which image a path leads to. fanotify(7) tells which processes
 * wrote to it; it does not see a write through mmap(2), Linux AIO, an ioctl or
 * another device node.
 */

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct kmr_imagestat {
    /* A sum of the inode and its birth time, or of the device's identifier. It
     * outlasts a rename and a reboot. */
    uint64_t id;
    uint64_t stamp; /* A sum of `id`, the size and a file's mtime. */
    uint64_t mtime_ns, ctime_ns; /* Since 1970; both are 0 for a device. */
    bool device;
};

/* If there is no such image, all of the result is 0, and errno says why. */
struct kmr_imagestat kmr_imagewatch_stat(const char *path);

struct kmr_imagewatch;

/*
 * Begins to collect the processes that write to the image at `path`. Returns 0,
 * -EPERM without CAP_SYS_ADMIN, or another -errno.
 */
int kmr_imagewatch_new(const char *path, struct kmr_imagewatch **ret_watch);

/*
 * Has any process but `owner` written since the last call? With `owner` -1 each
 * process counts. This call does not wait. The kernel merges the events of one
 * process until they are read, so a busy guest costs one event for each call.
 */
bool kmr_imagewatch_written(struct kmr_imagewatch *watch, pid_t owner);

void kmr_imagewatch_free(struct kmr_imagewatch *watch); /* NULL is allowed. */

#endif
