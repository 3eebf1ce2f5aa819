/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_MEMORY_USE_H
#define KMR_HYPERVISOR_MEMORY_USE_H

/*
 * Measures who uses the host's memory. It finds the QEMUs by libvirt's status
 * files, so it needs neither libvirtd nor kemarid's knowledge of its own VMs.
 */

#include <sys/types.h>

#include "core/memory_meter.h"

/*
 * `holders` are `count` processes that have kept memory open. Any thread may
 * call this. It takes about a millisecond for each domain.
 */
struct kmr_memory_sample kmr_memory_use_sample(const pid_t *holders,
                                               unsigned count);

/*
 * Makes the samples count the guest's RAM (guest_ram.h) that the process `pid`
 * has open between two QEMUs. It would pass for a program's, whose peak still
 * counts when the next QEMU has that RAM. This lasts until the process exits.
 */
void kmr_memory_use_announce(pid_t pid);

#endif
