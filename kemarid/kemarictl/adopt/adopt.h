/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_ADOPT_H
#define KMR_KEMARICTL_ADOPT_ADOPT_H

/* `kemarictl adopt`, which turns a libvirt domain into a protected VM. */

#include "kemarictl/util/command.h"

/* Runs `adopt` until the VM is protected, and returns the exit status. */
int kmr_ctl_adopt_run(const struct kmr_ctl_args *args);

#endif
