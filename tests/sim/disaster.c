/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of a lost majority, and of its operator. See disaster.h. */
#include "disaster.h"

#include <string.h>

#include "core/claim.h"
#include "core/force_quorum.h"
#include "corosync.h"
#include "daemon.h"
#include "rng.h"
#include "scheduler.h"
#include "stream.h"
#include "trace.h"
#include "world.h"

#define SETTLE_MS 120000

/* An override cannot prove that its data descends from each other replica. */
static void doubt_replicas(struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        sim->node[n].replica.image.doubtful = true;
    }
}

bool sim_disaster_force_quorum(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    char reason[KMR_REASON_MAX];

    if (!node->kemarid || !kmr_group_is_complete(&node->group) ||
        !kmr_force_quorum_is_allowed(&node->pair, reason)) {
        return false;
    }
    /* In each other case, all invariants hold as if there had been a vote. */
    if (sim->replicated && kmr_force_quorum_abandons_peer(&node->pair)) {
        sim->data.diverged += node->stale;
        sim_invariants_choose_history(sim, node->qemu);
        doubt_replicas(sim);
    }
    sim->data.forced++;
    sim_daemon_event(sim, n, KMR_EVENT_FORCE_QUORUM);
    return true;
}

/* Tries the command on each node. Returns the one that accepts it, or -1. */
static int force_anywhere(struct sim *sim)
{
    int forced = -1;

    for (unsigned n = 0; n < sim->nodes; n++) {
        if (!sim_disaster_force_quorum(sim, n)) {
            continue;
        }
        if (forced >= 0) {
            sim_world_fail(sim, "invariant 18: two nodes accept force-quorum");
        }
        forced = (int)n;
    }
    return forced;
}

static void run_operator(struct sim *sim)
{
    int n = force_anywhere(sim);
    const struct sim_inst *inst =
        n < 0 ? NULL : sim_qemu_get(sim, sim->node[n].qemu);

    if (!inst) {
        return;
    }
    if (sim_rng_chance(sim, 30)) {
        sim_scheduler_run(sim, sim_rng_below(sim, 20));
        sim_daemon_kill(sim, (unsigned)n);
        sim->node[n].restart_ms = sim->now_ms + 1000;
        sim_scheduler_run(sim, SETTLE_MS);
        force_anywhere(sim);
    }
    sim_scheduler_run(sim, SETTLE_MS);
    /* With shared disks, R6 still waits for the old primary's fencing. */
    if (inst->exists && (sim->replicated || sim->reserved || inst->ran) &&
        (!inst->ran ||
         (inst->buffering && inst->state != KMR_ENGINE_PROTECTED))) {
        sim_world_fail(sim, "invariant 18: i%u waits after force-quorum",
                       inst->id);
    }
}

/* Cuts a node off, so that the others may go on without its QEMU. */
static void isolate(struct sim *sim, unsigned n)
{
    for (unsigned m = 0; m < sim->nodes; m++) {
        sim->cluster[m] = sim->repl[m] = m == n;
    }
    sim_trace_log(sim, "%s is isolated", sim->node[n].name);
    sim_corosync_links_changed(sim, true);
    sim_stream_links_changed(sim);
    sim_scheduler_run(sim, sim_rng_below(sim, 15000));
}

/* Returns true if any record is left. */
static bool lose_files(struct sim *sim, unsigned nodes)
{
    bool left = false;

    for (unsigned n = 0; n < sim->nodes; n++) {
        struct sim_node *node = &sim->node[n];

        if (nodes & 1u << n) {
            sim_daemon_kill(sim, n);
            sim_trace_log(sim, "%s loses its state file", node->name);
            node->has_file = false;
        }
        left |= (node->has_file && node->disk.record.generation != 0) ||
                (node->kemarid && node->pair.consensus.record.generation != 0);
    }
    return left;
}

void sim_disaster_strike(struct sim *sim)
{
    unsigned off = sim_rng_below(sim, 1u << sim->nodes);
    unsigned files = sim_rng_below(sim, 1u << sim->nodes);

    /* Pacemaker would boot the lost nodes by fencing them. */
    sim->pcmk.at_ms = 0;
    if (sim_rng_chance(sim, 50)) {
        unsigned n = sim_rng_below(sim, sim->nodes);

        isolate(sim, n);
        files &= ~(1u << n);
        off = ~(1u << n) & (off | ~files);
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (off & 1u << n) {
            sim_node_power_off(sim, n);
        }
    }
    if (!lose_files(sim, files)) {
        memset(sim->decided, 0, sizeof(sim->decided));
        sim->newest = 0;
        sim->writer_generation = 0; /* The operator releases the disks. */
    }
    doubt_replicas(sim);
    sim_faults_repair_all(sim);
    for (unsigned n = 0; n < sim->nodes; n++) {
        sim->node[n].boot_ms = 0;
    }
    sim_scheduler_run(sim, SETTLE_MS);
    run_operator(sim);
    sim_faults_repair_all(sim);
    sim_scheduler_run(sim, SETTLE_MS);
    sim->pcmk.at_ms = sim->now_ms + 1;
}

void sim_disaster_resolve(struct sim *sim)
{
    if (kmr_claim_has_majority(&sim->node[0].pair) ||
        force_anywhere(sim) >= 0) {
        return;
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (sim->node[n].qemu >= 0) {
            sim_qemu_exit(sim, sim->node[n].qemu, true);
        }
    }
}
