/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_NVRAM_H
#define KMR_KEMARICTL_VM_NVRAM_H

/*
 * Lets the UEFI variables of a VM with shared or reserved disks follow it from
 * host to host; see docs/design/disks.md. kemarid has a task for a boot, and
 * one for a change while the guest runs.
 */

#include "kemarictl/vm/vm.h"

/*
 * These do nothing unless the loaded `vm` is stopped and has such variables.
 * The first fetches them into the local file. The second publishes that file,
 * after it was replaced.
 */
kmr_err kmr_ctl_nvram_fetch(const struct kmr_ctl_vm *vm);
kmr_err kmr_ctl_nvram_replaced(const struct kmr_ctl_vm *vm);

#endif
