/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_RESTORE_IMAGE_H
#define KMR_KEMARICTL_DISK_RESTORE_IMAGE_H

/*
 * Replaces one disk, or the UEFI variables, with its content in a backup, and
 * keeps the old content.
 *
 * A disk is rolled back: the blocks that differ are kept in an undo point
 * (backup_store.h), and then overwritten.
 *
 * An image that is missing or damaged cannot be compared, and is recreated. A
 * replica's file is then unpacked beside the old one, and renamed later. Any
 * other disk is saved to a file, and then overwritten. A shared file must keep
 * its inode: NFS clients cache names, so after a rename another node could boot
 * the old file.
 *
 * The functions block and print their progress. They follow error.h.
 */

#include <stdint.h>

#include "kemarictl/disk/domain.h"
#include "kemarictl/util/error.h"

struct kmr_ctl_restore_image;

/*
 * Checks that the backup in the directory `backup` can replace `disk`. This
 * changes nothing.
 */
kmr_err kmr_ctl_restore_image_disk(const struct kmr_ctl_disk *disk,
                                   bool replicated, const char *backup,
                                   struct kmr_ctl_restore_image **ret_image);

/* Returns the plan to replace the UEFI variables in `path` with `source`. */
struct kmr_ctl_restore_image *kmr_ctl_restore_image_nvram(const char *path,
                                                          const char *source);

/* Returns the path or URI that will be replaced. `image` owns it. */
const char *kmr_ctl_restore_image_path(
    const struct kmr_ctl_restore_image *image);

/* Returns the name of the image's file in a backup. `image` owns it. */
const char *kmr_ctl_restore_image_file(
    const struct kmr_ctl_restore_image *image);

/* Returns false if the present image cannot be rolled back, by its header. */
bool kmr_ctl_restore_image_is_usable(const struct kmr_ctl_restore_image *image);

/* Checks the whole image of the stopped guest for that. */
kmr_err kmr_ctl_restore_image_check(const struct kmr_ctl_restore_image *image);

/*
 * Adds what the backup would overwrite to the incomplete undo point `path`, and
 * its size to `bytes`. `parent` is the backup's name.
 */
kmr_err kmr_ctl_restore_image_compare(struct kmr_ctl_restore_image *image,
                                      const char *path, const char *parent,
                                      uint64_t *bytes);

/*
 * Takes the place of that after an interrupted rollback: finds what still
 * differs from the backup's digests. If it cannot, all of the backup is needed.
 */
void kmr_ctl_restore_image_find_rest(struct kmr_ctl_restore_image *image);

/*
 * Tells the next three steps that a complete undo point has the old content, so
 * that they write only the differences, and keep nothing.
 */
void kmr_ctl_restore_image_roll_back(struct kmr_ctl_restore_image *image);

/* Returns true if the next steps may read any part of the backup's image. */
bool kmr_ctl_restore_image_needs_all(const struct kmr_ctl_restore_image *image);

/* Otherwise this checks the clusters that they read, by their digests. */
kmr_err kmr_ctl_restore_image_verify(const struct kmr_ctl_restore_image *image);

/* Prepares the new image, which is possible while the guest runs. */
kmr_err kmr_ctl_restore_image_unpack(struct kmr_ctl_restore_image *image);

/*
 * Keeps the stopped guest's data under a name that ends with `suffix`: beside a
 * replica's file, or else in the directory `store`. The disk is not changed,
 * so a replica's file gets that name only when it is replaced.
 */
kmr_err kmr_ctl_restore_image_keep(struct kmr_ctl_restore_image *image,
                                   const char *store, const char *suffix);

/* Gives the unpacked file its name, which must not exist. */
kmr_err kmr_ctl_restore_image_create(const struct kmr_ctl_restore_image *image);

/* Puts the backup's data in place. This needs the effect OVERWRITE. */
kmr_err kmr_ctl_restore_image_replace(
    const struct kmr_ctl_restore_image *image);

/*
 * Adds the disk's target to `written`, with the ranges that the replacement
 * changes (disk_copy.h). Returns false if it may change any.
 */
bool kmr_ctl_restore_image_list_writes(
    const struct kmr_ctl_restore_image *image, GHashTable *written);

/* Frees an image, and removes its unpacked file if that was not used. */
void kmr_ctl_restore_image_free(void *image);

/* Removes the files that a killed restore of `domain` has unpacked. */
void kmr_ctl_restore_image_remove_unpacked(const struct kmr_ctl_domain *domain);

#endif
