/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_PACEMAKER_H
#define KMR_TESTS_SIM_PACEMAKER_H

/*
 * The model of Pacemaker, and of an administrator's everyday commands.
 *
 * Pacemaker acts in a quorate partition, fences lost nodes first, promotes the
 * node with the highest score, and runs one action at a time. With
 * SIM_ELECTIONS, a new DC sees stale scores or none, and does not wait for the
 * actions of its predecessor.
 */

#include <stdbool.h>
#include <stdint.h>

#include "agent.h"
#include "bounds.h"

struct sim;

enum sim_role { SIM_STOPPED, SIM_STARTED, SIM_PROMOTED };

struct sim_pacemaker {
    uint64_t at_ms; /* when the scheduler runs */
    enum sim_role role[SIM_NODES];
    struct sim_agent_run run[SIM_NODES];
    uint8_t monitor_failures[SIM_NODES];
    bool failed[SIM_NODES];     /* The resource must be stopped there. */
    bool disabled;              /* target-role=Stopped */
    bool freezes;               /* no-quorum-policy=freeze */
    bool standby[SIM_NODES];    /* The node is in Pacemaker's standby mode. */
    uint64_t ban_ms[SIM_NODES]; /* when a ban expires */

    /* For invariant 9 */
    enum kmr_end requested[SIM_NODES]; /* by the last demote or stop */
    bool starting[SIM_NODES]; /* The guest was yet to run before this step. */

    /* Fencing */
    bool unclean[SIM_NODES];
    uint64_t fence_ms[SIM_NODES];   /* when the power is cut */
    uint64_t confirm_ms[SIM_NODES]; /* when that is confirmed */
    uint16_t fencers[SIM_NODES];    /* the nodes that can execute it */

    /* SIM_NONPROMOTABLE */
    unsigned source, target;
    unsigned leg; /* 1 during migrate_to, 2 during migrate_from, else 0 */
    int moved;    /* the instance that migrates */
    bool migration_failed;

    /* SIM_ELECTIONS */
    uint64_t election_ms; /* when the new DC has the current scores */
    uint16_t partition;   /* the members at the last scheduler run */
    uint8_t score_view[SIM_NODES];
    int32_t stale_score[SIM_NODES];
};

/* Runs the scheduler once, and schedules its next run. */
void sim_pacemaker_run(struct sim *sim);

/* Records that an action has completed with an OCF exit code. */
void sim_pacemaker_action_done(struct sim *sim, enum sim_action action,
                               unsigned n, int code);

/* Has `partition` fence node `n`, unless that is already in progress. */
void sim_pacemaker_fence(struct sim *sim, unsigned n, uint16_t partition);

#endif
