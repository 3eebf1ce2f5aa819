/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_IMAGE_SIZE_H
#define KMR_KEMARICTL_DISK_IMAGE_SIZE_H

/*
 * Gives a new standby's images the virtual sizes of the primary's. So a replica
 * follows a grown disk whenever its node next gets the standby.
 *
 * `images` is a list as in replica_images.h. The sizes travel as a text that
 * has ",TARGET:size=BYTES" for each disk. Files and raw logical volumes can
 * grow. Both functions block.
 */

#include <jansson.h>

#include "storage/image.h"

/* Returns the sizes of the readable images, as a text to g_free(). */
char *kmr_ctl_image_size_measure(json_t *images);

/*
 * Grows each image that is smaller than in `sizes`. R9 must allow that the
 * images are overwritten. Returns the number of grown images, or -1 and a
 * message in `ret_why`.
 */
int kmr_ctl_image_size_grow(json_t *images, const char *sizes,
                            char ret_why[KMR_IMAGE_WHY_MAX]);

#endif
