/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_LAST_BACKUP_H
#define KMR_KEMARICTL_VM_LAST_BACKUP_H

/*
 * The time of a VM's last backup. It is a meta attribute of the VM's resource,
 * so that each node knows it without access to the backups.
 */

#include <stdbool.h>
#include <time.h>

#include "kemarictl/util/error.h"

/* Records a backup that began at `began`. */
kmr_err kmr_ctl_last_backup_set(const char *vm, time_t began);

/*
 * Returns when the last backup began, or 0 if there is none or Pacemaker does
 * not answer. The result is cached for 30 s.
 */
time_t kmr_ctl_last_backup_get(const char *vm);

/* Formats the age of the last backup. Returns false if there is none. */
bool kmr_ctl_last_backup_age(const char *vm, char *ret_text, size_t size);

#endif
