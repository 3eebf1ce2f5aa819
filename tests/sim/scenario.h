/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_SCENARIO_H
#define KMR_TESTS_SIM_SCENARIO_H

/*
 * Scripted cmocka tests on the simulated cluster.
 *
 * Nothing is random, and the test takes the place of Pacemaker. It sends
 * actions, injects faults, lets time pass, and checks the nodes' log. Any of
 * these functions fails the test if an invariant is violated, or if kemarid has
 * sent a command that the engine must refuse.
 *
 * `n` counts from 0, and names count from 1: node 0 is "node1" in the log.
 */

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "world.h"

/* The cluster under test. Lasting faults are set in sim.node[n].script. */
extern struct sim sim;

/* ---- Setup ---- */

/* Starts a new cluster, on which the resource is stopped. */
void scenario_init(unsigned nodes);

/* Boots the VM on node 0 with its standby on node 1, and clears the log. */
void scenario_protect(void);

/* Lets virtual time pass. */
void scenario_run(uint64_t ms);

/* Returns the VM's state machine on a node. */
struct kmr_pair *scenario_pair(unsigned n);

/* Returns a node's QEMU, which must exist. */
struct sim_inst *scenario_qemu(unsigned n);

/* ---- Events. No time passes in these functions. ---- */

/* Passes an event to a node, after filling in its time and its UUID. */
void scenario_step(unsigned n, struct kmr_event *event);

/* Passes an event whose payload is zero. */
void scenario_event(unsigned n, enum kmr_event_type type);

/* Demotes a node in order to promote another one. */
void scenario_demote_for_move(unsigned n);

/* Stops the resource on a node, while it stays started on others. */
void scenario_stop_for_move(unsigned n);

/* Asks all nodes to replace the QEMU of node `n` by one on `to`, or "". */
void scenario_move(unsigned n, const char *to);

/* Puts a node's engine into a state, and reports that to its kemarid. */
void scenario_engine(unsigned n, enum kmr_engine state, const char *reason);

/* Like scenario_engine(), with the cause of a failed stream. */
void scenario_engine_failure(unsigned n, enum kmr_engine state,
                             enum kmr_engine_cause cause, const char *reason);

/* Does the same for the guest. `disk` names a failed disk, or is "". */
void scenario_guest(unsigned n, enum kmr_run_state state, const char *disk);

/* ---- Faults. A few milliseconds pass, in which the cluster notices. ---- */

/* Kills a node's QEMU. */
void scenario_kill_qemu(unsigned n);

/* Kills a node's kemarid, and leaves its QEMU running. */
void scenario_kill_daemon(unsigned n);

/* Starts a node's kemarid again, with the same guest fault policy. */
void scenario_start_daemon(unsigned n);

/* Cuts a node's power. The other nodes' timeouts expire at once. */
void scenario_power_off(unsigned n);

/* Boots a node, and starts its kemarid. */
void scenario_power_on(unsigned n);

/* Confirms the fencing of a node to all others. */
void scenario_confirm_fencing(unsigned n);

/* ---- The log has a line for each transition and message of each pair. ---- */

/* Returns the log. */
const char *scenario_log(void);

/* Empties the log. */
void scenario_clear_log(void);

/* Asserts that the log begins with `expected`, and removes that part. */
void scenario_expect_next(const char *expected);

/* Asserts the whole log and clears it. Two guests must never have run. */
void scenario_expect(const char *expected);

#endif
