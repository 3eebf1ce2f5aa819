/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_PROTECT_H
#define KMR_KEMARICTL_PROTECT_H

/* `kemarictl protect` and `drill`, which wait for a VM to be protected. */

#include "kemarictl/command.h"

/*
 * Runs `protect`: waits without a timeout until the VM is protected, and prints
 * the progress. Returns 0, or 1 if waiting cannot succeed.
 */
int kmr_ctl_protect_run(const struct kmr_ctl_args *args);

/*
 * Runs `drill`: waits for protection, hands the VM over, waits again, and
 * prints the downtime. Returns the exit status.
 */
int kmr_ctl_protect_drill(const struct kmr_ctl_args *args);

#endif
