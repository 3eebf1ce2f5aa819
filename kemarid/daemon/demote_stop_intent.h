/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DEMOTE_STOP_INTENT_H
#define KMR_DAEMON_DEMOTE_STOP_INTENT_H

/*
 * These functions infer why Pacemaker demotes or stops an instance. `argv` has
 * the resource agent's key=value arguments.
 */

#include <stdbool.h>

#include "daemon/vm.h"

/*
 * For a demote: returns true if the guest should continue on another node,
 * either now or as soon as a standby is in sync.
 */
bool kmr_action_intent_is_handover(const struct kmr_vm *vm, int argc,
                                   const char *const *argv);

/*
 * For a stop: returns true if an instance stays or starts on another node. It
 * also returns true if Pacemaker does not say; the state machine then waits to
 * see what the other nodes do.
 */
bool kmr_action_intent_others_stay(const struct kmr_daemon *daemon, int argc,
                                   const char *const *argv);

/* Returns true if the transition stops this instance without a restart. */
bool kmr_action_intent_is_drain(const struct kmr_daemon *daemon, int argc,
                                const char *const *argv);

/* Returns true for disks=replicated, which the agent of 0.1 sends as "own". */
bool kmr_action_intent_is_replicated(int argc, const char *const *argv);

#endif
