/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_RESTORE_H
#define KMR_KEMARICTL_BACKUP_RESTORE_H

/*
 * The steps that replace a VM's disks with a backup, for `restore` and for a
 * site's promotion. They follow restore_plan.h, block, and print their
 * progress.
 */

#include "kemarictl/backup/restore_plan.h"

/* Stops the VM, and keeps its data. No disk is changed. */
kmr_err kmr_ctl_restore_stage(struct kmr_ctl_vm *vm,
                              struct kmr_ctl_restore *restore);

/* Then replaces the disks. The VM stays disabled. */
kmr_err kmr_ctl_restore_replace(struct kmr_ctl_vm *vm,
                                struct kmr_ctl_restore *restore);

#endif
