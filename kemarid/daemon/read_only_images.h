/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_READ_ONLY_IMAGES_H
#define KMR_DAEMON_READ_ONLY_IMAGES_H

/*
 * Keeps the list (read_only_compare.h) of this node's copies of a VM's
 * read-only images up to date. Nothing here waits for their storage.
 */

#include <jansson.h>

#include "daemon/vm.h"

struct kmr_read_only_images;

/* The timer of the result calls `on_change` when the list may have changed. */
struct kmr_read_only_images *kmr_read_only_images_new(
    struct kmr_vm *vm, void (*on_change)(struct kmr_vm *vm));

void kmr_read_only_images_free(struct kmr_read_only_images *images);

/*
 * Returns the list as a new reference, or NULL until the images have been
 * examined. The owner lists the images of its domain, and any other node those
 * of the guest's list `guests`, which may be NULL.
 */
json_t *kmr_read_only_images_list(struct kmr_read_only_images *images,
                                  json_t *guests);

/* Examines the images now, and waits briefly for that. */
void kmr_read_only_images_refresh(struct kmr_read_only_images *images);

#endif
