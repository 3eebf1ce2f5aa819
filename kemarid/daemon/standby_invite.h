/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STANDBY_INVITE_H
#define KMR_DAEMON_STANDBY_INVITE_H

/*
 * On the primary's node, this module invites another node to start a standby.
 */

#include "daemon/vm.h"

/* These create and destroy `vm->invite`; see struct kmr_vm. */
void kmr_standby_invite_attach(struct kmr_vm *vm);
void kmr_standby_invite_detach(struct kmr_vm *vm);

/*
 * Sends, in the background, the invitation that the VM's state machine has
 * requested with `effect`. If the VM's devices fail the check for replication
 * support, or if libvirt does not return its XML, the state machine gets
 * KMR_EVENT_REFUSED, as if the invited node had refused.
 */
void kmr_standby_invite_send(struct kmr_vm *vm,
                             const struct kmr_effect *effect);

/* Notes a new phase. A QEMU that was in a pair gets a shorter device check. */
void kmr_standby_invite_on_transition(struct kmr_vm *vm);

/* Frees the state of the device check. No QMP reply may be pending for it. */
void kmr_standby_invite_cancel(struct kmr_vm *vm);

#endif
