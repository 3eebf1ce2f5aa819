/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_LIST_H
#define KMR_KEMARICTL_BACKUP_BACKUP_LIST_H

#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"

/* Prints the backups in the `store` of `vm`, oldest first. Follows error.h. */
kmr_err kmr_ctl_backup_list(const char *vm, const char *store,
                            enum kmr_ctl_format format);

#endif
