/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds out whether a file is on a file system that nodes can share. */
#include "storage/sharedfs.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* Unlisted types, such as virtiofs or 9p, may be either local or shared. */
static const struct {
    const char *type;
    enum kmr_shared shared;
    bool late_writes;
} types[] = {
    /* Local file systems */
    { "bcachefs", KMR_SHARED_NO, false },
    { "btrfs", KMR_SHARED_NO, false },
    { "ext2", KMR_SHARED_NO, false },
    { "ext3", KMR_SHARED_NO, false },
    { "ext4", KMR_SHARED_NO, false },
    { "exfat", KMR_SHARED_NO, false },
    { "f2fs", KMR_SHARED_NO, false },
    { "jfs", KMR_SHARED_NO, false },
    { "nilfs2", KMR_SHARED_NO, false },
    { "ntfs3", KMR_SHARED_NO, false },
    { "overlay", KMR_SHARED_NO, false },
    { "ramfs", KMR_SHARED_NO, false },
    { "reiserfs", KMR_SHARED_NO, false },
    { "tmpfs", KMR_SHARED_NO, false },
    { "vfat", KMR_SHARED_NO, false },
    { "xfs", KMR_SHARED_NO, false },
    { "zfs", KMR_SHARED_NO, false },
    /* Cluster file systems on a shared disk */
    { "gfs2", KMR_SHARED_YES, false },
    { "gpfs", KMR_SHARED_YES, false },
    { "ocfs2", KMR_SHARED_YES, false },
    /* Network file systems */
    { "beegfs", KMR_SHARED_YES, true },
    { "ceph", KMR_SHARED_YES, true },
    { "cifs", KMR_SHARED_YES, true },
    { "lustre", KMR_SHARED_YES, true },
    { "nfs", KMR_SHARED_YES, true },
    { "nfs4", KMR_SHARED_YES, true },
    { "smb3", KMR_SHARED_YES, true },
    { "fuse.ceph", KMR_SHARED_YES, true },
    { "fuse.ceph-fuse", KMR_SHARED_YES, true },
    { "fuse.glusterfs", KMR_SHARED_YES, true },
    { "fuse.mfs", KMR_SHARED_YES, true },
};

static void classify(struct kmr_sharedfs *fs)
{
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        if (strcmp(types[i].type, fs->type) == 0) {
            fs->shared = types[i].shared;
            fs->late_writes = types[i].late_writes;
        }
    }
}

/*
 * Gets the type from a line of mountinfo (proc(5)) if it describes mount `id`.
 */
static bool read_mount(const char *line, unsigned long long id,
                       char ret_type[KMR_SHAREDFS_TEXT])
{
    const char *type = strstr(line, " - ");

    return type && strtoull(line, NULL, 10) == id &&
           sscanf(type, " - %63s", ret_type) == 1;
}

int kmr_sharedfs_find(const char *path, const char *proc,
                      struct kmr_sharedfs *ret_fs)
{
    struct kmr_sharedfs fs = { 0 };
    char name[PATH_MAX], *line = NULL;
    struct statx status;
    size_t size = 0;
    bool found = false;
    FILE *file;

    /* Use cached attributes, because a file server may be unreachable. */
    if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_MNT_ID, &status) < 0) {
        return -errno;
    }
    if (!(status.stx_mask & STATX_MNT_ID)) {
        return -ENOSYS; /* Mount IDs need Linux 5.8. */
    }
    snprintf(name, sizeof(name), "%s/self/mountinfo", proc ? proc : "/proc");
    file = fopen(name, "re");
    if (!file) {
        return -errno;
    }
    while (!found && getline(&line, &size, file) > 0) {
        found = read_mount(line, status.stx_mnt_id, fs.type);
    }
    free(line);
    fclose(file);
    if (!found) {
        return -ESTALE; /* The file system was unmounted meanwhile. */
    }
    classify(&fs);
    *ret_fs = fs;
    return 0;
}
