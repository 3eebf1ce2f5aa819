/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <string.h>

#include "daemon/local_replica.h"
#include "core/message.h"

/* Messages about a pair, and what becomes of them here. */

void kmr_shell_message(struct kmr_daemon *shell, const struct kmr_msg *msg)
{
    struct kmr_vm *vm = kmr_vm_lookup(shell, msg->vm, true);
    struct kmr_event event;

    if (msg->type == KMR_MSG_EVENT) {
        kmr_broadcast_store_event(shell, msg); /* of a node, if of no VM */
        return;
    }
    if (!vm) {
        return;
    }
    if (msg->type == KMR_MSG_INPUT) {
        kmr_frame_relay_on_message(vm, msg);
        return;
    }
    if (msg->type == KMR_MSG_VERIFY) {
        kmr_online_verify_on_message(vm, msg);
        return;
    }
    if (!kmr_message_to_event(msg, shell->config.node_name, &event)) {
        return;
    }
    /* No guest moves to a deleted image, and no damaged one is copied. */
    if (msg->type == KMR_MSG_FROZEN || msg->type == KMR_MSG_READY) {
        kmr_local_replica_check(vm);
    }
    if (msg->type == KMR_MSG_INVITE) {
        kmr_domain_config_on_invite(vm, msg);
    }
    if (msg->type == KMR_MSG_READY && strcmp(vm->pair.peer, msg->id) == 0 &&
        vm->pair.phase == KMR_PHASE_INVITING) {
        kmr_engine_driver_on_ready(vm, msg);
    }
    kmr_vm_step(vm, &event);
}
