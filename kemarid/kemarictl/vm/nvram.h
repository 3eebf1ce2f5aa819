/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_NVRAM_H
#define KMR_KEMARICTL_VM_NVRAM_H

/*
 * Lets the UEFI variables of a VM with shared or reserved disks follow it from
 * host to host; see docs/design/disks.md. The functions block, and follow
 * util/error.h.
 */

#include <jansson.h>

#include "kemarictl/vm/vm.h"

/*
 * These two do the work of the local kemarid on `node`. Both requests have "vm"
 * and the ownership record's "generation".
 *
 * The first declares the file "path" of the VM with that "uuid" the original,
 * and copies it to all online nodes.
 *
 * The second gives the file in the domain "xml" the current variables before a
 * boot, and publishes it. "previous" is the node of the record's last owner, or
 * "". With "forced", the file stays as it is if the variables are out of reach.
 */
kmr_err kmr_ctl_nvram_publish(const char *node, const json_t *request);
kmr_err kmr_ctl_nvram_boot(const char *node, const json_t *request);

/*
 * These do nothing unless the loaded `vm` is stopped and has such variables.
 * The first fetches them into the local file. The second publishes that file,
 * after it was replaced.
 */
kmr_err kmr_ctl_nvram_fetch(const struct kmr_ctl_vm *vm);
kmr_err kmr_ctl_nvram_replaced(const struct kmr_ctl_vm *vm);

#endif
