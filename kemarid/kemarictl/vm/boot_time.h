/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_BOOT_TIME_H
#define KMR_KEMARICTL_VM_BOOT_TIME_H

/*
 * kemarid gives a large guest more time to start. Pacemaker has to wait at
 * least as long, or it stops the instance in the middle of the boot.
 */

#include <stdint.h>

#include "kemarictl/util/error.h"
#include "kemarictl/vm/vm_resource.h"

/*
 * Raises the timeout of the action that boots the VM, if the defined memory
 * needs that. With `restores`, the boot loads a saved state. Gets the time that
 * the boot may take in the optional `ret_ms`. It blocks, and follows error.h.
 */
kmr_err kmr_ctl_boot_time_allow(const char *vm, bool restores,
                                uint32_t *ret_ms);

/* Does that for the domain `xml`, before it becomes the VM's definition. */
kmr_err kmr_ctl_boot_time_prepare(const char *vm, const char *xml);

/*
 * Returns the time that kemarid gives the guest to power off, by this node's
 * settings. If the action's timeout is not understood, that is the upper limit.
 */
unsigned kmr_ctl_boot_time_shutdown_s(
    const char *vm, const struct kmr_ctl_vm_resource *resource);

#endif
