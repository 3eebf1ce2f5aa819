/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_UPGRADE_H
#define KMR_KEMARICTL_OPERATE_UPGRADE_H

/* `kemarictl upgrade`, which moves running guests to the installed QEMU. */

#include "kemarictl/util/command.h"

/* Returns the exit status, which is 0 if each selected VM is now up to date. */
int kmr_ctl_upgrade_run(const struct kmr_ctl_args *args);

#endif
