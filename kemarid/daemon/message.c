/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/shell.h"

#include <string.h>

#include "daemon/replica.h"
#include "core/message.h"

/* Messages about a pair, and what becomes of them here. */

void kmr_shell_message(struct kmr_shell *shell, const struct kmr_msg *msg)
{
    struct kmr_vm *vm = kmr_shell_vm(shell, msg->vm, true);
    struct kmr_event event;

    if (msg->type == KMR_MSG_EVENT) {
        kmr_shell_remember(shell, msg); /* of a node, if of no VM */
        return;
    }
    if (!vm) {
        return;
    }
    if (msg->type == KMR_MSG_INPUT) {
        kmr_input_got(vm, msg);
        return;
    }
    if (msg->type == KMR_MSG_VERIFY) {
        kmr_verify_message(vm, msg);
        return;
    }
    if (!kmr_message_to_event(msg, shell->config.node_name, &event)) {
        return;
    }
    /* No guest moves to a deleted image, and no damaged one is copied. */
    if (msg->type == KMR_MSG_FROZEN || msg->type == KMR_MSG_READY) {
        kmr_replica_check(vm);
    }
    if (msg->type == KMR_MSG_INVITE) {
        kmr_xml_keep(vm, msg);
    }
    if (msg->type == KMR_MSG_READY && strcmp(vm->pair.peer, msg->id) == 0 &&
        vm->pair.phase == KMR_PHASE_INVITING) {
        kmr_engine_got_ready(vm, msg);
    }
    kmr_shell_step(vm, &event);
}
