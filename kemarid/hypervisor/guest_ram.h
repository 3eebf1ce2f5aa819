/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_GUEST_RAM_H
#define KMR_HYPERVISOR_GUEST_RAM_H

/*
 * Finds the deleted file with a guest's RAM, which can outlive its QEMU.
 * kemarid never reads or maps it.
 *
 * The file is on the tmpfs of run-kemari-ram.mount, which gives it transparent
 * huge pages. Without that, or with the emulator of 0.3, it is a memfd.
 */

#include <sys/stat.h>

#include "common/proc.h"

/*
 * Returns an O_PATH descriptor for the RAM of the QEMU `proc`, or -errno.
 * -ENOENT means that QEMU does not keep its memory
 * (docs/design/checkpoints.md), and -ESRCH that it has exited.
 */
int kmr_guest_ram_open(const struct kmr_proc *proc);

/* Describes the RAM that the process has open. Returns 0 or -errno. */
int kmr_guest_ram_stat(pid_t pid, struct stat *ret_status);

/*
 * Creates such a file, as the engine's ram-file.c does. With `in_tmpfs`, it
 * prefers the tmpfs. Returns a descriptor, or -1 and errno.
 */
int kmr_guest_ram_create(bool in_tmpfs);

#endif
