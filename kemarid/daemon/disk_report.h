/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DISK_REPORT_H
#define KMR_DAEMON_DISK_REPORT_H

/* This module describes the state of replicated disks to the operator. */

#include <stdbool.h>
#include <stddef.h>

#include "common/info.h"
#include "core/disks.h"
#include "core/wire.h"
#include "daemon/status.h"
#include "daemon/vm.h"

/*
 * Describes the disks in `status` and all replicas, if the VM has replicated
 * disks. The result points into the arguments.
 */
struct kmr_info_replicated_disks kmr_disk_report_info(
    GPtrArray *pool, const struct kmr_vm *vm,
    const struct kmr_pair_status *status);

/* Writes the state of the local replica into the `size` bytes of `ret_text`. */
void kmr_disk_report_attribute(const struct kmr_vm *vm,
                               const struct kmr_status_view *view,
                               char *ret_text, size_t size);

/*
 * Logs an event for each disk whose state differs between `before` and `now`.
 * Returns true if a state has changed or a resync is running.
 */
bool kmr_disk_report_changes(struct kmr_vm *vm,
                             const struct kmr_disk_list *before,
                             const struct kmr_disk_list *now);

#endif
