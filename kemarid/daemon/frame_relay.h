/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_FRAME_RELAY_H
#define KMR_DAEMON_FRAME_RELAY_H

/*
 * This module forwards a guest's unread incoming Ethernet frames from the old
 * primary's node to the new one. It is an optimization: no safety rule depends
 * on it.
 */

#include <stdbool.h>

#include "core/engine.h"
#include "core/wire.h"
#include "daemon/vm.h"

/* These create and destroy `vm->relay`; see struct kmr_vm. */
void kmr_frame_relay_attach(struct kmr_vm *vm);
void kmr_frame_relay_detach(struct kmr_vm *vm);

/* Duplicates the TAP descriptors of `vm->proc`, once. Errors are logged. */
void kmr_frame_relay_open(struct kmr_vm *vm);

/* Closes all TAP descriptors of the VM. */
void kmr_frame_relay_close(struct kmr_vm *vm);

/* Returns the TAP devices of the local QEMU (hypervisor/taps.h), or NULL. */
struct kmr_taps *kmr_frame_relay_taps(const struct kmr_vm *vm);

/* Starts or stops forwarding, according to the engine's state. */
void kmr_frame_relay_on_engine_state(struct kmr_vm *vm, enum kmr_engine engine);

/* Flushes stale frames from the TAP devices of a standby that may soon run. */
void kmr_frame_relay_prepare_takeover(struct kmr_vm *vm);

/*
 * Handles the exit of the local QEMU. If another node continues the guest, its
 * frames are forwarded for one more second.
 */
void kmr_frame_relay_on_qemu_exit(struct kmr_vm *vm);

/*
 * Closes the dead QEMU's TAP devices if the next QEMU needs their names. Then
 * it returns false: retry when the kernel has removed them.
 */
bool kmr_frame_relay_release_names(struct kmr_vm *vm);

/* Injects the frames of a KMR_MSG_INPUT into the local QEMU's TAP devices. */
void kmr_frame_relay_on_message(struct kmr_vm *vm, const struct kmr_msg *msg);

#endif
