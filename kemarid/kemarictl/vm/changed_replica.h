/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CHANGED_REPLICA_H
#define KMR_KEMARICTL_VM_CHANGED_REPLICA_H

/*
 * If one of a stopped VM's two current replicas was changed by hand, kemarid
 * boots the other one, because a recovery must not wait for a person. But who
 * starts the VM may have made that change on purpose, and so is asked.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/vm.h"

/*
 * Has the replicas of a loaded, stopped VM inspected. Fails if a boot would
 * pass over a current one that was changed, and prints a note for a stale one.
 * It follows error.h.
 */
kmr_err kmr_ctl_changed_replica_check(const struct kmr_ctl_vm *vm);

/* Returns true if `replica`, which may be NULL, has nothing left to boot. */
bool kmr_ctl_changed_replica_is_lost(const struct kmr_info_replica *replica);

#endif
