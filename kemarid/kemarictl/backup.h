/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_H
#define KMR_KEMARICTL_BACKUP_H

/* The command that backs up running VMs. See kemarictl(8). */

#include "kemarictl/command.h"

/* Runs `kemarictl backup`, and returns its exit status. */
int kmr_ctl_backup_run(const struct kmr_ctl_args *args);

#endif
