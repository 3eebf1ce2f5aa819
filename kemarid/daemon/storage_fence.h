/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STORAGE_FENCE_H
#define KMR_DAEMON_STORAGE_FENCE_H

/*
 * This module does the storage fencing for disks=reserved. See
 * docs/design/ownership.md.
 */

#include "daemon/vm.h"

/* `error` is NULL on success. Otherwise it is valid only during the call. */
typedef void (*kmr_storage_fence_cb)(struct kmr_vm *vm, const char *error);

/* These create and destroy `vm->storage_fence`; see struct kmr_vm. */
void kmr_storage_fence_attach(struct kmr_vm *vm);
void kmr_storage_fence_detach(struct kmr_vm *vm);

/*
 * Records the disks of the domain `xml` for later actions. Returns 0, or -errno
 * with a message in the KMR_REASON_MAX bytes of `ret_error`.
 */
int kmr_storage_fence_save_disks(const struct kmr_vm *vm, const char *xml,
                                 char *ret_error);

/*
 * Starts an action on the recorded disks, and cancels any running one. "take"
 * reserves them after the last writer has died, "preempt" also if it may be
 * alive, "renew" adds the owner's new paths, and "show" only queries them.
 * Returns 0, and `cb` follows; or returns -errno, such as -ENOENT if no disks
 * are recorded.
 */
int kmr_storage_fence_run(struct kmr_vm *vm, const char *action,
                          kmr_storage_fence_cb cb);

/* Kills the running action, if any. There is no callback. */
void kmr_storage_fence_cancel(struct kmr_vm *vm);

#endif
