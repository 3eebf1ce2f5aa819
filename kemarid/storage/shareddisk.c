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

#define DEPTH_MAX 8 /* levels of stacked devices */

/* A substring of the device's sysfs path reveals its transport. The first match
 * wins, because a path can contain several of them. */
static const struct {
    const char *part, *what;
    enum kmr_shared shared;
} transports[] = {
    { "/session", "iSCSI", KMR_SHARED_YES },
    { "/rport-", "Fibre Channel", KMR_SHARED_YES },
    { "/block/drbd", "DRBD", KMR_SHARED_YES },
    { "/block/rbd", KMR_SHAREDDISK_RBD, KMR_SHARED_YES },
    { "/block/nbd", "NBD", KMR_SHARED_YES },
    { "/block/loop", "a loop device", KMR_SHARED_NO },
    { "/block/ram", "memory", KMR_SHARED_NO },
    { "/block/zram", "memory", KMR_SHARED_NO },
    { "/ata", "SATA", KMR_SHARED_NO },
    { "/usb", "USB", KMR_SHARED_NO },
    { "/mmc", "a memory card", KMR_SHARED_NO },
    /* These may be internal drives, or enclosures that two nodes share. */
    { "/end_device-", "SAS", KMR_SHARED_UNKNOWN },
    { "/nvme", "NVMe", KMR_SHARED_UNKNOWN },
    { "/virtio", "virtio", KMR_SHARED_UNKNOWN },
};

/* Recognizes NVMe over Fabrics, which is shared, unlike a PCIe drive. */
static void detect_nvme_fabrics(const char *directory,
                                struct kmr_shareddisk *disk)
{
    char text[32];

    kmr_file_line(text, sizeof(text), "%s/device/transport", directory);
    if (strcmp(text, "tcp") == 0 || strcmp(text, "rdma") == 0 ||
        strcmp(text, "fc") == 0) {
        disk->shared = KMR_SHARED_YES;
        snprintf(disk->what, sizeof(disk->what), "NVMe over %s", text);
    }
}

static void classify_transport(const char *directory,
                               struct kmr_shareddisk *disk)
{
    disk->shared = KMR_SHARED_UNKNOWN;
    for (size_t i = 0; i < sizeof(transports) / sizeof(transports[0]); i++) {
        if (strstr(directory, transports[i].part)) {
            disk->shared = transports[i].shared;
            snprintf(disk->what, sizeof(disk->what), "%s", transports[i].what);
            break;
        }
    }
    detect_nvme_fabrics(directory, disk);
}

static void find_id(const char *directory, struct kmr_shareddisk *disk)
{
    /* These attributes belong to device-mapper, SCSI, NVMe and virtio. */
    static const char *const names[] = { "dm/uuid", "device/wwid", "wwid",
                                         "serial" };

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (!disk->id[0]) {
            kmr_file_line(disk->id, sizeof(disk->id), "%s/%s", directory,
                          names[i]);
        }
    }
}

static int inspect_device(const char *name, unsigned depth,
                          struct kmr_shareddisk *ret_disk);

/* Classifies a stacked device by its underlying devices. It is local if any of
 * them is local, and shared if all of them are shared. */
static void inspect_lower_devices(const char *directory, unsigned depth,
                                  struct kmr_shareddisk *disk)
{
    struct kmr_shareddisk part;
    g_auto(GStrv) names = kmr_file_list("%s/slaves", directory);
    unsigned parts = 0;

    for (char **name = names; *name; name++) {
        g_autofree char *path = g_strconcat(directory, "/slaves/", *name, NULL);

        if (inspect_device(path, depth + 1, &part) < 0) {
            continue;
        }
        /* Keep the least shared result: local, then unknown, then shared. */
        if (parts++ == 0 || part.shared == KMR_SHARED_NO ||
            (part.shared == KMR_SHARED_UNKNOWN &&
             disk->shared == KMR_SHARED_YES)) {
            disk->shared = part.shared;
            memcpy(disk->what, part.what, sizeof(disk->what));
        }
    }
}

/* Describes the device with the sysfs path `name`. Returns 0 or -errno. */
static int inspect_device(const char *name, unsigned depth,
                          struct kmr_shareddisk *ret_disk)
{
    struct kmr_shareddisk disk = { 0 };
    char directory[PATH_MAX], number[24];
    uint64_t sectors;
    size_t len;

    if (depth > DEPTH_MAX) {
        return -ELOOP;
    }
    if (!realpath(name, directory)) {
        return -errno;
    }
    kmr_file_line(number, sizeof(number), "%s/size", directory);
    sectors = strtoull(number, NULL, 10);
    kmr_file_line(number, sizeof(number), "%s/partition", directory);
    if (number[0]) { /* In sysfs, a partition is a subdirectory of its disk. */
        int err;

        *strrchr(directory, '/') = '\0';
        err = inspect_device(directory, depth + 1, &disk);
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
    classify_transport(directory, &disk);
    /* A DRBD device is shared although its backing disks are local. */
    if (disk.shared != KMR_SHARED_YES) {
        inspect_lower_devices(directory, depth, &disk);
    }
    find_id(directory, &disk);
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
    return inspect_device(name, 0, ret_disk);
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
