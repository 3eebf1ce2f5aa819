/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_REDEFINITION_H
#define KMR_KEMARICTL_DEFINE_REDEFINITION_H

/* Compares a `new` definition with what the cluster knows about its VM. */

#include "kemarictl/run/operation.h"

/*
 * Adds `new` to the plan (guard/plan.h), with the VM's optional `former` name.
 * Fails at once if the guard would refuse the plan so far. The checks of the
 * hosts come later, because they are slow, and would advise deleting an image
 * that belongs to another VM.
 */
kmr_err kmr_ctl_redefinition_plan(struct kmr_ctl_operation *op,
                                  const struct kmr_ctl_definition *new,
                                  const char *former);

/* Refuses another UUID, and other storage unless the VM is stopped. */
kmr_err kmr_ctl_redefinition_check(const struct kmr_ctl_vm *vm,
                                   const struct kmr_ctl_definition *new);

/*
 * If an older CIB is restored, the definition may no longer name the images
 * that the guest uses. kemarid reports those as `redefined_disks`. Returns a
 * copy of the defined domain, in which each such disk is corrected if `new`
 * names its image again. That is no change for the guest.
 */
struct kmr_ctl_domain *kmr_ctl_redefinition_put_back(
    const struct kmr_ctl_vm *vm, const struct kmr_ctl_domain *new);

/* Notes in `plan` if the first boot may not have the data the user expects. */
void kmr_ctl_redefinition_warn(struct kmr_ctl_plan *plan,
                               const struct kmr_ctl_vm *vm,
                               const struct kmr_ctl_definition *new);

#endif
