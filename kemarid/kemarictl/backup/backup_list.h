/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_LIST_H
#define KMR_KEMARICTL_BACKUP_BACKUP_LIST_H

#include "kemarictl/util/command.h"

/* Prints the backups in the `store` of `vm`, oldest first. Follows error.h. */
int kmr_ctl_backup_list(const char *vm, const char *store,
                        enum kmr_ctl_format format, char **ret_error);

#endif
