/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_BOOT_TIME_H
#define KMR_KEMARICTL_VM_BOOT_TIME_H

/*
 * kemarid gives a large guest more time to start. Pacemaker has to wait at
 * least as long, or it stops the instance in the middle of the boot. In
 * turn, Pacemaker's timeout limits the time that a guest gets to shut down.
 */

#include <stdint.h>

#include "kemarictl/disk/domain.h"
#include "kemarictl/vm/vm_resource.h"

/*
 * Raises the timeout of the action that boots `vm` in a copy of the
 * configuration, if the memory of `domain` needs that. NULL stands for the
 * defined domain. With `restores`, the boot loads a saved state.
 */
kmr_err kmr_ctl_boot_time_allow(xmlNode *config, const char *vm,
                                const struct kmr_ctl_domain *domain,
                                bool restores);

/* Returns the time that an ordinary boot of the defined domain may take. */
uint32_t kmr_ctl_boot_time_ms(const xmlNode *config, const char *vm);

/*
 * Returns the time that kemarid gives the guest to power off, by this node's
 * settings. If the action's timeout is not understood, that is the upper limit.
 */
unsigned kmr_ctl_boot_time_shutdown_s(const xmlNode *config, const char *vm);

#endif
