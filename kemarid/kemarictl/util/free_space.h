/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_FREE_SPACE_H
#define KMR_KEMARICTL_UTIL_FREE_SPACE_H

/*
 * A full file system stops each guest that has an image on it. So a backup or a
 * restore leaves 1 GiB free, or 5 % of a small file system.
 */

#include <stdint.h>
#include <sys/types.h>

#include "kemarictl/util/error.h"

struct kmr_ctl_free_space {
    dev_t device;           /* All paths with this device share the space. */
    uint64_t total_bytes;   /* 0 on some FUSE file systems */
    uint64_t bytes;         /* what any user may write */
    uint64_t bytes_of_root; /* the same, with the reserved blocks */
    uint64_t files;         /* the free inodes, or UINT64_MAX without a limit */
    bool read_only;
};

/* Measures the file system of `path`. This may block. */
kmr_err kmr_ctl_free_space_get(const char *path,
                               struct kmr_ctl_free_space *ret_space);

/*
 * Returns 0 if `bytes` more may be written to the file system of `path`, or if
 * `path` is neither a file nor a directory. Otherwise fails with -ENOSPC, and
 * a message that calls the path `name`. This may block.
 */
kmr_err kmr_ctl_free_space_check(const char *path, const char *name,
                                 uint64_t bytes);

#endif
