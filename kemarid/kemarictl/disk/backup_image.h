/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_BACKUP_IMAGE_H
#define KMR_KEMARICTL_DISK_BACKUP_IMAGE_H

/*
 * The image of one disk in a backup (backup_store.h), with its list of digests.
 * The functions block, and follow error.h.
 */

#include "kemarictl/disk/disk_copy.h"

struct kmr_ctl_backup_image {
    const char *path, *target; /* the incomplete backup, and the disk's name */
    uint64_t bytes;            /* the disk's size */
    /* An overlay has the parent's path relative to `path`, and its images. */
    const char *parent;
    const struct kmr_ctl_chain *backing;
    bool is_remote; /* With a bitmap, the parent's lists are not worth it. */
};

/* Creates the image, and gives it the clusters in which `source` differs. */
kmr_err kmr_ctl_backup_image_write(const struct kmr_ctl_backup_image *image,
                                   const struct kmr_ctl_copy_end *source,
                                   struct kmr_ctl_copy *copy);

/*
 * Opens and verifies the lists of the disk `target` in the backup `path` and in
 * its ancestors. Fails if one of these has none, as up to release 0.3.
 */
kmr_err kmr_ctl_backup_image_digests(const char *path, const char *target,
                                     struct kmr_ctl_digest_list **ret_list);

#endif
