/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_IMAGE_REPORT_H
#define KMR_DAEMON_IMAGE_REPORT_H

/* Puts the nodes' notes about a VM's images (image_notes.h) into its status. */

#include "common/info.h"
#include "daemon/vm.h"

/* Returns how the images on `node` differ from their records, in `pool`. */
struct kmr_info_image **kmr_image_report_findings(GPtrArray *pool,
                                                  const struct kmr_vm *vm,
                                                  const char *node);

/*
 * Sets `deleted_image`, `redefined` and `redefined_disks`. The other members of
 * `info` must be complete.
 */
void kmr_image_report_info(GPtrArray *pool, const struct kmr_vm *vm,
                           struct kmr_info_pair *info);

#endif
