/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_PREPARE_BOOT_H
#define KMR_KEMARICTL_HELPER_PREPARE_BOOT_H

/* Checks a VM before each boot. Standbys and takeovers are not affected. */

#include "kemarictl/util/command.h"

/* Runs `prepare-boot`. kemarid boots the VM only if the result is 0. */
int kmr_ctl_prepare_boot_run(const struct kmr_ctl_args *args);

#endif
