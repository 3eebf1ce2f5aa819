/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_UNDO_POINT_H
#define KMR_KEMARICTL_BACKUP_UNDO_POINT_H

/*
 * An undo point (backup_store.h) has what a restore overwrites. So to undo the
 * restore is to restore that point. The functions block, and the texts that
 * they yield are scratch values.
 */

#include "kemarictl/disk/restore_image.h"
#include "kemarictl/run/operation.h"

/*
 * Keeps what the backup `parent` would overwrite in the images of the stopped
 * VM. Gets the point's name, and the number of bytes in which the disks differ.
 */
kmr_err kmr_ctl_undo_point_make(const struct kmr_ctl_vm *vm, const char *store,
                                const char *parent,
                                struct kmr_ctl_restore_image **images,
                                const char **ret_name, uint64_t *ret_bytes);

/* Returns true if the undo point `name` has exactly these images. */
bool kmr_ctl_undo_point_matches(const char *store, const char *name,
                                struct kmr_ctl_restore_image **images);

/* Gets the point of the VM's last restore, and fails unless `store` has it. */
kmr_err kmr_ctl_undo_point_last(const struct kmr_ctl_operation *op,
                                const char *store, const char **ret_name);

/* Sets it in `store` and in a copy of the configuration. NULL means none. */
kmr_err kmr_ctl_undo_point_set_last(xmlNode *config, const char *vm,
                                    const char *store, const char *name);

/* Leaves the VM without one, in such a copy. */
kmr_err kmr_ctl_undo_point_forget(xmlNode *config, const char *vm);

/* Returns the command that restores the point `name`; NULL means the last. */
const char *kmr_ctl_undo_point_command(const struct kmr_ctl_args *args,
                                       const char *name);

/* Makes a restore's record say how to return to the optional point `name`. */
void kmr_ctl_undo_point_advise(struct kmr_ctl_operation *op, const char *name);

/* Returns the point that a record names, if it is in `store`, or else NULL. */
const char *kmr_ctl_undo_point_of(const struct kmr_ctl_unfinished *record,
                                  const char *store);

#endif
