/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Simulates clusters under random faults, one per seed, until the given number
 * of steps is done. If an invariant is violated, the program prints the trace
 * and exits with 1. README.md describes the options.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "agent.h"
#include "daemon.h"
#include "disaster.h"
#include "faults.h"
#include "invariants.h"
#include "mistakes.h"
#include "node.h"
#include "qemu.h"
#include "replica.h"
#include "rng.h"
#include "scheduler.h"
#include "trace.h"
#include "world.h"

#define EPISODE_STEPS 20000
#define RECOVERY_MS 900000 /* the time to run again after the last fault */
#define PROTECTED_MS 1800000
#define ANSWER_S 300 /* the interval between the operator's answers */
#define ROUNDS 8     /* the rounds of faults and repair with --mistakes */
#define DISASTERS 3  /* the same with --disasters */
#define DISASTER_STEPS 1000 /* the most steps with faults before each */
#define VANISHED_MS 90000
#define STALL_MS 15000 /* A stalled guest goes on within this time. */

static struct sim sim;
static enum sim_kind kind = SIM_KIND_COUNT;
static bool replicated, reserved, mistakes, suspensions, loads, postcopy;
static bool disasters, spares, stalls;

static enum sim_kind kind_for_seed(uint64_t seed)
{
    static const enum sim_kind choices[] = { SIM_PROMOTABLE, SIM_PROMOTABLE,
                                             SIM_NONPROMOTABLE, SIM_ELECTIONS };

    if (replicated && kind == SIM_KIND_COUNT) {
        return seed / 32 % 2 ? SIM_ELECTIONS : SIM_PROMOTABLE;
    }
    return kind == SIM_KIND_COUNT ? choices[seed % 4] : kind;
}

/* Runs until the VM is healthy. Returns false on a violation or a timeout. */
static bool await_recovery(bool protected, uint64_t ms)
{
    uint64_t end_ms = sim.now_ms + ms;

    for (unsigned s = 1; sim.now_ms < end_ms; s++) {
        if (disasters && s % ANSWER_S == 0) {
            sim_disaster_resolve(&sim);
        }
        if ((replicated || disasters) && s % ANSWER_S == 0) {
            sim_mistakes_resolve(&sim);
        }
        if (!sim_scheduler_run(&sim, 1000)) {
            return false;
        }
        if (sim_faults_recovered(&sim, protected)) {
            return true;
        }
    }
    sim_world_fail(&sim, "invariant 7: not %s in %u s",
                   protected ? "protected" : "running", (unsigned)(ms / 1000));
    return false;
}

/* Returns the node whose guest runs, or -1. */
static int running_node(void)
{
    for (unsigned n = 0; n < sim.nodes; n++) {
        if (sim.node[n].qemu >= 0 && sim.insts[sim.node[n].qemu].running) {
            return (int)n;
        }
    }
    return -1;
}

/* Runs until the cluster has been complete, healthy and idle for 40 s. */
static bool await_idle(void)
{
    unsigned idle_s = 0;

    for (unsigned s = 0;
         s < 300 && idle_s < 40 && sim_scheduler_run(&sim, 1000); s++) {
        idle_s = sim_agent_any_busy(&sim) || !sim_faults_recovered(&sim, true)
                     ? 0
                     : idle_s + 1;
        for (unsigned n = 0; n < sim.nodes; n++) {
            idle_s =
                sim.node[n].kemarid && sim.node[n].pair.synced ? idle_s : 0;
        }
    }
    return sim.failure[0] == '\0' && idle_s == 40;
}

/*
 * Moves the guest in an idle cluster, with at most one fault. The guest must
 * survive.
 */
static bool check_planned_move(void)
{
    int n = await_idle() ? running_node() : -1;
    int inst = n < 0 ? -1 : sim.node[n].qemu;
    unsigned variant = sim_rng_below(&sim, 3);
    bool moves = true;

    if (inst < 0) {
        sim_world_fail(&sim, "invariant 7: the cluster never becomes idle");
        return false;
    }
    sim_trace_log(&sim, "---- planned move, variant %u", variant);
    sim.pcmk.ban_ms[n] = sim.now_ms + RECOVERY_MS;
    if (sim.kind == SIM_NONPROMOTABLE) {
        if (variant == 0) { /* Pacemaker forgets where the VM runs. */
            memset(sim.pcmk.role, 0, sizeof(sim.pcmk.role));
            memset(sim.pcmk.ban_ms, 0, sizeof(sim.pcmk.ban_ms));
            moves = false;
        }
    } else {
        if (variant == 0 && sim.insts[inst].link >= 0) {
            sim_qemu_exit(&sim, sim.insts[inst].link, true);
        }
        sim.faults.handover_fails = variant == 1;
        sim_agent_begin(&sim, SIM_DEMOTE, (unsigned)n, true);
    }
    for (unsigned s = 0; s < 300; s++) {
        if (!sim_scheduler_run(&sim, 1000)) {
            return false;
        }
        n = running_node();
        if (n >= 0 && (sim.node[n].qemu != inst) == moves &&
            sim_invariants_continues(&sim, sim.node[n].qemu, inst) &&
            sim_faults_recovered(&sim, true)) {
            return true;
        }
    }
    sim_world_fail(&sim,
                   "invariant 7: the guest did not survive a planned move");
    return false;
}

