/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_LVM_H
#define KMR_KEMARICTL_DISK_LVM_H

/*
 * Runs LVM's commands on this node. The functions block, and follow error.h.
 */

#include <stdint.h>

#include "kemarictl/util/error.h"

#define KMR_CTL_LVM_NAME_MAX 128

/* This is a volume group, or a thin pool in one. */
struct kmr_ctl_lvm_space {
    char name[2 * KMR_CTL_LVM_NAME_MAX]; /* GROUP or GROUP/POOL */
    uint64_t free_bytes, extent_bytes;
    /* Only a thin pool has the rest. */
    double data_percent, metadata_percent;
    bool queues_when_full;
};

struct kmr_ctl_lvm_volume {
    char group[KMR_CTL_LVM_NAME_MAX], name[KMR_CTL_LVM_NAME_MAX];
    char pool[KMR_CTL_LVM_NAME_MAX]; /* "" unless the volume is thin */
    uint64_t bytes, allocated_bytes;
};

/* Returns true if `path` is an active logical volume. It runs no command. */
bool kmr_ctl_lvm_is_volume(const char *path);

/*
 * Describes the volume /dev/GROUP/NAME or /dev/mapper/GROUP-NAME, which need
 * not be active. Returns -ENODEV, without a message, if there is none.
 */
kmr_err kmr_ctl_lvm_find(const char *path,
                         struct kmr_ctl_lvm_volume *ret_volume);

/*
 * Describes where `volume` takes its blocks from. Returns -ENOTSUP for a pool
 * that would corrupt a replica.
 */
kmr_err kmr_ctl_lvm_space(const struct kmr_ctl_lvm_volume *volume,
                          struct kmr_ctl_lvm_space *ret_space);

/*
 * Creates `volume`, and marks it as blank. `stamp` returns the stamp of a
 * device (replica_images.h).
 *
 * A new volume cannot be recognized by its content: a thick one has the data of
 * deleted volumes, and reading or zeroing a large one takes hours. So it counts
 * as empty for as long as it has its first stamp, and its first resync
 * overwrites each block that differs.
 */
kmr_err kmr_ctl_lvm_create(const struct kmr_ctl_lvm_volume *volume,
                           uint64_t (*stamp)(const char *path));

/* Returns true if the device with this stamp is marked as blank. */
bool kmr_ctl_lvm_is_blank(uint64_t stamp);

/* Removes the mark, if any, before QEMU writes. Returns 0 or -errno. */
int kmr_ctl_lvm_clear_blank(uint64_t stamp);

/*
 * Sets `bytes` of the group aside for an extension of the thick `volume`, in
 * place of any earlier reservation. They form the inactive volume
 * NAME.kemari-grow. With 0, there is none.
 */
kmr_err kmr_ctl_lvm_reserve(const struct kmr_ctl_lvm_volume *volume,
                            uint64_t bytes);

/* Returns the bytes that are set aside for `volume`. */
uint64_t kmr_ctl_lvm_reserved(const struct kmr_ctl_lvm_volume *volume);

/* Extends the volume `path` to `bytes`, and ends its reservation. */
kmr_err kmr_ctl_lvm_extend(const char *path, uint64_t bytes);

/* Fails if `volume` has a snapshot that its removal would remove, too. */
kmr_err kmr_ctl_lvm_check_snapshots(const struct kmr_ctl_lvm_volume *volume);

/* Removes the volume `path`, if it exists, and its reservation. */
kmr_err kmr_ctl_lvm_remove(const char *path);

#endif
