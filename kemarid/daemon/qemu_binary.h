/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_QEMU_BINARY_H
#define KMR_DAEMON_QEMU_BINARY_H

/*
 * This module chooses the emulator for each new QEMU, and notices when a
 * running QEMU's binary has been replaced.
 *
 * The setting `emulator` overrides any choice. Otherwise a guest boots with the
 * newest release that all nodes have, and a standby gets its primary's release.
 * Only `kemarictl upgrade` asks for a newer one. See core/release.h.
 */

#include <stdint.h>

#include "core/release.h"
#include "core/wire.h"
#include "daemon/vm.h"

/* These create and destroy `vm->binary`; see struct kmr_vm. */
void kmr_qemu_binary_attach(struct kmr_vm *vm);
void kmr_qemu_binary_detach(struct kmr_vm *vm);

/*
 * Reads the installed releases into `daemon->releases`, and compares the binary
 * of each local QEMU with the installed one. This happens in the background,
 * and a change leads to a new status.
 */
void kmr_qemu_binary_refresh(struct kmr_daemon *daemon);

/* Returns the monotonic time at which the last complete scan began, or 0. */
int64_t kmr_qemu_binary_scanned_us(const struct kmr_daemon *daemon);

/* Returns the binary of the VM's local QEMU. Its release is 0 if unknown. */
struct kmr_binary kmr_qemu_binary_running(const struct kmr_vm *vm);

/*
 * Returns a JSON object with the path of each release, or with the key "" for
 * an emulator of an unknown release. The caller must free() the text.
 */
char *kmr_qemu_binary_list(const struct kmr_daemon *daemon);

/*
 * Makes the local primary ask for `release` in its next invitation. Any later
 * invitation asks for the primary's own release again, so protection returns if
 * that standby fails. Without a local primary, the call has no effect.
 */
void kmr_qemu_binary_upgrade(struct kmr_vm *vm, uint16_t release);

/* Names the standby's emulator in an invitation that is about to be sent. */
void kmr_qemu_binary_invite(struct kmr_vm *vm, struct kmr_msg *msg);

/* Notes that the invited node was busy, so that the attempt does not count. */
void kmr_qemu_binary_on_busy(struct kmr_vm *vm);

/* Notes the emulator that an invitation to this node names. */
void kmr_qemu_binary_on_invite(struct kmr_vm *vm, const struct kmr_msg *msg);

/*
 * Chooses the emulator for the QEMU that is starting. Returns 0 and a path that
 * is valid until the next reload, or NULL for the domain's <emulator>. Returns
 * -ENOENT and a message of up to KMR_REASON_MAX bytes if all are too old,
 * or -ETIMEDOUT if they cannot be listed.
 */
int kmr_qemu_binary_choose(struct kmr_vm *vm, const char **ret_path,
                           char *ret_error);

#endif
