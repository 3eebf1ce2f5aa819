/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_REPLICA_ADMIN_H
#define KMR_DAEMON_REPLICA_ADMIN_H

/*
 * This module lets the operator inspect a VM's replicas, and choose between
 * them when Kemari cannot (`kemarictl force-boot` and `kemarictl discard`).
 */

#include <stdbool.h>

#include "common/info.h"
#include "common/ipc.h"
#include "daemon/vm.h"

/*
 * Fills in the `replicas` of `disks`, and `kept`, the number of those that no
 * resync may overwrite without the operator's consent. Allocates from `pool`.
 */
void kmr_replica_admin_info(GPtrArray *pool, const struct kmr_vm *vm,
                            struct kmr_info_replicated_disks *disks);

/*
 * Declares the VM stopped on all nodes, so that it can boot from this node's
 * disks. Without `accepted`, it only describes what would be lost. The reply
 * may come later.
 */
void kmr_replica_admin_force_boot(struct kmr_vm *vm,
                                  struct kmr_ipc_client *client, bool accepted);

/*
 * Does the same without any consent, so that a resync still overwrites only an
 * empty replica or an older version of this one.
 */
void kmr_replica_admin_choose(struct kmr_vm *vm, struct kmr_ipc_client *client);

/*
 * Inspects the local images, and replies whether a new QEMU could run the guest
 * on them: with 0, with 1 and the obstacle, or with EX_TEMPFAIL if that may
 * pass.
 */
void kmr_replica_admin_check(struct kmr_vm *vm, struct kmr_ipc_client *client);

/*
 * Applies the rule of a boot (R8) to the last inspection, as if the resource
 * started with these parameters; `origin` is "" without replicated disks. The
 * JSON reply has `allowed`, or an `obstacle`, or neither if that is not known.
 */
void kmr_replica_admin_check_boot(const struct kmr_vm *vm,
                                  struct kmr_ipc_client *client,
                                  const char *config, const char *origin);

/*
 * Allows a resync to overwrite the local replica. Without `accepted`, it only
 * describes what would be lost. The reply may come later.
 */
void kmr_replica_admin_discard(struct kmr_vm *vm, struct kmr_ipc_client *client,
                               bool accepted);

#endif
