/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_GUEST_RAM_H
#define KMR_HYPERVISOR_GUEST_RAM_H

/*
 * Opens the memfd with a guest's RAM, which then outlives its QEMU. kemarid
 * never reads or maps it.
 */

#include "common/proc.h"

/*
 * Returns a descriptor for the RAM of the QEMU `proc`, or -errno. -ENOENT means
 * that QEMU does not keep its memory (docs/design/checkpoints.md), and -ESRCH
 * that it has exited.
 */
int kmr_guest_ram_open(const struct kmr_proc *proc);

/*
 * Returns another descriptor for the same memory, or -errno. Unlike one from
 * dup(2), it shares no lock with `fd`.
 */
int kmr_guest_ram_reopen(int fd);

/* Closes `fd` in a thread, because freeing the memory can take seconds. */
void kmr_guest_ram_close(int fd);

#endif
