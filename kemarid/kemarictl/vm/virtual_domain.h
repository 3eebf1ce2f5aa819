/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_VIRTUAL_DOMAIN_H
#define KMR_KEMARICTL_VM_VIRTUAL_DOMAIN_H

/*
 * Takes a VM from its VirtualDomain resource, and gives it back. Neither the
 * guest nor the resources that depend on it stop: during the transfer, a Dummy
 * resource has the VM's constraints. See docs/design/operations.md.
 *
 * The functions block, follow error.h, and may be repeated. They do nothing for
 * a VM that has never had such a resource.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/transfer.h"
#include "kemarictl/vm/vm.h"

/*
 * Gets the ID of the VirtualDomain resource that the VM has, or had before its
 * adoption, as a scratch value, or NULL. Fails if the transfer is impossible.
 */
kmr_err kmr_ctl_virtual_domain_check(const struct kmr_ctl_vm *vm,
                                     const char **ret_id);

/*
 * These make the whole change of an adoption, or of a release to VirtualDomain,
 * in a copy of the configuration that is only for the scheduler. The first gets
 * the settings that are lost (inheritance.h).
 */
kmr_err kmr_ctl_virtual_domain_try_adoption(xmlNode *config,
                                            const struct kmr_ctl_vm *vm,
                                            const char ***ret_losses);
kmr_err kmr_ctl_virtual_domain_try_release(xmlNode *config,
                                           const struct kmr_ctl_vm *vm);

/*
 * Begins a transfer of a guest whose definition in the cluster is `xml`. A
 * VirtualDomain resource is recorded and deleted.
 */
kmr_err kmr_ctl_virtual_domain_begin(struct kmr_ctl_vm *vm,
                                     const struct kmr_ctl_transfer *transfer,
                                     const char *xml);

/*
 * Creates the VM's clone, with the settings of any recorded resource. The lost
 * ones are in `ret_losses`.
 */
kmr_err kmr_ctl_virtual_domain_create_heir(xmlNode *config, const char *vm,
                                           const char ***ret_losses);

/*
 * Records how the VM returns to VirtualDomain, and rewrites the resource's
 * `config` file if that is outdated. The resource is `enabled`, or else
 * stopped. It is pinned if other nodes may have stale disks or a stale file.
 */
kmr_err kmr_ctl_virtual_domain_prepare(struct kmr_ctl_vm *vm,
                                       const struct kmr_ctl_transfer *transfer,
                                       bool enabled);

/*
 * Ends a transfer. Kemari's resource gets the constraints, if it exists.
 * Otherwise the VirtualDomain resource is restored.
 */
kmr_err kmr_ctl_virtual_domain_end(struct kmr_ctl_vm *vm);

/* Returns true if a transfer has begun, and its node is online. */
bool kmr_ctl_virtual_domain_is_moving(const struct kmr_ctl_vm *vm);

/* Deletes the record of the former resource. */
kmr_err kmr_ctl_virtual_domain_forget(xmlNode *config, const char *vm);

#endif
