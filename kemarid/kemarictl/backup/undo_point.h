/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_UNDO_POINT_H
#define KMR_KEMARICTL_BACKUP_UNDO_POINT_H

/*
 * An undo point (backup_store.h) has what a restore overwrites. So to undo the
 * restore is to restore that point.
 *
 * `images` is an array of struct kmr_ctl_restore_image. The functions block,
 * and follow error.h. Names that they yield are freed with g_free().
 */

#include <stdint.h>

#include "kemarictl/run/operation.h"
#include "kemarictl/util/error.h"

/*
 * Keeps what the backup `parent` would overwrite in the images of the stopped
 * VM. Gets the point's name, and the number of bytes in which the disks differ.
 */
kmr_err kmr_ctl_undo_point_make(const struct kmr_ctl_vm *vm, const char *store,
                                const char *parent, const GPtrArray *images,
                                char **ret_name, uint64_t *ret_bytes);

/* Returns true if the undo point `name` has exactly these images. */
bool kmr_ctl_undo_point_matches(const char *store, const char *name,
                                const GPtrArray *images);

/* These get and set the point of `restore --undo`. NULL stands for none. */
kmr_err kmr_ctl_undo_point_last(const char *store, char **ret_name);
kmr_err kmr_ctl_undo_point_set_last(const char *store, const char *name);

/* Makes a restore's record say how to return to the optional point `name`. */
void kmr_ctl_undo_point_advise(struct kmr_ctl_operation *op, const char *name);

/* Returns the point that a record names, if it is in `store`, or else NULL. */
char *kmr_ctl_undo_point_of(const struct kmr_ctl_unfinished *record,
                            const char *store);

#endif
