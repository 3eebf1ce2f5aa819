/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_LAST_BACKUP_H
#define KMR_KEMARICTL_VM_LAST_BACKUP_H

/*
 * The time of a VM's last backup. It is a meta attribute of the VM's resource,
 * so that each node knows it without access to the backups.
 */

#include <time.h>

#include "kemarictl/vm/cluster.h"

struct kmr_ctl_last_backup {
    time_t began;     /* or 0 if none is known */
    const char *node; /* the only one that is known to see it, or NULL */
};

/* Records a backup, in a copy of the configuration. */
kmr_err kmr_ctl_last_backup_set(xmlNode *config, const char *vm,
                                const struct kmr_ctl_last_backup *backup);

/* Returns the last backup that was made. Its `node` is a scratch value. */
struct kmr_ctl_last_backup kmr_ctl_last_backup_made(const xmlNode *config,
                                                    const char *vm);

/* Returns the last one that is not on an offline node alone. */
struct kmr_ctl_last_backup kmr_ctl_last_backup_available(
    const struct kmr_ctl_cluster *cluster, const char *vm);

/* Returns ", only on NODE" as a scratch value, or "". */
const char *kmr_ctl_last_backup_place(const struct kmr_ctl_last_backup *backup);

#endif
