/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_HOTPLUG_H
#define KMR_KEMARICTL_OPERATE_HOTPLUG_H

/*
 * What `attach` and `detach` share, and what they leave when interrupted.
 *
 * A boot after a crash must find each disk to which the guest has written. So a
 * device enters the definition before it is plugged in, and leaves it only
 * after the guest has released it.
 */

#include "kemarictl/operate/device_change.h"

/* QEMU otherwise refuses to hotplug a writable disk (x-kemari-pin-disks). */
kmr_err kmr_ctl_hotplug_allow_disks(const struct kmr_ctl_device_change *change,
                                    bool allow);

/* Refuses a <disk> on a bus without hotplug. */
kmr_err kmr_ctl_hotplug_check_bus(const struct kmr_ctl_device_change *change,
                                  const xmlNode *device);

/*
 * Gives the defined disks and NICs their present addresses, by which the guest
 * names them. Otherwise libvirt would renumber them at the next boot. If that
 * conflicts with a pending edit, it adds none, and returns a warning.
 */
const char *kmr_ctl_hotplug_pin_addresses(struct kmr_ctl_device_change *change);

/*
 * Fails if the unfinished operation has left a writable disk in the definition
 * that the running guest lacks. Nothing replicates such a disk.
 */
kmr_err kmr_ctl_hotplug_check_cancel(struct kmr_ctl_operation *op);

/*
 * Returns the target of a disk to g_free() that a boot on `node` must omit,
 * or NULL. If the guest has moved before an unfinished `attach` gave it the
 * disk, then its host has only the empty image that was made for a resync.
 */
char *kmr_ctl_hotplug_unfilled(const xmlNode *config, const char *vm,
                               const char *node);

#endif
