/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * random --seed S --steps N [--nodes N] [--kind K]
 * [--own|--mistakes|--reserved] [--trace]:
 * worlds with random faults, from seed S on, until N steps are done.
 * Exit 1 and the end of the trace when a rule was broken. Without --kind every
 * fourth world is of a VM alone, and every fourth has a hasty Pacemaker.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim.h"

#define EPISODE_STEPS 20000
#define WELL_MS 900000 /* to run again, after the last fault */
#define PROTECTED_MS 1800000
#define ANSWER_S 300 /* The operator gives the cluster so long to settle. */
#define ROUNDS 8     /* of faults and answers, in a world with mistakes */
#define VANISHED_MS 90000

static struct sim sim;
static enum sim_world kind = SIM_WORLDS;
static bool own, reserved, mistakes;

static enum sim_world world_of(uint64_t seed)
{
    static const enum sim_world usual[] = { SIM_PAIR, SIM_PAIR, SIM_ALONE,
                                            SIM_HASTY };

    if (own && kind == SIM_WORLDS) {
        return seed / 32 % 2 ? SIM_HASTY : SIM_PAIR;
    }
    return kind == SIM_WORLDS ? usual[seed % 4] : kind;
}

static bool until(bool protected, uint64_t ms)
{
    uint64_t end_ms = sim.now_ms + ms;

    for (unsigned s = 1; sim.now_ms < end_ms; s++) {
        if (own && s % ANSWER_S == 0) {
            sim_answer_questions(&sim);
        }
        if (!sim_run(&sim, 1000)) {
            return false;
        }
        if (sim_is_well(&sim, protected)) {
            return true;
        }
    }
    sim_fail(&sim, "rule 7: not %s in %u s", protected ? "protected" : "well",
             (unsigned)(ms / 1000));
    return false;
}

static int running(void)
{
    for (unsigned n = 0; n < sim.nodes; n++) {
        if (sim.node[n].qemu >= 0 && sim.insts[sim.node[n].qemu].guest) {
            return (int)n;
        }
    }
    return -1;
}

/* Every kemarid is there for a while, and nothing is asked of any. */
static bool idle(void)
{
    unsigned calm = 0;

    for (unsigned s = 0; s < 300 && calm < 40 && sim_run(&sim, 1000); s++) {
        calm = sim_is_busy(&sim) || !sim_is_well(&sim, true) ? 0 : calm + 1;
        for (unsigned n = 0; n < sim.nodes; n++) {
            calm = sim.node[n].kemarid && sim.node[n].pair.synced ? calm : 0;
        }
    }
    return sim.failure[0] == '\0' && calm == 40;
}

/*
 * One thing more, where nothing goes wrong but this: the guest has to go on,
 * on another node where it was to move.
 */
static bool exam(void)
{
    int n = idle() ? running() : -1;
    int inst = n < 0 ? -1 : sim.node[n].qemu;
    unsigned what = sim_random(&sim, 3);
    bool moves = true;

    if (inst < 0) {
        sim_fail(&sim, "rule 7: it is never calm");
        return false;
    }
    sim_say(&sim, "---- exam %u", what);
    sim.op.ban_ms[n] = sim.now_ms + WELL_MS;
    if (sim.world == SIM_ALONE) {
        if (what == 0) { /* Pacemaker knows nothing of it */
            memset(sim.op.role, 0, sizeof(sim.op.role));
            memset(sim.op.ban_ms, 0, sizeof(sim.op.ban_ms));
            moves = false;
        }
    } else {
        if (what == 0 && sim.insts[inst].link >= 0) {
            sim_qemu_dies(&sim, sim.insts[inst].link, true);
        }
        sim.faults.handover_fails = what == 1;
        sim_begin(&sim, SIM_DEMOTE, (unsigned)n, true);
    }
    for (unsigned s = 0; s < 300; s++) {
        if (!sim_run(&sim, 1000)) {
            return false;
        }
        n = running();
        if (n >= 0 && (sim.node[n].qemu != inst) == moves &&
            sim_goes_on_with(&sim, sim.node[n].qemu, inst) &&
            sim_is_well(&sim, true)) {
            return true;
        }
    }
    sim_fail(&sim, "rule 7: the guest does not go on as it was asked to");
    return false;
}

/* The primary's node vanishes, and its fencing never ends. */
static bool vanish(void)
{
    int n = idle() ? running() : -1;
    int inst = n < 0 ? -1 : sim.node[n].qemu;

    if (inst < 0) {
        sim_fail(&sim, "rule 7: it is never calm");
        return false;
    }
    sim_say(&sim, "---- %s vanishes", sim.node[n].name);
    sim_power_off(&sim, (unsigned)n);
    sim.node[n].boot_ms = 0;
    sim.op.fence_ms[n] = UINT64_MAX;
    if (!sim_run(&sim, VANISHED_MS)) {
        return false;
    }
    n = running();
    if (n < 0 || !sim_goes_on_with(&sim, sim.node[n].qemu, inst)) {
        sim_fail(&sim, "rule 7: the guest does not go on without a fencing");
        return false;
    }
    return true;
}

static bool faults_and_repair(uint64_t steps)
{
    uint64_t end = sim.steps + steps;

    sim.faults.at_ms = sim.now_ms + sim_random(&sim, 20000);
    sim.faults.quiet = false;
    while (sim.failure[0] == '\0' && sim.steps < end &&
           sim.fresh + 20000 < SIM_IDS && sim.inst_count + 60 < SIM_INSTS) {
        sim_next(&sim);
    }
    if (sim.failure[0] != '\0') {
        return false;
    }
    sim_heal(&sim);
    return until(false, WELL_MS) && until(true, PROTECTED_MS);
}

