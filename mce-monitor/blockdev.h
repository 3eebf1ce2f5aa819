/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_MONITOR_BLOCKDEV_H
#define KMR_MCE_MONITOR_BLOCKDEV_H

/*
 * Adds facts from sysfs to the record of a failed block request: the disk that
 * a partition belongs to, whether the medium is removable, and whether the disk
 * is redundant, as a multipath path or a RAID member is.
 */

#include <stdbool.h>
#include <stdint.h>

#include "mce-monitor/record.h"

#define KMR_BLOCKDEV_CACHE_MAX 64
/* A cache entry expires after this time. */
#define KMR_BLOCKDEV_EXPIRY_US UINT64_C(10000000)

struct kmr_blockdev {
    uint64_t dev;   /* kernel dev_t of the disk or partition */
    uint64_t whole; /* kernel dev_t of the whole disk */
    uint64_t at_us; /* time of the last lookup */
    bool found, removable, redundant;
};

/* This cache spares sysfs lookups in an error storm. Zero it before use. */
struct kmr_blockdev_cache {
    struct kmr_blockdev disks[KMR_BLOCKDEV_CACHE_MAX];
    unsigned count;
};

/*
 * Completes a block_rq_error or block_bio_complete record. A partition's device
 * number becomes that of its disk, and missing fields are filled in. `sys` is
 * the mount point of sysfs.
 */
void kmr_blockdev_complete(struct kmr_blockdev_cache *disks, const char *sys,
                           uint64_t now_us, struct kmr_hw_record *record);

#endif
