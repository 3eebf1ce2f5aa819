/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_OOM_SCORE_H
#define KMR_DAEMON_OOM_SCORE_H

/*
 * This module makes spares and standbys the first victims of the kernel's OOM
 * killer, because their death ends no guest. A QEMU that stops being one gets
 * back the score that it had from libvirtd, also from a later kemarid.
 */

#include "daemon/vm.h"

/* Follows the VM's phase. Call this after each step. */
void kmr_oom_score_update(struct kmr_vm *vm);

/* Call this at kemarid's exit. After a downgrade, nothing would lower it. */
void kmr_oom_score_restore(struct kmr_vm *vm);

#endif
