/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_HW_USAGE_H
#define KMR_HYPERVISOR_HW_USAGE_H

/*
 * Finds out whether a QEMU depends on a failing disk or network interface.
 *
 * The answer comes from QEMU's open descriptors and sysfs, because the device
 * stack may have changed since the domain started. No call waits for storage.
 * `sys` is the mount point of sysfs, or NULL for /sys.
 */

#include <stdbool.h>
#include <sys/types.h>

/* Returns true if the process has opened the block device or a file on it,
 * directly or through partitions, LVM, multipath or RAID. */
bool kmr_hw_usage_has_block(pid_t pid, unsigned major, unsigned minor,
                            const char *sys);

/* Returns true if the interface `name` is a TAP device of the process, or a
 * port of that device's bridge, directly or through a bond or VLAN. */
bool kmr_hw_usage_has_link(pid_t pid, const char *name, const char *sys);

#endif
