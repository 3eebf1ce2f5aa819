/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_HOTPLUG_H
#define KMR_KEMARICTL_OPERATE_HOTPLUG_H

/* `kemarictl attach` and `detach`, for the disks and NICs of a running VM. */

#include "kemarictl/util/command.h"

/* Runs `attach VM FILE`, and returns the exit status. */
int kmr_ctl_hotplug_attach(const struct kmr_ctl_args *args);

/* Runs `detach VM DISK|MAC`, and returns the exit status. */
int kmr_ctl_hotplug_detach(const struct kmr_ctl_args *args);

#endif
