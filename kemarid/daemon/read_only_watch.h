/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_READ_ONLY_WATCH_H
#define KMR_DAEMON_READ_ONLY_WATCH_H

/*
 * The nodes tell each other what their copies of a VM's read-only images
 * contain. Each one compares all these reports with the guest's, and gives its
 * state machine the result (core/read_only.h). See docs/design/disks.md.
 */

#include "common/info.h"
#include "core/wire.h"
#include "daemon/vm.h"

/* These create and destroy `vm->read_only`; see struct kmr_vm. */
void kmr_read_only_watch_attach(struct kmr_vm *vm);
void kmr_read_only_watch_detach(struct kmr_vm *vm);

/* Follows the VM's state. Call it after each step. */
void kmr_read_only_watch_update(struct kmr_vm *vm);

/* Checks the local images now, as a timer does every second. */
void kmr_read_only_watch_check(struct kmr_vm *vm);

/* These recognize and handle the report of another node. */
bool kmr_read_only_watch_is_report(const struct kmr_msg *msg);
void kmr_read_only_watch_on_report(struct kmr_daemon *daemon,
                                   const struct kmr_member *node,
                                   const struct kmr_msg *msg);

/* Lists the nodes whose images differ in `info`. The texts are in `pool`. */
void kmr_read_only_watch_info(GPtrArray *pool, struct kmr_vm *vm,
                              struct kmr_info_pair *info);

#endif
