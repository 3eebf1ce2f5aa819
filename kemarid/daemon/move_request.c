/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sends and receives the requests for a move. */
#include "daemon/move_request.h"

#include "daemon/broadcast.h"

void kmr_move_request_send(struct kmr_vm *vm, struct kmr_ipc_client *client,
                           int argc, const char *const *argv)
{
    struct kmr_msg msg = { .type = KMR_MSG_MOVE };
    struct kmr_move_request *move = &msg.move;
    const char *error = "";

    kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
    kmr_text_set(move->from, KMR_NODE_MAX, kmr_ipc_value(argc, argv, "from"));
    kmr_text_set(move->id, KMR_UUID_MAX, kmr_ipc_value(argc, argv, "id"));
    kmr_text_set(move->to, KMR_NODE_MAX, kmr_ipc_value(argc, argv, "to"));
    move->cancel = kmr_ipc_value(argc, argv, "cancel")[0] != '\0';
    if (!kmr_text_is_name(move->from) ||
        (move->id[0] && !kmr_text_is_uuid(move->id)) ||
        (move->to[0] && !kmr_group_by_name(&vm->daemon->group, move->to))) {
        error = "no such node or QEMU";
    } else if (!vm->daemon->group.joined) {
        error = KMR_TEXT_NO_CLUSTER;
    } else {
        kmr_broadcast_message(vm->daemon, &msg);
    }
    kmr_ipc_reply(client, *error ? 1 : 0, "", error);
}

void kmr_move_request_on_message(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    struct kmr_event event = { .type = KMR_EVENT_MOVE, .move = msg->move };

    kmr_vm_step(vm, &event);
}