/* The primary's node loses power, and its fencing never completes. */
static bool check_unfenced_failover(void)
{
    int n = await_idle() ? running_node() : -1;
    int inst = n < 0 ? -1 : sim.node[n].qemu;

    if (inst < 0) {
        sim_world_fail(&sim, "invariant 7: the cluster never becomes idle");
        return false;
    }
    sim_trace_log(&sim, "---- %s vanishes", sim.node[n].name);
    sim_node_power_off(&sim, (unsigned)n);
    sim.node[n].boot_ms = 0;
    sim.pcmk.fence_ms[n] = UINT64_MAX;
    if (!sim_scheduler_run(&sim, VANISHED_MS)) {
        return false;
    }
    n = running_node();
    if (n < 0 || !sim_invariants_continues(&sim, sim.node[n].qemu, inst)) {
        sim_world_fail(
            &sim, "invariant 7: the guest did not fail over without fencing");
        return false;
    }
    return true;
}

/* Returns the node of the spare once that follows the guest on `n`, or -1. */
static int await_spare(int n)
{
    const struct kmr_spare_choice *choice = &sim.node[n].pair.spare.choice;

    sim_daemon_event(&sim, (unsigned)n, KMR_EVENT_RESYNC);
    for (unsigned s = 0; s < 300 && sim_scheduler_run(&sim, 1000); s++) {
        if (choice->stage == KMR_SPARE_FOLLOWING) {
            return sim.insts[sim_qemu_find(&sim, choice->id)].node;
        }
        if (sim.node[n].pair.spare.obstacle == KMR_OBSTACLE_NO_NODE) {
            return -1;
        }
    }
    sim_world_fail(&sim, "invariant 7: the VM gets no permanent spare");
    return -1;
}

/* Invariant 21: no fault of a spare costs the standby. */
static bool check_faults_of_spare(void)
{
    int n = await_idle() ? running_node() : -1;
    int spare = n < 0 ? -1 : await_spare(n), standby;

    if (spare < 0) {
        return sim.failure[0] == '\0';
    }
    standby = sim.insts[sim.node[n].qemu].link;
    sim_trace_log(&sim, "---- the spare fails");
    switch (sim_rng_below(&sim, 4)) {
    case 0:
        sim_qemu_exit(&sim, sim.node[spare].qemu, true);
        break;
    case 1:
        sim.node[spare].script.hung = true;
        break;
    case 2:
        sim.repl[spare] = 1;
        break;
    default:
        sim.node[spare].load =
            (struct kmr_load){ .memory_mib = 1, .used_mib = 2 };
    }
    if (sim_scheduler_run(&sim, VANISHED_MS) &&
        (sim.insts[standby].state != KMR_ENGINE_SYNCHRONIZED ||
         !sim.insts[standby].exists)) {
        sim_world_fail(&sim, "invariant 21: the spare has cost the standby");
    }
    sim.node[spare].script.hung = false;
    sim_faults_repair_all(&sim);
    return sim.failure[0] == '\0';
}

/* Invariant 23: a stalled primary gives way, but only to a healthy standby. */
static bool check_stall(void)
{
    int n = await_idle() ? running_node() : -1;
    int inst = n < 0 ? -1 : sim.node[n].qemu;
    bool both = sim_rng_chance(&sim, 40), moved;

    if (inst < 0) {
        sim_world_fail(&sim, "invariant 7: the cluster never becomes idle");
        return false;
    }
    sim_trace_log(&sim, "---- %s stalls", sim.node[n].name);
    if ((!replicated && !reserved) || sim_rng_chance(&sim, 30)) {
        sim_stall_main_loop(&sim, (unsigned)n);
    } else {
        sim_stall_storage(&sim, (unsigned)n, true);
    }
    for (unsigned m = 0; both && m < sim.nodes; m++) {
        sim_stall_storage(&sim, m, true);
    }
    if (!sim_scheduler_run(&sim, both ? 1 + sim_rng_below(&sim, VANISHED_MS)
                                      : STALL_MS)) {
        return false;
    }
    moved = !sim.insts[inst].exists;
    sim_faults_repair_all(&sim);
    if (!await_idle()) {
        sim_world_fail(&sim, "invariant 7: the cluster never becomes idle");
    } else if (both ? !sim.insts[inst].exists : !moved) {
        sim_world_fail(&sim, "invariant 23: the guest has %s",
                       both ? "left during a common hang" : "stayed");
    }
    return sim.failure[0] == '\0';
}

