/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_FIRMWARE_H
#define KMR_KEMARICTL_CHECK_FIRMWARE_H

/* The part of the domain checker for the guest's firmware. */

#include "kemarictl/check/context.h"

/* Checks the <loader> and the <nvram> in <os>. */
void kmr_check_firmware(struct kmr_check *check);

#endif
