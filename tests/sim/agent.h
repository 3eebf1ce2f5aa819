/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_AGENT_H
#define KMR_TESTS_SIM_AGENT_H

/*
 * The model of one resource action, from the OCF agent to kemarid's reply.
 *
 * The agent repeats its request if kemarid restarts, except in a run of the
 * kind SIM_PROMOTABLE. Keep this model in line with daemon/resource_action.c.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/event.h"
#include "core/ownership_record.h"

struct sim;

/* This takes the place of an OCF exit code after a timeout. */
#define SIM_TIMED_OUT (-2)

enum sim_action {
    SIM_IDLE,
    SIM_START,
    SIM_STOP,
    SIM_PROMOTE,
    SIM_DEMOTE,
    SIM_MIGRATE_TO,
    SIM_MIGRATE_FROM
};

/* The action that is in progress on a node. */
struct sim_agent_run {
    enum sim_action action;
    bool hand_over; /* After this demote, another node is promoted. */
    struct kmr_event_stop verdict; /* of a demote or a stop */
    int code;             /* the result of a promote, until Pacemaker polls */
    uint64_t since_ms;    /* when the action began */
    int qemu;             /* the node's instance at that time, or -1 */
    uint64_t asked_ms;    /* when kemarid received the request */
    uint64_t half_ms;     /* when its handover times out */
    uint64_t end_ms;      /* when the action times out */
    unsigned incarnation; /* the kemarid that has the request, or 0 */
    char owner[KMR_UUID_MAX]; /* the instance that migrate_to found */
};

/* Models kemarictl/helper/verdict.c, when kemarid asks on its own. */
struct kmr_event_stop sim_agent_verdict(const struct sim *sim, unsigned n);

/* Begins an action on node `n`, if the node can take one now. */
void sim_agent_begin(struct sim *sim, enum sim_action action, unsigned n,
                     bool hand_over);

/*
 * Saves a promote's result, which may change before Pacemaker polls. Call this
 * after each step.
 */
void sim_agent_latch_promote(struct sim *sim, unsigned n);

/* Tells Pacemaker if the action has completed or timed out. */
void sim_agent_poll(struct sim *sim, unsigned n, uint16_t partition);

/* Returns true if an action is in progress on any node. */
bool sim_agent_any_busy(const struct sim *sim);

#endif
