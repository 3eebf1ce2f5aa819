/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_BACK_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_BACK_H

/*
 * The second half of `kemarictl release`, which also undoes a failed adoption.
 * The functions follow error.h.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/transfer.h"
#include "kemarictl/vm/vm.h"

/* Disables the VM's resource, if it has one, and waits for its stop. */
kmr_err kmr_ctl_transfer_back_stop(struct kmr_ctl_vm *vm);

/*
 * Resumes a guest that has migrated live, without waiting for Pacemaker's stop,
 * which leaves a plain domain alone. kemarid boots nothing meanwhile: first the
 * saved state prevents that, and then the domain. After a failure,
 * kmr_ctl_transfer_back_finish() repeats these steps in the slow way.
 */
void kmr_ctl_transfer_back_resume(struct kmr_ctl_transfer *transfer,
                                  struct kmr_ctl_vm *vm);

/*
 * Ends a transfer at any stage, with the VM in plain libvirt and unknown to
 * Pacemaker. It fails while an enabled resource runs the guest. It prints its
 * progress, and may be repeated.
 */
kmr_err kmr_ctl_transfer_back_finish(struct kmr_ctl_vm *vm,
                                     struct kmr_ctl_transfer *transfer);

#endif
