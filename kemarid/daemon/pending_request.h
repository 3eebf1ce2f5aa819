/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_PENDING_REQUEST_H
#define KMR_DAEMON_PENDING_REQUEST_H

/* Requests that wait until a pair has done what they ask for. */

#include "daemon/context.h"

#define ACTIONS(X)              \
    X(START, "start")           \
    X(STOP, "stop")             \
    X(PROMOTE, "promote")       \
    X(DEMOTE, "demote")         \
    X(MONITOR, "monitor")       \
    X(NOTIFY, "notify")         \
    X(MIGRATE_TO, "migrate_to") \
    X(MIGRATE_FROM, "migrate_from")

enum action {
#define X(name, text) ACTION_##name,
    ACTIONS(X)
#undef X
        ACTION_COUNT,
    ACTION_HANDOVER /* an operator's */
};

/* What a demote or a stop does if the guest can't be handed over. */
enum kmr_if_stuck {
    KMR_STUCK_END,     /* shut it down after half of the timeout */
    KMR_STUCK_END_NOW, /* shut it down at once */
    KMR_STUCK_REPORT,  /* answer KMR_OCF_STILL_HERE after half of the timeout */
};

/* What the guest may take of the time that Pacemaker waits. */
static inline uint32_t kmr_pending_request_shutdown_ms(uint64_t timeout_ms)
{
    return (uint32_t)(timeout_ms - timeout_ms / 4);
}

/*
 * kmr_pending_request_check() answers it, or its time-out does. A move is done when the
 * instance `owner` has given the guest away. `target`: the node of a migration.
 * False: too many requests wait, and the client has been told.
 */
bool kmr_pending_request_add(struct kmr_ipc_client *client, struct kmr_vm *vm,
                             enum action action, uint64_t timeout_ms,
                             const char *owner, const char *target,
                             enum kmr_if_stuck if_stuck);

#endif
