/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DEFINITION_WATCH_H
#define KMR_DAEMON_DEFINITION_WATCH_H

/*
 * Notices that a VM's definition no longer describes its local QEMU, as after
 * an older CIB was pushed. A child compares the two for all VMs of this node
 * (kemarictl/helper/redefined.c). A standby does so too, and so knows it when
 * it takes over.
 */

#include <jansson.h>

#include "daemon/vm.h"

void kmr_definition_watch_start(struct kmr_daemon *daemon);
void kmr_definition_watch_stop(struct kmr_daemon *daemon);

/*
 * Returns an object with the status members `redefined` and `redefined_disks`,
 * or NULL if there is no difference. It is valid during this work item.
 */
json_t *kmr_definition_watch_get(const struct kmr_vm *vm);

/*
 * Returns true if a new standby would get images that the guest has left. It
 * then puts the reason in `ret_reason`, which has KMR_REASON_MAX bytes.
 */
bool kmr_definition_watch_misleads_standby(const struct kmr_vm *vm,
                                           char *ret_reason);

#endif
