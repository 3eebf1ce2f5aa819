/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_PENDING_REQUEST_H
#define KMR_DAEMON_PENDING_REQUEST_H

/*
 * A pending request is a client request whose reply waits until a VM has
 * reached the requested state, or until a timeout.
 *
 * A "handover" is a planned move of the guest to its standby. A "step" is one
 * event handled by the VM's state machine (core/pair.h).
 */

#include <stdbool.h>
#include <stdint.h>

#include "common/ipc.h"
#include "daemon/vm.h"

/* These are the OCF actions that the resource agent forwards. */
#define KMR_ACTIONS(X)          \
    X(START, "start")           \
    X(STOP, "stop")             \
    X(PROMOTE, "promote")       \
    X(DEMOTE, "demote")         \
    X(MONITOR, "monitor")       \
    X(NOTIFY, "notify")         \
    X(MIGRATE_TO, "migrate_to") \
    X(MIGRATE_FROM, "migrate_from")

enum kmr_action {
#define X(name, text) KMR_ACTION_##name,
    KMR_ACTIONS(X)
#undef X
        KMR_ACTION_COUNT,
    KMR_ACTION_HANDOVER, /* an operator's handover or takeover */
    KMR_ACTION_RESET     /* an operator's reset of the guest */
};

/* A demote or stop does this if the guest cannot be handed over. */
enum kmr_if_stuck {
    KMR_STUCK_SHUTDOWN, /* Shut it down after half the timeout, if allowed. */
    KMR_STUCK_REPORT,   /* Keep the guest running, and tell the agent. */
    KMR_STUCK_RETRY, /* Likewise, but a timeout of this action is harmless. */
};

/*
 * Makes `client` wait up to `timeout_ms` for `action` to complete. A move is
 * complete when the instance `owner` no longer owns the VM. `target` is the
 * destination node of migrate_to. Both strings are copied. Returns false if too
 * many requests are pending; then the client has received an error.
 */
bool kmr_pending_request_add(struct kmr_ipc_client *client, struct kmr_vm *vm,
                             enum kmr_action action, uint64_t timeout_ms,
                             const char *owner, const char *target,
                             enum kmr_if_stuck if_stuck);

/* Replies to the VM's requests that have completed. Call it after each step. */
void kmr_pending_request_check(struct kmr_vm *vm);

/* Returns the guest's shutdown timeout: 75 % of the action's `timeout_ms`. */
uint32_t kmr_pending_request_shutdown_ms(uint64_t timeout_ms);

/* Returns the time until a pending demote or stop fails, or 0 for never. */
uint64_t kmr_pending_request_left_ms(const struct kmr_vm *vm);

/* Returns true if a request for the VM waits for its reply. */
bool kmr_pending_request_exists(const struct kmr_vm *vm);

#endif
