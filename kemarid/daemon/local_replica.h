/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_LOCAL_REPLICA_H
#define KMR_DAEMON_LOCAL_REPLICA_H

/* This node's replica of a VM (docs/design/replicas.md). */

#include "daemon/context.h"

/* ---- replica.c: the store and the images ---- */

/* Carries out `disks.request` of the pair. KMR_EVENT_REPLICA follows later. */
void kmr_local_replica_submit(struct kmr_vm *vm);

typedef void (*kmr_local_replica_cb)(struct kmr_vm *vm, void *user);
/* Calls `cb` once, when no request is under way; that may be at once. Returns
 * false if another caller is waiting already. */
bool kmr_local_replica_when_idle(struct kmr_vm *vm, kmr_local_replica_cb cb,
                                 void *user);

/* Looks at the images now, as a timer does each second. It steps the pair. */
void kmr_local_replica_check(struct kmr_vm *vm);
/* Notes that `vm->proc` is the process that may write to the images. */
void kmr_local_replica_set_writer(struct kmr_vm *vm);

/* Returns the operator's XML as it was when the replica was marked open. */
const char *kmr_local_replica_xml(const struct kmr_vm *vm);
/* Writes the `copy` of a replica as the UUID that the engine takes. */
void kmr_local_replica_uuid(uint64_t id, char ret_uuid[KMR_UUID_MAX]);
void kmr_local_replica_detach(struct kmr_vm *vm);

/* ---- choice.c: the operator chooses between replicas ---- */

/* Adds "replicas" and "kept" to the "own_disks" of a status. */
void kmr_replica_admin_json(const struct kmr_vm *vm, struct json_t *own_disks);
/* `force-boot` and `discard`. Without `accepted` they only show the loss. */
void kmr_replica_admin_force_boot(struct kmr_vm *vm,
                                  struct kmr_ipc_client *client, bool accepted);
void kmr_replica_admin_discard(struct kmr_vm *vm, struct kmr_ipc_client *client,
                               bool accepted);

#endif
