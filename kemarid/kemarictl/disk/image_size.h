/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_IMAGE_SIZE_H
#define KMR_KEMARICTL_DISK_IMAGE_SIZE_H

/*
 * Makes a new standby's images fit the primary's. So a replica follows a grown
 * disk whenever its node next gets the standby. Files and raw logical volumes
 * can grow.
 *
 * The primary's `sizes` travel as a text. For each disk, that has the allocated
 * size as ",TARGET=BYTES", and the virtual one as ",TARGET:size=BYTES". The
 * functions block.
 */

#include "kemarictl/disk/replica_images.h"

/* Returns the virtual sizes of the readable images, as a scratch text. */
const char *kmr_ctl_image_size_measure(struct kmr_ctl_image *images);

/*
 * Checks that the inspected images can receive a resync. One that runs out of
 * space would destroy the old replica for nothing.
 */
kmr_err kmr_ctl_image_size_check_room(struct kmr_ctl_image *images,
                                      const char *sizes);

/* Grows each image that is too small. R9 must allow to overwrite them. */
kmr_err kmr_ctl_image_size_grow(struct kmr_ctl_image *images,
                                const char *sizes);

#endif
