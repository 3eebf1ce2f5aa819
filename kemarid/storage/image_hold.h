/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_IMAGE_HOLD_H
#define KMR_STORAGE_IMAGE_HOLD_H

/*
 * Keeps a deleted image from vanishing with the process that has it open. No
 * call blocks, even if the image's file system hangs.
 */

#include <stdint.h>
#include <sys/types.h>

struct kmr_image_hold;

/* Looks among the open files of `pid` for the `id` of struct kmr_imagestat. */
struct kmr_image_hold *kmr_image_hold_new(pid_t pid, uint64_t id);

/* Returns an O_PATH descriptor of the file, or -1 if it was not found yet. */
int kmr_image_hold_fd(struct kmr_image_hold *hold);

/* Lets the file go. NULL is allowed. */
void kmr_image_hold_free(struct kmr_image_hold *hold);

#endif
