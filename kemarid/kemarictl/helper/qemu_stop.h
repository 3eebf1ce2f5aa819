/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_QEMU_STOP_H
#define KMR_KEMARICTL_HELPER_QEMU_STOP_H

/* Stops a VM's QEMU over its QMP socket, without kemarid. */

#include "common/proc.h"

enum kmr_ctl_qemu_fate {
    KMR_CTL_QEMU_POWERED_OFF,
    KMR_CTL_QEMU_FORCED_OFF, /* The guest has ignored the power button. */
    KMR_CTL_QEMU_KILLED,
    KMR_CTL_QEMU_SPARED,   /* No peer is known to have the guest. */
    KMR_CTL_QEMU_SURVIVED, /* It could not be stopped in time. */
};

/*
 * Stops the QEMU `proc` within `timeout_ms`. `instance` is the UUID that names
 * its QMP socket. The guest gets three quarters of that time to shut down
 * before QEMU is killed. Unless the stop `may_end` the guest, QEMU is killed
 * only if the guest continues on the peer.
 */
enum kmr_ctl_qemu_fate kmr_ctl_qemu_stop(const struct kmr_proc *proc,
                                         const char *instance, bool may_end,
                                         int timeout_ms);

#endif
