/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_DEVICE_H
#define KMR_KEMARICTL_CHECK_DEVICE_H

/* The part of the domain checker for all devices except disks. */

#include "kemarictl/check/context.h"

/* Checks `node`, a child element of <devices> other than <disk>. */
void kmr_check_device(struct kmr_check *check, const xmlNode *node);

#endif
