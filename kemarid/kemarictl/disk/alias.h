/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_ALIAS_H
#define KMR_KEMARICTL_DISK_ALIAS_H

/*
 * Finds out what the name of an image leads to on this node. The calls block
 * for a few seconds at most, and then go by the name. The results are scratch
 * values.
 */

#include "kemarictl/disk/disk.h"

struct kmr_ctl_alias {
    const char **keys;   /* Any two names of one image have one in common. */
    const char **within; /* the keys of the disks and files that contain it */
    const char *fsid;    /* of an RBD image's Ceph cluster; NULL if unknown */
};

/*
 * Follows any links, mounts and paths to a LUN. A missing file is known by its
 * directory.
 */
struct kmr_ctl_alias kmr_ctl_alias_of_path(const char *path);

/* Does the same for a network disk. */
struct kmr_ctl_alias kmr_ctl_alias_of_export(const struct kmr_ctl_disk *image);

/* Returns true if the two are one image, or if one contains the other. */
bool kmr_ctl_alias_overlaps(const struct kmr_ctl_alias *one,
                            const struct kmr_ctl_alias *other);

/*
 * Returns true if the system deletes the file `path` at a reboot. A tmpfs
 * elsewhere than in /run, /dev or /tmp was mounted for that very purpose.
 */
bool kmr_ctl_alias_is_volatile(const char *path);

#endif
