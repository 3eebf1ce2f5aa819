/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_SITE_DISKS_H
#define KMR_KEMARICTL_BACKUP_SITE_DISKS_H

/* A site restores all disks of a copy, or none. The VM needs a definition. */

#include "kemarictl/vm/vm.h"

/* Checks that the VM's configuration allows a restore of all its disks. */
kmr_err kmr_ctl_site_disks_check(const struct kmr_ctl_vm *vm);

/* Checks that the copy `name` has the VM's UUID, and exactly its disks. */
kmr_err kmr_ctl_site_disks_match(const struct kmr_ctl_vm *vm, const char *store,
                                 const char *name);

#endif
