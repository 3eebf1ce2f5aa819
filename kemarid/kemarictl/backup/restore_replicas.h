/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_RESTORE_REPLICAS_H
#define KMR_KEMARICTL_BACKUP_RESTORE_REPLICAS_H

/*
 * A restored replica overwrites those of all online nodes, and only the local
 * one is kept. These functions need the VM's definition.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/vm.h"

/* Checks that the guest could boot from a replica on this node. */
kmr_err kmr_ctl_restore_replicas_check_node(const struct kmr_ctl_vm *vm);

/* This spares the guest a shutdown after which its disks would be refused. */
kmr_err kmr_ctl_restore_replicas_check_writer(const struct kmr_ctl_vm *vm);

/*
 * Fails if another node could keep more than `own`, the local replica.
 * Otherwise adds a line to the scratch list `losses` for each replica that may
 * have data of its own.
 */
kmr_err kmr_ctl_restore_replicas_judge(const struct kmr_ctl_vm *vm,
                                       const struct kmr_ctl_replica *own,
                                       const char ***losses);

/*
 * Lets the stopped VM boot from this node's replica, if it has replicas. After
 * a `partial` restore, its lost sectors remain errors.
 */
kmr_err kmr_ctl_restore_replicas_select(struct kmr_ctl_vm *vm, bool partial);

#endif
