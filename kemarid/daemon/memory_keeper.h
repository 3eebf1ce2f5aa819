/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_MEMORY_KEEPER_H
#define KMR_DAEMON_MEMORY_KEEPER_H

/*
 * This module keeps a guest's memory after its local QEMU has ended, and passes
 * it to the next standby (docs/design/checkpoints.md). Each failure only leads
 * to a full copy, and to an event that says why.
 */

#include <stdbool.h>

#include "daemon/vm.h"

/* These create and destroy `vm->keeper`; see struct kmr_vm. */
void kmr_memory_keeper_attach(struct kmr_vm *vm);
void kmr_memory_keeper_detach(struct kmr_vm *vm);

/* Opens or discards the memory, after each step of the VM's state machine. */
void kmr_memory_keeper_update(struct kmr_vm *vm);

/* Gives up the memory, and does not keep that of the current QEMU. */
void kmr_memory_keeper_distrust(struct kmr_vm *vm, const char *reason);

/* Returns the process that holds the VM's memory, or 0. */
pid_t kmr_memory_keeper_holder(const struct kmr_vm *vm);

/*
 * Queues the QMP commands that pass any kept memory to the new local standby.
 * They must precede migrate-incoming.
 */
void kmr_memory_keeper_pass(struct kmr_vm *vm);

/*
 * Returns true if the prepared local standby is known to answer a comparison.
 * That also pays with new memory, because holes are then not sent.
 */
bool kmr_memory_keeper_can_compare(const struct kmr_vm *vm);

/*
 * Queues the QMP command that makes the local primary compare its memory with
 * that of the standby `peer`. It must precede migrate.
 */
void kmr_memory_keeper_compare(struct kmr_vm *vm, const char *peer);

/* Handles KEMARI_MEMORY_COMPARED, whose JSON text is `data`. */
void kmr_memory_keeper_on_compared(struct kmr_vm *vm, const char *data);

#endif
