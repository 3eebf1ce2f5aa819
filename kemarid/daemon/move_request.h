/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_MOVE_REQUEST_H
#define KMR_DAEMON_MOVE_REQUEST_H

/* This module carries the requests for a move (core/move.h) to all nodes. */

#include "common/ipc.h"
#include "daemon/vm.h"

/*
 * Handles "move VM from=NODE [id=UUID] [to=NODE] [cancel=1]", and replies at
 * once. The client finds the result in the status.
 */
void kmr_move_request_send(struct kmr_vm *vm, struct kmr_ipc_client *client,
                           int argc, const char *const *argv);

/* Passes a MOVE message to the VM's state machine. */
void kmr_move_request_on_message(struct kmr_vm *vm, const struct kmr_msg *msg);

#endif
