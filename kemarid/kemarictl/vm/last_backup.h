/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_LAST_BACKUP_H
#define KMR_KEMARICTL_VM_LAST_BACKUP_H

/*
 * The time of a VM's last backup. It is a meta attribute of the VM's resource,
 * so that each node knows it without access to the backups.
 */

#include <time.h>

#include <libxml/tree.h>

#include "kemarictl/util/error.h"

/* Records a backup that began at `began`, in a copy of the configuration. */
kmr_err kmr_ctl_last_backup_set(xmlNode *config, const char *vm, time_t began);

/* Returns when the last backup began, or 0 if `config` knows of none. */
time_t kmr_ctl_last_backup_time(const xmlNode *config, const char *vm);

#include "kemarictl/vm/former.h"

#endif
