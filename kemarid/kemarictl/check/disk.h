/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_DISK_H
#define KMR_KEMARICTL_CHECK_DISK_H

/* The part of the domain checker for disks. */

#include "kemarictl/check/context.h"

/* Checks a <disk> element: its bus, its driver options and its storage. */
void kmr_check_disk(struct kmr_check *check, const struct kmr_ctl_disk *disk);

#endif