static bool faults_and_repair(uint64_t steps)
{
    uint64_t end = sim.steps + steps;

    sim.faults.at_ms = sim.now_ms + sim_rng_below(&sim, 20000);
    sim.faults.quiet = false;
    while (sim.failure[0] == '\0' && sim.steps < end &&
           sim.last_uuid + 20000 < SIM_IDS && sim.inst_count + 60 < SIM_INSTS) {
        sim_scheduler_step(&sim);
    }
    if (disasters && sim.failure[0] == '\0') {
        sim_disaster_strike(&sim);
    }
    if (sim.failure[0] != '\0') {
        return false;
    }
    sim_faults_repair_all(&sim);
    return await_recovery(false, RECOVERY_MS) &&
           await_recovery(true, PROTECTED_MS);
}

/*
 * Simulates one seed. If `nodes` is 0, the seed decides the cluster's size.
 * Returns false if an invariant is violated.
 */
static bool episode(uint64_t seed, unsigned nodes)
{
    static const uint32_t means[] = { 400, 1500, 5000, 20000 };
    unsigned rounds = mistakes ? ROUNDS : disasters ? DISASTERS : 1;

    sim_world_init(&sim, nodes, seed, kind_for_seed(seed));
    if (nodes == 0) {
        static const unsigned choices[] = { 2, 3, 3, 3, 4, 5 };

        sim.nodes = 0;
        nodes = choices[sim_rng_below(&sim, 6)];
        sim_world_init(&sim, nodes, seed, kind_for_seed(seed));
        sim_rng_below(&sim, 6);
    }
    sim.replicated = replicated;
    sim.reserved = reserved;
    sim.writer = -1;
    for (unsigned n = 0; n < sim.nodes; n++) {
        sim.node[n].stale = n != 0;
        sim_daemon_set_disks(&sim, n);
    }
    sim_replica_init(&sim);
    for (unsigned n = 0; n < sim.nodes; n++) {
        sim.node[n].replica.on_device = sim.seed % 7 == 0;
    }
    sim.faults.mistakes = mistakes;
    sim.faults.suspensions = suspensions;
    sim.faults.loads = loads;
    sim.faults.disasters = disasters;
    sim.faults.postcopy = postcopy;
    sim.faults.spares = spares;
    sim.faults.stalls = stalls;
    for (unsigned n = 0; n < sim.nodes; n++) {
        sim_stall_start(&sim, n);
    }
    sim.permanent_spare = spares && seed % 3 != 0;
    sim.pcmk.freezes = sim_rng_chance(&sim, 50);
    sim.faults.mean_ms = means[sim_rng_below(&sim, 4)];
    sim.faults.paxos = sim_rng_chance(&sim, 30);
    sim.faults.files = sim_rng_chance(&sim, 30);
    sim.faults.slow_disk = sim_rng_chance(&sim, 30);
    /* These depend on the seed alone, so that the kept seeds are unaffected. */
    sim.faults.memory = seed % 16 == 8;
    sim.faults.health = seed % 16 == 12;
    sim.faults.sbd = seed % 16 == 4 || seed % 16 == 7;
    sim.faults.guest_faults =
        seed % 8 == 5 || seed % 16 == 10 || seed % 16 == 15;
    /* The mask leaves out the kept seeds. */
    sim.faults.heartbeats = 0x9eedc411u >> seed % 32 & 1;
    for (unsigned round = 0; round < rounds; round++) {
        if (!faults_and_repair(disasters ? sim_rng_below(&sim, DISASTER_STEPS)
                                         : EPISODE_STEPS / rounds)) {
            return false;
        }
    }
    if (stalls && sim.kind == SIM_PROMOTABLE && !sim.faults.health &&
        !check_stall()) {
        return false;
    }
    /* Hardware errors outlast the repair, and move standbys by themselves. */
    if (sim.permanent_spare && sim.kind != SIM_NONPROMOTABLE &&
        !sim.faults.health && !check_faults_of_spare()) {
        return false;
    }
    return (sim.kind == SIM_PROMOTABLE || check_planned_move()) &&
           (!(replicated || reserved) || sim.kind == SIM_NONPROMOTABLE ||
            nodes < 3 || check_unfenced_failover());
}

static uint64_t parse_number(const char *text)
{
    return strtoull(text, NULL, 10);
}

