/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_IMAGE_RESCUE_H
#define KMR_KEMARICTL_DISK_IMAGE_RESCUE_H

/* Saves an image of a replica that was deleted while its QEMU had it open. */

#include "kemarictl/util/error.h"

/*
 * Copies the file `from`, a path below /proc, to where the image `name` of `vm`
 * was. If another file is there, the copy gets the suffix ".rescued", and a
 * number if needed. It then counts as the replica's own image. Sets `*ret_path`
 * to its path, or to NULL if the image was only renamed. QEMU must have exited.
 * This blocks for as long as a copy takes.
 */
kmr_err kmr_ctl_image_rescue(const char *vm, const char *name, const char *from,
                             const char **ret_path);

#endif
