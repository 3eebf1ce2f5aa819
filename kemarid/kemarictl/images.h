/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_IMAGES_H
#define KMR_KEMARICTL_IMAGES_H

/*
 * The images of a replica, and their stamps. These calls block.
 *
 * A list of images is a JSON object. Its keys are the disks' targets ("vda"),
 * their backing images ("vda[1]") and "nvram". Each value has:
 *
 *   kind     "disk", "base", "nvram", or "dropped" for a former disk
 *   path     as the XML has it; a disk has its "format", too
 *   id       of struct kmr_imagestat; 0 if there is no such file
 *   stamp    of struct kmr_imagestat; for a device, with samples of its data
 *   mtime    when the stamp was taken (ns); a crash leaves no earlier one
 *   empty    whether a disk had no data when it was inspected
 *   crashed  no stamp was taken; a later ctime than this (ns) is not QEMU's
 *   moved    the same for the mtime, if the image had left its path
 *
 * A function that returns false has put one line into `ret_why`.
 */

#include <jansson.h>

#include "core/replica.h"
#include "hypervisor/domxml.h"
#include "storage/image.h"

/* Adds the images that `dom` names to `list`, without stamps. */
bool kmr_images_of(const struct kmr_domxml *dom, json_t *list,
                   char ret_why[KMR_IMAGE_WHY_MAX]);

/* Stamps the open files of `recorded` that QEMU has written to. */
void kmr_images_advance(json_t *recorded);
/* Stamps the images of `recorded`, whose QEMU has just ended. */
void kmr_images_close(json_t *recorded);
/* Notes that their QEMU ended unseen, and wrote nothing after `until_ns`. */
void kmr_images_crashed(json_t *recorded, uint64_t until_ns);
/* Stamps those that have no stamp, and that nobody has touched since. */
void kmr_images_settle(json_t *recorded);

/*
 * Stamps `found`, compares it with `recorded`, and fills in all of `replica`
 * but `meta` and `defined_vm`. `ret_why` also names an image that has changed.
 * With `exclusive`, an image that a QEMU has locked is a failure.
 */
bool kmr_images_inspect(json_t *found, json_t *recorded, bool exclusive,
                        struct kmr_replica *replica,
                        char ret_why[KMR_IMAGE_WHY_MAX]);

/* Remembers the disks that have left the XML. If one came back as a new, empty
 * disk, it would replace the data that another node still has. */
void kmr_images_keep_dropped(json_t *found, json_t *recorded);

/* Can the images take the primary's disks, a list from kmr_domxml_allocations()? */
bool kmr_images_fit(json_t *found, const char *room,
                    char ret_why[KMR_IMAGE_WHY_MAX]);

#endif
