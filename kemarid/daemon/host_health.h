/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HOST_HEALTH_H
#define KMR_DAEMON_HOST_HEALTH_H

/*
 * This module tracks the hardware health of all nodes, and moves guests away
 * from this node when it is about to fail. hardware_report.h supplies the
 * input. See docs/design/failover.md.
 */

#include <stdbool.h>
#include <stdint.h>

#include "common/loop.h"
#include "core/group.h"
#include "core/health.h"
#include "core/health_color.h"
#include "core/health_verdict.h"
#include "core/wire.h"
#include "daemon/vm.h"

struct kmr_host_health {
    struct kmr_health core;       /* the policy's state */
    struct kmr_node_health local; /* this node's report to the others */
    enum kmr_color published;     /* the color that was announced last */
    uint64_t decided_us;          /* monotonic time of the last evaluation */

    /* hardware_report.c manages these members. */
    const void *mced_connection; /* kemari-mced's IPC connection, or NULL */
    int mced_pid;                /* the sender of the last hello */

    /* These members are private to host_health.c. */
    struct kmr_node_health *members[KMR_GROUP_MAX]; /* as in group.members */
    struct kmr_attrwatch *attrd;
    bool evaluating;
    struct kmr_timer deadline_timer, evaluate_timer, send_timer;
};

/*
 * Allocates `daemon->health`, and reads the move history. Call it before any VM
 * is loaded.
 */
void kmr_host_health_start(struct kmr_daemon *daemon);

/* Frees `daemon->health`. */
void kmr_host_health_stop(struct kmr_daemon *daemon);

/* Decides now which guests must move, starts the moves, and publishes. */
void kmr_host_health_evaluate(struct kmr_daemon *daemon);

/* Queues an evaluation. This may be called during a step of a pair. */
void kmr_host_health_schedule(struct kmr_daemon *daemon);

/* Passes the local health to the other nodes, Pacemaker and the local pairs. */
void kmr_host_health_publish(struct kmr_daemon *daemon);

/* Broadcasts this node's health report now, if the node is in the cluster. */
void kmr_host_health_send(struct kmr_daemon *daemon);

/* Gives a newly added VM the color of every node. */
void kmr_host_health_replay(struct kmr_vm *vm);

/*
 * Appends an entry to the short history that `kemarictl health` shows. The
 * strings are copied.
 */
void kmr_host_health_log(struct kmr_daemon *daemon, enum kmr_verdict verdict,
                         const char *scope, const char *reason);

/*
 * Returns the report of group.members[index], or of this node for -1. Returns
 * NULL if that member has not reported.
 */
const struct kmr_node_health *kmr_host_health_get(
    const struct kmr_daemon *daemon, int index);

/* Handles a KMR_MSG_HEALTH or KMR_MSG_MOVING. This node's own are ignored. */
void kmr_host_health_on_message(struct kmr_daemon *daemon,
                                struct kmr_member *node,
                                const struct kmr_msg *msg);

/* Drops the report of a node whose kemarid has left the group. */
void kmr_host_health_on_member_left(struct kmr_daemon *daemon,
                                    struct kmr_member *node);

/*
 * Handles QEMU's MEMORY_FAILURE event. `guest` is true if the page belonged to
 * the guest rather than to QEMU. `action` is the event's member of that name,
 * and `description` is for the log.
 */
void kmr_host_health_on_memory_failure(struct kmr_vm *vm, bool guest,
                                       const char *action,
                                       const char *description);

#endif
