/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_ONLINE_VERIFY_H
#define KMR_DAEMON_ONLINE_VERIFY_H

/*
 * An online verify compares the two replicas of a running VM, and can repair
 * the differences (`kemarictl verify`). The primary's engine does the work.
 *
 * A replica is one node's copy of the disks. The engine is Kemari's code in
 * QEMU, and the primary, or owner, is the QEMU that runs the guest.
 */

#include "common/ipc.h"
#include "core/wire.h"
#include "daemon/vm.h"

/* These create and destroy `vm->verifier`; see struct kmr_vm. */
void kmr_online_verify_attach(struct kmr_vm *vm);
void kmr_online_verify_detach(struct kmr_vm *vm);

/*
 * Validates and broadcasts a client's request, and replies at once. `argv` has
 * the action, the primary's instance ID, and the rate in MiB/s (0 for the
 * default).
 */
void kmr_online_verify_request(struct kmr_ipc_client *client, struct kmr_vm *vm,
                               int argc, const char *const *argv);

/* Executes a KMR_MSG_VERIFY if it is addressed to the local QEMU. */
void kmr_online_verify_on_message(struct kmr_vm *vm, const struct kmr_msg *msg);

/* Refreshes `vm->verify` and the mismatches from the engine, asynchronously. */
void kmr_online_verify_query(struct kmr_vm *vm);

/*
 * Starts a verify when a pair becomes protected, if a replica may have changed
 * unnoticed. That is repeated until a comparison completes or is cancelled.
 */
void kmr_online_verify_on_transition(struct kmr_vm *vm);

/* Lets a standby learn from a node's `status` that it may inherit that duty. */
void kmr_online_verify_on_status(struct kmr_vm *vm,
                                 const struct kmr_pair_status *status);

/* Clears the state after QEMU has exited. */
void kmr_online_verify_reset(struct kmr_vm *vm);

#endif
