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

#include <glib.h>

/* Unlisted types, such as virtiofs or 9p, may be either local or shared. */
static const struct {
    const char *type;
    enum kmr_shared shared;
} types[] = {
    /* Local file systems */
    { "bcachefs", KMR_SHARED_NO },
    { "btrfs", KMR_SHARED_NO },
    { "ext2", KMR_SHARED_NO },
    { "ext3", KMR_SHARED_NO },
    { "ext4", KMR_SHARED_NO },
    { "exfat", KMR_SHARED_NO },
    { "f2fs", KMR_SHARED_NO },
    { "jfs", KMR_SHARED_NO },
    { "nilfs2", KMR_SHARED_NO },
    { "ntfs3", KMR_SHARED_NO },
    { "overlay", KMR_SHARED_NO },
    { "ramfs", KMR_SHARED_NO },
    { "reiserfs", KMR_SHARED_NO },
    { "tmpfs", KMR_SHARED_NO },
    { "vfat", KMR_SHARED_NO },
    { "xfs", KMR_SHARED_NO },
    { "zfs", KMR_SHARED_NO },
    /* Cluster file systems on a shared disk */
    { "gfs2", KMR_SHARED_YES },
    { "gpfs", KMR_SHARED_YES },
    { "ocfs2", KMR_SHARED_YES },
    /* Network file systems */
    { "beegfs", KMR_SHARED_YES },
    { "ceph", KMR_SHARED_YES },
    { "cifs", KMR_SHARED_YES },
    { "lustre", KMR_SHARED_YES },
    { "nfs", KMR_SHARED_YES },
    { "nfs4", KMR_SHARED_YES },
    { "smb3", KMR_SHARED_YES },
    { "fuse.ceph", KMR_SHARED_YES },
    { "fuse.ceph-fuse", KMR_SHARED_YES },
    { "fuse.glusterfs", KMR_SHARED_YES },
    { "fuse.mfs", KMR_SHARED_YES },
};

static void classify(struct kmr_sharedfs *fs)
{
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        if (strcmp(types[i].type, fs->type) == 0) {
            fs->shared = types[i].shared;
        }
    }
}

/*
 * With `soft`, a write that has timed out may still arrive, or never. The other
 * options hide a QEMU's lock from the other nodes.
 */
static const char *find_unsafe_option(const char *options)
{
    static const char *const unsafe[] = { "soft", "softerr", "nolock",
                                          "local_lock=all",
                                          "local_lock=posix" };
    g_auto(GStrv) words = g_strsplit_set(options, ", \n", -1);

    for (size_t i = 0; i < G_N_ELEMENTS(unsafe); i++) {
        if (g_strv_contains((const char *const *)words, unsafe[i])) {
            return unsafe[i];
        }
    }
    return NULL;
}

/* Reads a line of mountinfo (proc(5)) if it describes mount `id`. */
static bool read_mount(const char *line, unsigned long long id,
                       struct kmr_sharedfs *fs)
{
    const char *type = strstr(line, " - ");

    if (!type || strtoull(line, NULL, 10) != id ||
        sscanf(type, " - %63s", fs->type) != 1) {
        return false;
    }
    if (g_str_has_prefix(fs->type, "nfs")) {
        fs->unsafe_option = find_unsafe_option(type);
        fs->hides_changes =
            !(strstr(type, ",soft,") || strstr(type, ",softerr,")) ||
            !strstr(type, ",lookupcache=none");
    }
    return true;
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
        found = read_mount(line, status.stx_mnt_id, &fs);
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