/* False: a rule was broken. */
static bool episode(uint64_t seed, unsigned nodes)
{
    static const uint32_t means[] = { 400, 1500, 5000, 20000 };
    unsigned rounds = mistakes ? ROUNDS : 1;

    sim_init(&sim, nodes, seed, world_of(seed));
    if (nodes == 0) {
        static const unsigned usual[] = { 2, 3, 3, 3, 4, 5 };

        sim.nodes = 0;
        nodes = usual[sim_random(&sim, 6)];
        sim_init(&sim, nodes, seed, world_of(seed));
        sim_random(&sim, 6);
    }
    sim.own = own;
    sim.reserved = reserved;
    sim.writer = -1;
    for (unsigned n = 0; n < sim.nodes; n++) {
        sim.node[n].stale = n != 0;
        sim_set_disks(&sim, n);
    }
    sim_replicas_init(&sim);
    sim.faults.mistakes = mistakes;
    sim.op.freezes = sim_chance(&sim, 50);
    sim.faults.mean_ms = means[sim_random(&sim, 4)];
    sim.faults.paxos = sim_chance(&sim, 30);
    sim.faults.files = sim_chance(&sim, 30);
    sim.faults.slow_disk = sim_chance(&sim, 30);
    sim.faults.memory = seed % 16 == 8; /* other seeds stay as they were */
    sim.faults.health = seed % 16 == 12;
    sim.faults.sbd = seed % 16 == 4 || seed % 16 == 7;
    sim.faults.trouble = seed % 8 == 5 || seed % 16 == 10 || seed % 16 == 15;
    sim.faults.direct = 0x9eedc411u >> seed % 32 & 1; /* no kept seed's */
    for (unsigned round = 0; round < rounds; round++) {
        if (!faults_and_repair(EPISODE_STEPS / rounds)) {
            return false;
        }
    }
    return (sim.world == SIM_PAIR || exam()) &&
           (!(own || reserved) || sim.world == SIM_ALONE || nodes < 3 ||
            vanish());
}

static uint64_t number(const char *text)
{
    return strtoull(text, NULL, 10);
}

int main(int argc, char **argv)
{
    uint64_t seed = 1, steps = 100000, done = 0, virtual_ms = 0;
    unsigned nodes = 0, episodes = 0;
    bool keep_on = false, trace = false;
    unsigned failed = 0, made = 0, questions = 0;

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--trace") == 0) {
            trace = true;
        } else if (strcmp(argv[i], "--own") == 0) {
            own = true;
        } else if (strcmp(argv[i], "--mistakes") == 0) {
            own = mistakes = true;
        } else if (strcmp(argv[i], "--reserved") == 0) {
            reserved = true;
        } else if (strcmp(argv[i], "--keep-on") == 0) {
            keep_on = true;
        } else if (i + 1 < argc && strcmp(argv[i], "--seed") == 0) {
            seed = number(argv[++i]);
        } else if (i + 1 < argc && strcmp(argv[i], "--steps") == 0) {
            steps = number(argv[++i]);
        } else if (i + 1 < argc && strcmp(argv[i], "--nodes") == 0) {
            nodes = (unsigned)number(argv[++i]);
        } else if (i + 1 < argc && strcmp(argv[i], "--kind") == 0 &&
                   sim_world_of(argv[i + 1]) != SIM_WORLDS) {
            kind = sim_world_of(argv[++i]);
        } else {
            fprintf(stderr,
                    "usage: %s [--seed S] [--steps N] [--nodes 2..5] "
                    "[--kind pair|alone|hasty] "
                    "[--own|--mistakes|--reserved] [--trace] "
                    "[--keep-on]\n",
                    argv[0]);
            return 2;
        }
    }
    sim_tracing = trace;
    for (; done < steps; seed++, episodes++) {
        if (!episode(seed, nodes)) {
            failed++;
            if (keep_on) {
                printf("seed %" PRIu64 ", step %" PRIu64 ": %s\n", seed,
                       sim.steps, sim.failure);
                fflush(stdout);
            } else {
                sim_tracing = true;
                episode(seed, nodes);
                sim_print_trace();
                sim_print_world(&sim);
                printf("seed %" PRIu64 ", step %" PRIu64 ": %s\nagain: %s "
                       "--seed %" PRIu64 " --steps 1 --kind %s%s%s%s\n",
                       seed, sim.steps, sim.failure, argv[0], seed,
                       sim_world_text(sim.world),
                       mistakes   ? " --mistakes"
                       : own      ? " --own"
                       : reserved ? " --reserved"
                                  : "",
                       nodes ? " --nodes " : "",
                       nodes == 2   ? "2"
                       : nodes == 3 ? "3"
                       : nodes == 4 ? "4"
                       : nodes == 5 ? "5"
                                    : "");
                return 1;
            }
        }
        done += sim.steps;
        made += sim.data.mistakes;
        questions += sim.data.questions;
        virtual_ms += sim.now_ms;
    }
    if (trace) {
        sim_print_trace();
    }
    if (own) {
        printf("%u mistakes, %u questions; ", made, questions);
    }
    printf("%u worlds, %" PRIu64 " steps, %" PRIu64
           " virtual minutes, %u failed\n",
           episodes, done, virtual_ms / 60000, failed);
    return failed ? 1 : 0;
}
