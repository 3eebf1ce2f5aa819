/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_CHECKPOINT_H
#define KMR_KEMARICTL_BACKUP_BACKUP_CHECKPOINT_H

/*
 * Here, a checkpoint is libvirt's name for a set of dirty bitmaps. Each backup
 * creates one with a unique name, so no other backup can mistake it for its
 * own. libvirt knows it only while a job runs: a failover would lose that
 * metadata anyway, and virtnbdbackup refuses other programs' checkpoints.
 */

#include "kemarictl/disk/domain.h"

/* Returns a new checkpoint's XML as a scratch value, or NULL if impossible. */
const char *kmr_ctl_backup_checkpoint_new(const struct kmr_ctl_domain *domain);

/* Returns the checkpoint of the optional backup `path`, or NULL if lost. */
xmlDoc *kmr_ctl_backup_checkpoint_redefine(const char *vm, const char *path);

/* Returns the name of the optional `checkpoint` if it has the disk, or NULL. */
const char *kmr_ctl_backup_checkpoint_of(const xmlNode *checkpoint,
                                         const char *target);

/* Deletes libvirt's metadata of the checkpoints, and keeps their bitmaps. */
void kmr_ctl_backup_checkpoint_forget(const char *vm);

/* Removes all but the newest few bitmaps. */
void kmr_ctl_backup_checkpoint_prune(const char *vm);

#endif
