/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_QEMU_PROCESS_H
#define KMR_DAEMON_QEMU_PROCESS_H

/*
 * This module manages the local QEMU process of a VM: it starts the process
 * through libvirt, watches it, and kills it.
 *
 * The VM's state machine, the "pair" (core/pair.h), requests starts and kills
 * as effects, and gets the results as events. Each QEMU process is an
 * "instance" with its own UUID.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/command.h"
#include "daemon/vm.h"
#include "hypervisor/virt.h"

/* These create and destroy `vm->qemu`; see struct kmr_vm. */
void kmr_qemu_attach(struct kmr_vm *vm);
void kmr_qemu_detach(struct kmr_vm *vm);

/* Starts a primary or a standby, as `effect` says. KMR_EVENT_DONE follows. */
void kmr_qemu_start(struct kmr_vm *vm, const struct kmr_effect *effect);

/*
 * Reports that the state file is on disk up to `ticket`. A start may be waiting
 * for the file to name the new QEMU.
 */
void kmr_qemu_on_state_saved(struct kmr_vm *vm, uint64_t ticket);

/*
 * Takes over a QEMU from the previous kemarid, and passes the KMR_EVENT_ADOPT
 * `event` to the pair. The caller sets `vm->proc`, if it found the process.
 */
void kmr_qemu_adopt(struct kmr_vm *vm, struct kmr_event *event);

/*
 * Searches again for an adopted QEMU whose process was not found. Returns false
 * if the QEMU has now been reported dead.
 */
bool kmr_qemu_search(struct kmr_vm *vm);

/* Kills QEMU or aborts its start. KMR_EVENT_REAPED follows once it is dead. */
void kmr_qemu_kill(struct kmr_vm *vm, const struct kmr_effect *effect);

/* Tells the pair that the guest has powered off. Repeated calls are ignored. */
void kmr_qemu_on_power_off(struct kmr_vm *vm);

/*
 * Stops watching QEMU, and closes the QMP and libvirt connections for the VM.
 * Pending callbacks are not called. The process is not affected.
 */
void kmr_qemu_disconnect(struct kmr_vm *vm);

/*
 * Queues the libvirt call `op` for the VM's domain; see kmr_virt_submit().
 * `cb` gets `vm` as its user data. Returns 0, or -errno; then there is no
 * callback.
 */
int kmr_qemu_call_libvirt(struct kmr_vm *vm, enum kmr_virt_op op,
                          const char *text, uint32_t timeout_ms,
                          kmr_virt_cb cb);

/*
 * Reports the result of the command with `tag` to the pair. For a failure,
 * `reason` is logged, and `maybe` means that the command may still have taken
 * effect.
 */
void kmr_qemu_command_done(struct kmr_vm *vm, enum kmr_command command,
                           uint32_t tag, bool ok, bool maybe,
                           const char *reason);

/*
 * Checks whether a domain with the VM's name runs on this node that Kemari did
 * not start, and tells the pair if that has changed.
 */
void kmr_qemu_check_unmanaged(struct kmr_vm *vm);

/* These are the callbacks of struct kmr_virt_ops. `user` is the daemon. */
void kmr_qemu_on_libvirt_connected(bool up, const char *reason, void *user);
void kmr_qemu_on_domain_event(const char *name, void *user);

#endif
