/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_RECORDS_H
#define KMR_KEMARICTL_VM_RECORDS_H

/*
 * Removes or renames what the nodes keep about a stopped VM outside the CIB's
 * configuration: kemarid's memory, its files, and Pacemaker's status.
 *
 * A replica's history lasts as long as its images. Without the ownership record
 * it alone keeps a stale replica from booting, if the VM is defined again.
 *
 * The functions block, and fail if any node of the cluster does not take part
 * to the end. They may then be repeated. The caller holds the loaded VM's lock.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/vm.h"

/*
 * Fails unless every node can take part. One that is left out would bring the
 * ownership record back, without the voters that could change it.
 */
kmr_err kmr_ctl_records_check_nodes(const struct kmr_ctl_vm *vm);

/* Returns true if this node has the history of a replica of `vm`. */
bool kmr_ctl_records_has_history(const char *vm);

/* Returns true if it has one of the domain with this UUID, under any name. */
bool kmr_ctl_records_is_history_of(const char *vm, const char *uuid);

/* Fails if any node has a record or a libvirt domain with this VM's name. */
kmr_err kmr_ctl_records_check_unused(const struct kmr_ctl_vm *vm);

/* Makes all nodes forget `vm`, whose resource was deleted or renamed. */
kmr_err kmr_ctl_records_forget(const struct kmr_ctl_vm *vm);

/*
 * Gives the records of `vm` to the VM `to`, which must be unable to start, and
 * forgets `vm`. `resource` is the new ID of its resource, or "".
 */
kmr_err kmr_ctl_records_rename(const struct kmr_ctl_vm *vm, const char *to,
                               const char *resource);

/*
 * Lets this node's images boot as a new VM, whatever an earlier one has left
 * that had its name, or the UUID and images of the optional `xml`. The caller
 * has found no data on the other hosts.
 */
kmr_err kmr_ctl_records_accept_images(const struct kmr_ctl_vm *vm,
                                      const char *xml);

#endif