int main(int argc, char **argv)
{
    uint64_t seed = 1, steps = 100000, done = 0, virtual_ms = 0;
    unsigned nodes = 0, episodes = 0;
    bool keep_going = false, trace = false;
    unsigned failed = 0, mistake_count = 0, questions = 0;
    unsigned forced = 0, diverged = 0, joins = 0;

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--trace") == 0) {
            trace = true;
        } else if (strcmp(argv[i], "--replicated") == 0) {
            replicated = true;
        } else if (strcmp(argv[i], "--mistakes") == 0) {
            replicated = mistakes = true;
        } else if (strcmp(argv[i], "--disasters") == 0) {
            disasters = true;
        } else if (strcmp(argv[i], "--reserved") == 0) {
            reserved = true;
        } else if (strcmp(argv[i], "--suspensions") == 0) {
            suspensions = true;
        } else if (strcmp(argv[i], "--loads") == 0) {
            loads = true;
        } else if (strcmp(argv[i], "--spares") == 0) {
            spares = true;
        } else if (strcmp(argv[i], "--stalls") == 0) {
            stalls = true;
        } else if (strcmp(argv[i], "--postcopy") == 0) {
            postcopy = true;
            kind = SIM_NONPROMOTABLE;
        } else if (strcmp(argv[i], "--keep-going") == 0) {
            keep_going = true;
        } else if (i + 1 < argc && strcmp(argv[i], "--seed") == 0) {
            seed = parse_number(argv[++i]);
        } else if (i + 1 < argc && strcmp(argv[i], "--steps") == 0) {
            steps = parse_number(argv[++i]);
        } else if (i + 1 < argc && strcmp(argv[i], "--nodes") == 0) {
            nodes = (unsigned)parse_number(argv[++i]);
        } else if (i + 1 < argc && strcmp(argv[i], "--kind") == 0 &&
                   sim_world_parse_kind(argv[i + 1]) != SIM_KIND_COUNT) {
            kind = sim_world_parse_kind(argv[++i]);
        } else {
            fprintf(stderr,
                    "usage: %s [--seed S] [--steps N] [--nodes 2..5] "
                    "[--kind promotable|nonpromotable|elections] "
                    "[--replicated|--mistakes|--reserved] [--trace] "
                    "[--suspensions] [--loads] [--postcopy] [--spares] "
                    "[--disasters] [--stalls] [--keep-going]\n",
                    argv[0]);
            return 2;
        }
    }
    sim_trace_enabled = trace;
    for (; done < steps; seed++, episodes++) {
        if (!episode(seed, nodes)) {
            failed++;
            if (keep_going) {
                printf("seed %" PRIu64 ", step %" PRIu64 ": %s\n", seed,
                       sim.steps, sim.failure);
                fflush(stdout);
            } else {
                sim_trace_enabled = true;
                episode(seed, nodes);
                sim_trace_print();
                sim_trace_print_nodes(&sim);
                printf("seed %" PRIu64 ", step %" PRIu64
                       ": %s\nto reproduce: %s "
                       "--seed %" PRIu64
                       " --steps 1 --kind %s%s%s%s%s%s%s%s%s%s\n",
                       seed, sim.steps, sim.failure, argv[0], seed,
                       sim_world_kind_text(sim.kind),
                       mistakes     ? " --mistakes"
                       : replicated ? " --replicated"
                       : reserved   ? " --reserved"
                                    : "",
                       disasters ? " --disasters" : "",
                       stalls ? " --stalls" : "",
                       suspensions ? " --suspensions" : "",
                       loads ? " --loads" : "", spares ? " --spares" : "",
                       postcopy ? " --postcopy" : "", nodes ? " --nodes " : "",
                       nodes == 2   ? "2"
                       : nodes == 3 ? "3"
                       : nodes == 4 ? "4"
                       : nodes == 5 ? "5"
                                    : "");
                return 1;
            }
        }
        done += sim.steps;
        mistake_count += sim.data.mistakes;
        questions += sim.data.questions;
        forced += sim.data.forced;
        diverged += sim.data.diverged;
        virtual_ms += sim.now_ms;
        joins += sim.joins;
    }
    if (trace) {
        sim_trace_print();
    }
    if (disasters) {
        printf("%u forced quorums, %u after a divergence; ", forced, diverged);
    }
    if (spares) {
        printf("%u spares have joined; ", joins);
    }
    if (replicated) {
        printf("%u mistakes, %u questions; ", mistake_count, questions);
    }
    printf("%u seeds, %" PRIu64 " steps, %" PRIu64
           " virtual minutes, %u failed\n",
           episodes, done, virtual_ms / 60000, failed);
    return failed ? 1 : 0;
}
