/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds out from sysfs whether other nodes can share a block device. */
#include "storage/shareddisk.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file.h"

#define DEPTH_MAX 8 /* devices made of devices */

/* A part of the folder's name in sysfs, which says how the disk is reached. The
 * first that fits counts: an iSCSI disk is on a host, too. */
static const struct {
    const char *part, *what;
    enum kmr_shared shared;
} ways[] = {
    { "/session", "iSCSI", KMR_SHARED_YES },
    { "/rport-", "Fibre Channel", KMR_SHARED_YES },
    { "/block/drbd", "DRBD", KMR_SHARED_YES },
    { "/block/rbd", "Ceph", KMR_SHARED_YES },
    { "/block/nbd", "NBD", KMR_SHARED_YES },
    { "/block/loop", "a loop device", KMR_SHARED_NO },
    { "/block/ram", "memory", KMR_SHARED_NO },
    { "/block/zram", "memory", KMR_SHARED_NO },
    { "/ata", "SATA", KMR_SHARED_NO },
    { "/usb", "USB", KMR_SHARED_NO },
    { "/mmc", "a memory card", KMR_SHARED_NO },
    /* a shelf may be on two nodes, a drive in one of them is not */
    { "/end_device-", "SAS", KMR_SHARED_UNKNOWN },
    { "/nvme", "NVMe", KMR_SHARED_UNKNOWN },
    { "/virtio", "virtio", KMR_SHARED_UNKNOWN },
};

/* NVMe: by a network, or in this machine's own slots? */
static void find_transport(const char *folder, struct kmr_shareddisk *disk)
{
    char text[32];

    kmr_file_line(text, sizeof(text), "%s/device/transport", folder);
    if (strcmp(text, "tcp") == 0 || strcmp(text, "rdma") == 0 ||
        strcmp(text, "fc") == 0) {
        disk->shared = KMR_SHARED_YES;
        snprintf(disk->what, sizeof(disk->what), "NVMe by %s", text);
    }
}

static void find_way(const char *folder, struct kmr_shareddisk *disk)
{
    disk->shared = KMR_SHARED_UNKNOWN;
    for (size_t i = 0; i < sizeof(ways) / sizeof(ways[0]); i++) {
        if (strstr(folder, ways[i].part)) {
            disk->shared = ways[i].shared;
            snprintf(disk->what, sizeof(disk->what), "%s", ways[i].what);
            break;
        }
    }
    find_transport(folder, disk);
}

static void find_id(const char *folder, struct kmr_shareddisk *disk)
{
    /* device-mapper's, SCSI's, NVMe's, virtio's */
    static const char *const names[] = { "dm/uuid", "device/wwid", "wwid",
                                         "serial" };

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (!disk->id[0]) {
            kmr_file_line(disk->id, sizeof(disk->id), "%s/%s", folder,
                          names[i]);
        }
    }
}

static int look(const char *name, unsigned depth,
                struct kmr_shareddisk *ret_disk);

/* What it is made of has the word: one part that is this node's own is enough,
 * and it is shared when all parts are. */
static void look_below(const char *folder, unsigned depth,
                       struct kmr_shareddisk *disk)
{
    struct kmr_shareddisk part;
    g_auto(GStrv) names = kmr_file_list("%s/slaves", folder);
    unsigned parts = 0;

    for (char **name = names; *name; name++) {
        g_autofree char *path = g_strconcat(folder, "/slaves/", *name, NULL);

        if (look(path, depth + 1, &part) < 0) {
            continue;
        }
        if (parts++ == 0 || part.shared == KMR_SHARED_NO ||
            (part.shared == KMR_SHARED_UNKNOWN &&
             disk->shared == KMR_SHARED_YES)) {
            disk->shared = part.shared;
            memcpy(disk->what, part.what, sizeof(disk->what));
        }
    }
}

static int look(const char *name, unsigned depth,
                struct kmr_shareddisk *ret_disk)
{
    struct kmr_shareddisk disk = { 0 };
    char folder[PATH_MAX], number[24];
    uint64_t sectors;
    size_t len;

    if (depth > DEPTH_MAX) {
        return -ELOOP;
    }
    if (!realpath(name, folder)) {
        return -errno;
    }
    kmr_file_line(number, sizeof(number), "%s/size", folder);
    sectors = strtoull(number, NULL, 10);
    kmr_file_line(number, sizeof(number), "%s/partition", folder);
    if (number[0]) { /* a folder of its disk */
        int err;

        *strrchr(folder, '/') = '\0';
        err = look(folder, depth + 1, &disk);
        if (err < 0) {
            return err;
        }
        len = strlen(disk.id);
        if (len) {
            snprintf(disk.id + len, sizeof(disk.id) - len, "-part%s", number);
        }
        disk.sectors = sectors;
        *ret_disk = disk;
        return 0;
    }
    disk.sectors = sectors;
    find_way(folder, &disk);
    /* DRBD lies on disks of its own, and is the same on both nodes */
    if (disk.shared != KMR_SHARED_YES) {
        look_below(folder, depth, &disk);
    }
    find_id(folder, &disk);
    *ret_disk = disk;
    return 0;
}

int kmr_shareddisk_find_by_number(unsigned major, unsigned minor,
                                  const char *sys,
                                  struct kmr_shareddisk *ret_disk)
{
    char name[PATH_MAX];

    snprintf(name, sizeof(name), "%s/dev/block/%u:%u", sys ? sys : "/sys",
             major, minor);
    return look(name, 0, ret_disk);
}

int kmr_shareddisk_find(const char *path, const char *sys,
                        struct kmr_shareddisk *ret_disk)
{
    struct statx status;

    if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_TYPE, &status) < 0) {
        return -errno;
    }
    if (!S_ISBLK(status.stx_mode)) {
        return -ENOTBLK;
    }
    return kmr_shareddisk_find_by_number(status.stx_rdev_major,
                                         status.stx_rdev_minor, sys, ret_disk);
}
