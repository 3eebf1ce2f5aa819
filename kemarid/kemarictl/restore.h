/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_RESTORE_H
#define KMR_KEMARICTL_RESTORE_H

/* The command that boots a VM from a backup. See kemarictl(8). */

#include "kemarictl/command.h"

/* Runs `kemarictl restore` under the VM's lock, and returns its exit status. */
int kmr_ctl_restore_run(const struct kmr_ctl_args *args);

#endif
