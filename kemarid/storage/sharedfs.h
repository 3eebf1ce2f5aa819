/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_SHAREDFS_H
#define KMR_STORAGE_SHAREDFS_H

/* Determines from a file system's type whether nodes can share its files. This
 * does not prove that two nodes have mounted the same file system. */

#include <stdbool.h>
#include <stddef.h>

enum kmr_shared {
    KMR_SHARED_UNKNOWN, /* may be local or shared */
    KMR_SHARED_NO,      /* local to this node */
    KMR_SHARED_YES,     /* a cluster or network type */
};

#define KMR_SHAREDFS_TEXT 64

struct kmr_sharedfs {
    enum kmr_shared shared;
    char type[KMR_SHAREDFS_TEXT]; /* "ext4", "nfs4", "fuse.glusterfs" */
    const char *unsafe_option;    /* of an NFS mount, for an image; or NULL */
    bool hides_changes; /* NFS waits for a lost server, or caches its names. */
};

/*
 * Describes the file system of an existing `path`. `proc` is the mount point of
 * procfs, or NULL for /proc. Returns 0 or -errno. The call blocks on an
 * unreachable file server, so kemarid's event loop must not use it.
 */
int kmr_sharedfs_find(const char *path, const char *proc,
                      struct kmr_sharedfs *ret_fs);

#endif
