/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_GROW_H
#define KMR_KEMARICTL_OPERATE_GROW_H

/* `kemarictl grow`, which enlarges a disk of a running VM. */

#include "kemarictl/util/command.h"

/* Runs `grow VM DISK SIZE`, and returns the exit status. */
int kmr_ctl_grow_run(const struct kmr_ctl_args *args);

#endif
