/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_SHAREDDISK_H
#define KMR_STORAGE_SHAREDDISK_H

/*
 * Can another node have the same block device, and what is it called there?
 * Told by what sysfs says that it is made of; no disk is read.
 */

#include <stdint.h>

#include "storage/sharedfs.h"

#define KMR_SHAREDDISK_TEXT 64
#define KMR_SHAREDDISK_ID 256

struct kmr_shareddisk {
    enum kmr_shared shared;         /* NO: a part of it is this node's own */
    char what[KMR_SHAREDDISK_TEXT]; /* of that part: "SATA", "iSCSI"; or "" */
    /* The same on every node that has this disk, and no other's: a LUN's WWID,
     * the UUID of a logical volume; with the number of a partition. "": none */
    char id[KMR_SHAREDDISK_ID];
    uint64_t sectors; /* of 512 bytes */
};

/* `sys`: where sysfs is, NULL: /sys. 0 or -errno: -ENOTBLK it is something
 * else, -ENOENT there is no such device. */
int kmr_shareddisk_find(const char *path, const char *sys,
                        struct kmr_shareddisk *ret_disk);
/* The same by its number. */
int kmr_shareddisk_find_by_number(unsigned major, unsigned minor,
                                  const char *sys,
                                  struct kmr_shareddisk *ret_disk);

#endif
