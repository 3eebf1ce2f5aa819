/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_SHAREDDISK_H
#define KMR_STORAGE_SHAREDDISK_H

/* Determines whether other nodes can share a block device, and its cluster-wide
 * identifier. It consults sysfs and debugfs, and never reads the device. */

#include <stdbool.h>
#include <stdint.h>

#include "storage/sharedfs.h"

#define KMR_SHAREDDISK_TEXT 64
#define KMR_SHAREDDISK_ID 256
#define KMR_SHAREDDISK_DIGEST 65
#define KMR_SHAREDDISK_RBD "Ceph" /* a value of `what` */

struct kmr_shareddisk {
    enum kmr_shared shared; /* NO if any underlying device is local */
    /* The transport that decided `shared`, such as "SATA" or "iSCSI", or "". */
    char what[KMR_SHAREDDISK_TEXT];
    /* The identifier is equal on all nodes: a LUN's WWID or a logical volume's
     * UUID, plus any partition number. It is "" if the device has none. */
    char id[KMR_SHAREDDISK_ID];
    /* A clone of a host has the same UUIDs on other hardware. So this is a
     * digest of the lowest devices' identifiers, or "" if one has none. With
     * DRBD, it changes whenever a node continues without its peer. */
    char media[KMR_SHAREDDISK_DIGEST];
    uint64_t sectors; /* of 512 bytes */
};

/* Describes the device at `path`. `sys` is the mount point of sysfs, or NULL
 * for /sys. Returns 0, -ENOENT, -ENOTBLK or another -errno. */
int kmr_shareddisk_find(const char *path, const char *sys,
                        struct kmr_shareddisk *ret_disk);

/* Does the same for a device number. */
int kmr_shareddisk_find_by_number(unsigned major, unsigned minor,
                                  const char *sys,
                                  struct kmr_shareddisk *ret_disk);

/*
 * Returns false if another node's own device could pass for this one, as with a
 * ZFS volume or the kernel's NBD client.
 */
static inline bool kmr_shareddisk_is_identifiable(
    const struct kmr_shareddisk *disk)
{
    return disk->media[0] != '\0';
}

/* Says what helps if it is not identifiable, as a static string. */
const char *kmr_shareddisk_id_advice(const struct kmr_shareddisk *disk);

#endif
