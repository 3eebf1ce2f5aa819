/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DEMOTE_STOP_INTENT_H
#define KMR_DAEMON_DEMOTE_STOP_INTENT_H

/*
 * These functions tell why Pacemaker demotes or stops an instance. `argv` has
 * the resource agent's key=value arguments.
 */

#include <stdbool.h>

#include "daemon/vm.h"

/* Sets `hand_over` and `end` of `event`, whose type is DEMOTE or STOP. */
void kmr_action_intent_to_event(const struct kmr_vm *vm, int argc,
                                const char *const *argv,
                                struct kmr_event *event);

/* Returns true if the transition stops this instance without a restart. */
bool kmr_action_intent_is_drain(const struct kmr_daemon *daemon, int argc,
                                const char *const *argv);

#endif
