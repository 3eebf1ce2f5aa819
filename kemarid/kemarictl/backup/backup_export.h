/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_EXPORT_H
#define KMR_KEMARICTL_BACKUP_BACKUP_EXPORT_H

#include "kemarictl/util/error.h"

/*
 * Runs a user's shell command in a directory that has each disk of the backup
 * `name` as a read-only raw file, and gets its exit status. Follows error.h.
 *
 * A guest's file system may be made to exploit whatever parses it. So the
 * command gets a user of its own, no network, and no way to outlive this call.
 * The files exist only in this process's mount namespace, which ends with it.
 */
kmr_err kmr_ctl_backup_export(const char *store, const char *name,
                              const char *command, int *ret_status);

#endif
