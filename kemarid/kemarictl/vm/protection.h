/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_PROTECTION_H
#define KMR_KEMARICTL_VM_PROTECTION_H

/*
 * Suspends, resumes and awaits the protection of a VM, from any node. The
 * functions block, refresh the view, print their progress, and follow error.h.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/vm.h"

/*
 * Suspends the protection for `seconds` (1 to KMR_SUSPENSION_MAX_S), and waits
 * until the standby is gone. The suspension ends early if the guest has to
 * leave its node. The caller holds the VM's lock.
 */
kmr_err kmr_ctl_protection_suspend(struct kmr_ctl_vm *vm, unsigned seconds);

/* Ends a suspension, without waiting for a standby. */
kmr_err kmr_ctl_protection_resume(struct kmr_ctl_vm *vm);

/* Fails if the resource is missing, disabled or (-ENOTSUP) not promotable. */
kmr_err kmr_ctl_protection_check_resource(struct kmr_ctl_vm *vm);

/*
 * Fails if `node` is known to exceed its memory limit. It would admit no
 * standby in place of the VM's QEMU there.
 */
kmr_err kmr_ctl_protection_check_memory(const struct kmr_ctl_vm *vm,
                                        const char *node);

/*
 * Waits without a timeout until the VM is protected, and its network probes
 * have settled. Fails if waiting cannot succeed, or with -ENETDOWN at a fault
 * of the guest's network or of the standby's storage.
 */
kmr_err kmr_ctl_protection_wait(struct kmr_ctl_vm *vm);

/*
 * Likewise waits for a pair whose ownership record is newer than `generation`.
 * Gives up when no standby has been synchronizing for 90 s in total.
 */
kmr_err kmr_ctl_protection_wait_replaced(struct kmr_ctl_vm *vm,
                                         long long generation);

#endif
