/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_ENGINE_DRIVER_H
#define KMR_DAEMON_ENGINE_DRIVER_H

/*
 * This module controls the checkpoint engine in a VM's local QEMU. It executes
 * the commands of the state machine, and reports the engine's state back.
 *
 * The engine is Kemari's code in QEMU: it sends the guest's state from the
 * primary to the standby over a migration stream. dispatch.c passes in the
 * commands (core/command.h), and the results return as events (core/event.h).
 */

#include <stdbool.h>

#include "core/wire.h"
#include "daemon/vm.h"
#include "hypervisor/qmp.h"

/* These create and destroy `vm->engine`; see struct kmr_vm. */
void kmr_engine_driver_attach(struct kmr_vm *vm);
void kmr_engine_driver_detach(struct kmr_vm *vm);

/*
 * Starts the command in a KMR_EFFECT_COMMAND. KMR_EVENT_DONE reports its
 * success or failure. A VM runs one command at a time.
 */
void kmr_engine_driver_execute(struct kmr_vm *vm,
                               const struct kmr_effect *effect);

/* Stops polling and clears the engine's status, after QEMU has exited. */
void kmr_engine_driver_reset(struct kmr_vm *vm);

/*
 * On the standby: adds its migration URI, its staging size, and whether it can
 * compare its RAM, to a READY message.
 */
void kmr_engine_driver_fill_ready(const struct kmr_vm *vm, struct kmr_msg *msg);

/* On the primary: stores these values from the standby's READY message. */
void kmr_engine_driver_on_ready(struct kmr_vm *vm, const struct kmr_msg *msg);

/*
 * Returns true if `instance` is the ID of the VM's local QEMU, or is empty, as
 * it is for an engine that has not been prepared yet.
 */
bool kmr_engine_driver_is_local(const struct kmr_vm *vm, const char *instance);

/*
 * Passes the engine's status to the state machine. `polled` is true for the
 * reply to a query, and false for a QMP event.
 */
void kmr_engine_driver_on_status(struct kmr_vm *vm,
                                 const struct kmr_qmp_status *status,
                                 bool polled);

/* Starts the periodic poll if the VM has a QEMU and is not yet polled. */
void kmr_engine_driver_ensure_polling(struct kmr_vm *vm);

/*
 * Polls soon after a phase change, which may affect replicated disks. Resets
 * the progress when a synchronization has ended.
 */
void kmr_engine_driver_on_transition(struct kmr_vm *vm);

/* Catches up on missed events after QMP has connected. `user` is the VM. */
void kmr_engine_driver_on_connected(void *user);

/*
 * Handles KEMARI_OVERLOAD. `unprotected` means that the engine asks to drop the
 * standby instead of throttling the guest.
 */
void kmr_engine_driver_on_overload(struct kmr_vm *vm, bool unprotected);

/* Tests the links to an inviting primary, while the standby's QEMU starts. */
void kmr_engine_driver_on_invite(struct kmr_vm *vm, const char *addresses);

#endif
