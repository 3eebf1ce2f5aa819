/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds out from sysfs whether other nodes can share a block device. */
#include "storage/shareddisk.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file.h"

#define DEPTH_MAX 8 /* levels of stacked devices */
#define DRBD_PREFIX "/block/drbd"
#define DRBD_JUST_CREATED 4u /* the generation of every new DRBD device */

/* A substring of the device's sysfs path reveals its transport. The first match
 * wins, because a path can contain several of them. */
static const struct {
    const char *part, *what;
    enum kmr_shared shared;
} transports[] = {
    { "/session", "iSCSI", KMR_SHARED_YES },
    { "/rport-", "Fibre Channel", KMR_SHARED_YES },
    { DRBD_PREFIX, "DRBD", KMR_SHARED_YES },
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

static void read_nvme_transport(const char *controller,
                                struct kmr_shareddisk *disk)
{
    char text[32];

    kmr_file_line(text, sizeof(text), "%s/transport", controller);
    if (strcmp(text, "tcp") == 0 || strcmp(text, "rdma") == 0 ||
        strcmp(text, "fc") == 0) {
        disk->shared = KMR_SHARED_YES;
        snprintf(disk->what, sizeof(disk->what), "NVMe over %s", text);
    }
}

/*
 * Recognizes NVMe over Fabrics, which is shared, unlike a PCIe drive. With
 * native multipath, the parent is a subsystem, which links to its controllers.
 */
static void detect_nvme_fabrics(const char *directory,
                                struct kmr_shareddisk *disk)
{
    g_autofree char *parent = g_strconcat(directory, "/device", NULL);
    g_auto(GStrv) names =
        strstr(directory, "/nvme-subsys") ? kmr_file_list("%s", parent) : NULL;

    read_nvme_transport(parent, disk);
    for (char **name = names; name && *name; name++) {
        g_autofree char *path = g_strconcat(parent, "/", *name, NULL);

        read_nvme_transport(path, disk);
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

/* Collects the identifiers of a disk's lowest devices. */
struct media {
    const char *sys; /* the mount point of sysfs */
    GTree *ids;
};

/*
 * DRBD has no WWID. But the generation identifier of the data that a device
 * exposes is random, and equal only on peers that have the same data. Its
 * lowest bit is the local role. Returns it, to g_free(), or NULL.
 */
static char *drbd_generation(const char *sys, const char *directory)
{
    const char *name = strstr(directory, DRBD_PREFIX);
    char text[32] = "";
    uint64_t generation;

    if (name) {
        kmr_file_line(text, sizeof(text),
                      "%s/kernel/debug/drbd/minors/%s/ed_gen_id", sys,
                      name + strlen(DRBD_PREFIX));
    }
    generation = strtoull(text, NULL, 16) & ~UINT64_C(1);
    return generation > DRBD_JUST_CREATED
               ? g_strdup_printf("drbd-%" PRIx64, generation)
               : NULL;
}

/* Adds the identifier of a device that is not stacked, or "", to `media`. */
static void add_medium(const char *directory, const struct kmr_shareddisk *disk,
                       const struct media *media)
{
    g_autofree char *drbd = drbd_generation(media->sys, directory);
    char cluster[64], image[64];

    kmr_file_line(cluster, sizeof(cluster), "%s/device/cluster_fsid",
                  directory);
    kmr_file_line(image, sizeof(image), "%s/device/image_id", directory);
    g_tree_insert(media->ids, g_strconcat(disk->id, cluster, image, drbd, NULL),
                  NULL);
}

/* The nodes may have different numbers of paths to a LUN, so this is a set. */
static void digest_media(GTree *media, struct kmr_shareddisk *disk)
{
    g_autoptr(GChecksum) sum = g_checksum_new(G_CHECKSUM_SHA256);

    if (g_tree_lookup_node(media, "")) {
        return;
    }
    for (GTreeNode *n = g_tree_node_first(media); n; n = g_tree_node_next(n)) {
        const char *id = g_tree_node_key(n);

        g_checksum_update(sum, (const guchar *)id, (gssize)strlen(id) + 1);
    }
    g_strlcpy(disk->media, g_checksum_get_string(sum), sizeof(disk->media));
}

static int inspect_device(const char *name, unsigned depth,
                          const struct media *media,
                          struct kmr_shareddisk *ret_disk);

/* Classifies a stacked device by its underlying devices. It is local if any of
 * them is local, and shared if all of them are shared. Returns their number. */
static unsigned inspect_lower_devices(const char *directory, unsigned depth,
                                      const struct media *media,
                                      struct kmr_shareddisk *disk)
{
    struct kmr_shareddisk part;
    g_auto(GStrv) names = kmr_file_list("%s/slaves", directory);
    unsigned parts = 0;

    for (char **name = names; *name; name++) {
        g_autofree char *path = g_strconcat(directory, "/slaves/", *name, NULL);

        if (inspect_device(path, depth + 1, media, &part) < 0) {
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
    return parts;
}

/* Describes the device with the sysfs path `name`. Returns 0 or -errno. */
static int inspect_device(const char *name, unsigned depth,
                          const struct media *media,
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
        err = inspect_device(directory, depth + 1, media, &disk);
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
    find_id(directory, &disk);
    /* A DRBD device is shared although its backing disks are local. */
    if (disk.shared == KMR_SHARED_YES ||
        inspect_lower_devices(directory, depth, media, &disk) == 0) {
        add_medium(directory, &disk, media);
    }
    *ret_disk = disk;
    return 0;
}

static int compare_ids(const void *a, const void *b, void *unused)
{
    (void)unused;
    return strcmp(a, b);
}

int kmr_shareddisk_find_by_number(unsigned major, unsigned minor,
                                  const char *sys,
                                  struct kmr_shareddisk *ret_disk)
{
    g_autoptr(GTree) ids = g_tree_new_full(compare_ids, NULL, g_free, NULL);
    const struct media media = { sys ? sys : "/sys", ids };
    char name[PATH_MAX];
    int err;

    snprintf(name, sizeof(name), "%s/dev/block/%u:%u", media.sys, major, minor);
    err = inspect_device(name, 0, &media, ret_disk);
    if (!err) {
        digest_media(ids, ret_disk);
    }
    return err;
}

const char *kmr_shareddisk_id_advice(const struct kmr_shareddisk *disk)
{
    if (strcmp(disk->what, "DRBD") == 0) {
        return "connect DRBD, and mount debugfs on /sys/kernel/debug";
    }
    return strcmp(disk->what, "NBD") == 0
               ? "let QEMU connect, with <source protocol='nbd'>"
               : "give the disk one, or use --disks=replicated";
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
