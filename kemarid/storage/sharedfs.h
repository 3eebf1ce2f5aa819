/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_SHAREDFS_H
#define KMR_STORAGE_SHAREDFS_H

/* Can another node have the same file under this path? The type of the file
 * system tells. This does not prove that two nodes have the same file. */

#include <stdbool.h>
#include <stddef.h>

enum kmr_shared {
    KMR_SHARED_UNKNOWN, /* of a kind that may be either */
    KMR_SHARED_NO,      /* this node's own */
    KMR_SHARED_YES,     /* of a kind that several nodes have at a time */
};

#define KMR_SHAREDFS_TEXT 64

struct kmr_sharedfs {
    enum kmr_shared shared;
    /* A write that a killed thread has begun may be sent later, by the kernel:
     * NFS and its like. */
    bool late_writes;
    char type[KMR_SHAREDFS_TEXT]; /* "ext4", "nfs4", "fuse.glusterfs" */
};

/* Of an existing file or folder. `proc`: where procfs is, NULL: /proc.
 * Waits for a server of files that is away: not for kemarid's loop. 0 or
 * -errno: -ENOENT there is no such file. */
int kmr_sharedfs_find(const char *path, const char *proc,
                      struct kmr_sharedfs *ret_fs);

#endif
