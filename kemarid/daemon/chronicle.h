/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_CHRONICLE_H
#define KMR_DAEMON_CHRONICLE_H

/*
 * Turns what this node observes into events of the history: changes of phase,
 * hosts that come and go, and commands. state/history_line.h lists the events.
 */

#include "common/ipc.h"
#include "daemon/vm.h"

void kmr_chronicle_start(struct kmr_daemon *daemon);

/* Records the stop. Call it while this node can still tell the others. */
void kmr_chronicle_stop(struct kmr_daemon *daemon);

/* Records a KMR_EFFECT_TRANSITION. `adopted` tells that a boot restores. */
void kmr_chronicle_transition(struct kmr_vm *vm,
                              const struct kmr_effect *effect, bool adopted);

/* Records a fault that has stopped or released the guest since `before`. */
void kmr_chronicle_run_state(struct kmr_vm *vm, enum kmr_run_state before);

/* Records that the local side has stalled, or makes progress again. */
void kmr_chronicle_progress(struct kmr_vm *vm, const char *state,
                            const char *text);

/* Notes when a member's heartbeats have ended, which dates its failure. */
void kmr_chronicle_reachability(struct kmr_daemon *daemon,
                                const struct kmr_member *member,
                                enum kmr_reachability reachability);

/* Records the changes in corosync's membership and quorum. */
void kmr_chronicle_membership(struct kmr_daemon *daemon);

/* Records the return of a lost member, which has sent its status. */
void kmr_chronicle_member_seen(struct kmr_daemon *daemon,
                               const struct kmr_member *member);

/*
 * Handles the request `record FROM TO VM OBJECT REASON`. A command that has
 * started has to end with "failed" or with "done", which is not recorded.
 * Otherwise the exit of its process, or the loss of its host, is a failure.
 */
void kmr_chronicle_request(struct kmr_daemon *daemon,
                           struct kmr_ipc_client *client,
                           const char *const *argv);

/* Returns true while the command `name` works on the VM, on this node. */
bool kmr_chronicle_command_runs(const struct kmr_vm *vm, const char *name);

#endif
