/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_RESTORE_IMAGE_H
#define KMR_KEMARICTL_DISK_RESTORE_IMAGE_H

/*
 * Replaces one disk, or the UEFI variables, with its content in a backup, and
 * keeps the old content.
 *
 * A replica's file is unpacked beside the old one while the guest still runs,
 * and renamed later. Any other disk is saved to a file, and then overwritten.
 * A shared file must keep its inode: NFS clients cache names, so after a rename
 * another node could boot the old file.
 *
 * The functions block and print their progress. They return 0, or else a
 * message to g_free() in `ret_error` and a value that is not 0.
 */

#include <stdbool.h>

#include <libxml/tree.h>

struct kmr_ctl_restore_image;

/*
 * Checks that the backup in the directory `backup` can replace the <disk>
 * element `disk`. This changes nothing.
 */
int kmr_ctl_restore_image_disk(const xmlNode *disk, bool replicated,
                               const char *backup,
                               struct kmr_ctl_restore_image **ret_image,
                               char **ret_error);

/* Returns the plan to replace the UEFI variables in `path` with `source`. */
struct kmr_ctl_restore_image *kmr_ctl_restore_image_nvram(const char *path,
                                                          const char *source);

/* Returns the path or URI that will be replaced. `image` owns it. */
const char *kmr_ctl_restore_image_path(
    const struct kmr_ctl_restore_image *image);

/* Does the work that is possible while the guest runs. Call this first. */
int kmr_ctl_restore_image_unpack(struct kmr_ctl_restore_image *image,
                                 char **ret_error);

/*
 * Keeps the stopped guest's data under a name that ends with `suffix`: beside a
 * replica's file, or else in the directory `store`. The disk is not changed,
 * so a replica's file gets that name only when it is replaced.
 */
int kmr_ctl_restore_image_keep(struct kmr_ctl_restore_image *image,
                               const char *store, const char *suffix,
                               char **ret_error);

/* Puts the backup's data in place. */
int kmr_ctl_restore_image_replace(const struct kmr_ctl_restore_image *image,
                                  char **ret_error);

/* Frees an image, and removes its unpacked file if that was not used. */
void kmr_ctl_restore_image_free(void *image);

/* Removes the files that a killed restore of the domain `xml` has unpacked. */
void kmr_ctl_restore_image_remove_unpacked(const char *xml);

#endif
