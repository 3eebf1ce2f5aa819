/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DISK_REPORT_H
#define KMR_DAEMON_DISK_REPORT_H

/* This module describes the state of replicated disks to the operator. */

#include <stdbool.h>
#include <stddef.h>

#include <jansson.h>

#include "core/disks.h"
#include "core/wire.h"
#include "daemon/status.h"
#include "daemon/vm.h"

/*
 * Returns a new JSON object that describes the disks in `status` and all
 * replicas. Returns JSON null if the VM has no replicated disks.
 */
json_t *kmr_disk_report_json(const struct kmr_vm *vm,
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
