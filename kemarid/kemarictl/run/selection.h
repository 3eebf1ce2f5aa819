/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_RUN_SELECTION_H
#define KMR_KEMARICTL_RUN_SELECTION_H

#include "kemarictl/util/command.h"

/*
 * Runs the operation for the VM that the command line names, if any, or with
 * --all for each one that the command `selects`. Returns the exit status.
 */
int kmr_ctl_selection_run(const struct kmr_ctl_args *args);

#endif
