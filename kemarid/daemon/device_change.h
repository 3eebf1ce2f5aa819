/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DEVICE_CHANGE_H
#define KMR_DAEMON_DEVICE_CHANGE_H

/*
 * Follows the changes that are made to a running guest's devices through
 * libvirt, as by `kemarictl attach`. QEMU allows them only without a standby.
 */

#include "daemon/vm.h"

/*
 * Finds the primary's TAP devices and disk images again. Call it when a
 * suspension of the protection (core/suspension.h) has ended.
 */
void kmr_device_change_rescan(struct kmr_vm *vm);

/* Drops a starting standby, whose XML may name the previous CD. */
void kmr_device_change_on_tray_moved(struct kmr_vm *vm);

#endif
