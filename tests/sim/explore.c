/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Explores every sequence of choices up to a given depth, starting from a
 * protected VM. A choice lets time pass or injects a fault. Nothing is random:
 * each delay has its minimum. States that were seen before are skipped.
 *
 * At each leaf all faults are repaired, and the VM must run again. If an
 * invariant is violated, the program prints the choices and exits with 1.
 */
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "corosync.h"
#include "daemon.h"
#include "faults.h"
#include "node.h"
#include "qemu.h"
#include "scheduler.h"
#include "stream.h"
#include "trace.h"
#include "world.h"

#define DEPTH_MAX 12
#define SEEN_BITS 24

enum choice {
    NEXT,      /* One step passes. */
    SHORT,     /* 300 ms pass. */
    LONG,      /* 4 s pass, enough for corosync and Pacemaker to react. */
    QEMU,      /* A node's QEMU dies. */
    POWER,     /* A node loses power. */
    KEMARID,   /* A node's kemarid exits, and restarts after 1 s. */
    ISOLATE,   /* A node loses the cluster link. */
    RECONNECT, /* All links are restored. */
    STREAM,    /* The replication link fails. */
    LOSE,      /* A node's next message is lost, if it is a Paxos message. */
    FULL,      /* A node's disk becomes full, or has space again. */
    HANDOVER,  /* Pacemaker moves the VM. */
    CHOICE_COUNT
};
static const char *const choice_names[] = {
    "next",    "short",     "long",   "qemu", "power", "kemarid",
    "isolate", "reconnect", "stream", "lose", "full",  "handover"
};

static struct sim worlds[DEPTH_MAX + 2];
static struct {
    enum choice choice;
    unsigned n;
} path[DEPTH_MAX];
static unsigned depth = 3, nodes = 3;
static enum sim_kind kind = SIM_PROMOTABLE;
static uint64_t *seen;
static uint64_t visited, known, leaves, steps;

static size_t size_of(const struct sim *sim)
{
    return offsetof(struct sim, pool) + sim->pool_top * sizeof(sim->pool[0]);
}

static void copy_world(struct sim *to, const struct sim *from)
{
    memcpy(to, from, size_of(from));
    memset(&to->pool[to->pool_top], 0,
           (SIM_POOL - to->pool_top) * sizeof(to->pool[0]));
}

/*
 * Adds the state's 64-bit hash to `seen`. Returns false if the state was
 * already explored with `left` choices remaining.
 */
static bool is_new(const struct sim *sim, unsigned left)
{
    const uint64_t *at = (const uint64_t *)(const void *)sim;
    uint64_t hash = 14695981039346656037u + left;
    size_t count = size_of(sim) / sizeof(*at);
    size_t mask = ((size_t)1 << SEEN_BITS) - 1;

    for (size_t i = 0; i < count; i++) {
        hash = (hash ^ at[i]) * 1099511628211u;
        hash ^= hash >> 29;
    }
    for (size_t i = (size_t)hash & mask;; i = (i + 1) & mask) {
        if (seen[i] == hash) {
            known++;
            return false;
        }
        if (seen[i] == 0) {
            seen[i] = hash;
            return true;
        }
    }
}

static bool has_node(enum choice choice)
{
    return choice == QEMU || choice == POWER || choice == KEMARID ||
           choice == ISOLATE || choice == LOSE || choice == FULL;
}

static void isolate(struct sim *sim, unsigned n)
{
    for (unsigned m = 0; m < sim->nodes; m++) {
        sim->cluster[m] = m == n;
    }
    sim_corosync_links_changed(sim, true);
}

static bool lose_message(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    int msg;

    if (node->in_count == 0) {
        return false;
    }
    msg = node->in[node->in_head].msg;
    if (sim->pool[msg].type != KMR_MSG_PAXOS) {
        return false;
    }
    node->in_head = (node->in_head + 1) % SIM_RECV_QUEUE;
    node->in_count--;
    sim_corosync_unref(sim, msg);
    return true;
}

/* Returns false if the choice is not possible in this state. */
static bool apply_choice(struct sim *sim, enum choice choice, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    uint64_t before = sim->steps;

    switch (choice) {
    case NEXT:
        sim_scheduler_step(sim);
        break;
    case SHORT:
        sim_scheduler_run(sim, 300);
        break;
    case LONG:
        sim_scheduler_run(sim, 4000);
        break;
    case QEMU:
        if (node->qemu < 0) {
            return false;
        }
        sim_qemu_exit(sim, node->qemu, true);
        break;
    case POWER:
        if (!node->power) {
            return false;
        }
        sim_node_power_off(sim, n);
        break;
    case KEMARID:
        if (!node->kemarid) {
            return false;
        }
        sim_daemon_kill(sim, n);
        node->restart_ms = sim->now_ms + 1000;
        break;
    case ISOLATE:
        if (sim->cluster[n] != 0) {
            return false;
        }
        isolate(sim, n);
        break;
    case RECONNECT:
        for (unsigned m = 0; m < sim->nodes; m++) {
            sim->cluster[m] = sim->repl[m] = 0;
        }
        sim_corosync_links_changed(sim, false);
        break;
    case STREAM:
        sim->repl[0] = 1;
        sim_stream_links_changed(sim);
        break;
    case LOSE:
        return lose_message(sim, n);
    case FULL:
        node->disk_full = !node->disk_full;
        break;
    case HANDOVER:
        sim->pcmk.ban_ms[0] = sim->now_ms + 30000;
        break;
    case CHOICE_COUNT:
        break;
    }
    steps += sim->steps - before;
    return true;
}

/* Repairs a copy of `sim`, and returns true if its VM runs again. */
static bool check_recovery(struct sim *sim, struct sim *copy)
{
    uint64_t before = sim->steps;
    bool healthy = false;

    leaves++;
    copy_world(copy, sim);
    sim_faults_repair_all(copy);
    for (unsigned s = 0; s < 300 && !healthy; s++) {
        if (!sim_scheduler_run(copy, 1000)) {
            break;
        }
        healthy = s > 5 && sim_faults_recovered(copy, false);
    }
    steps += copy->steps - before;
    if (!healthy) {
        sim_world_fail(copy, "invariant 7: not running after 300 s");
        memcpy(sim->failure, copy->failure, sizeof(sim->failure));
    }
    return healthy;
}

static void report(const struct sim *sim, unsigned length)
{
    printf("%s\n", sim->failure);
    for (unsigned i = 0; i < length; i++) {
        printf(" %s", choice_names[path[i].choice]);
        if (has_node(path[i].choice)) {
            printf(":%u", path[i].n + 1);
        }
    }
    printf("\n");
}

/* Searches depth first from worlds[at]. Returns false on a violation. */
static bool search(unsigned at)
{
    struct sim *sim = &worlds[at];
    struct sim *next = &worlds[at + 1];

    if (at == depth) {
        return check_recovery(sim, next);
    }
    for (int choice = 0; choice < CHOICE_COUNT; choice++) {
        for (unsigned n = 0; n < (has_node(choice) ? nodes : 1); n++) {
            copy_world(next, sim);
            path[at].choice = (enum choice)choice;
            path[at].n = n;
            if (!apply_choice(next, (enum choice)choice, n)) {
                continue;
            }
            visited++;
            if (next->failure[0] == '\0' && !is_new(next, depth - at)) {
                continue;
            }
            if (next->failure[0] != '\0' || !search(at + 1)) {
                if (next->failure[0] != '\0') {
                    report(next, at + 1);
                }
                return false;
            }
        }
    }
    return true;
}

static bool protect(struct sim *sim)
{
    sim_world_init(sim, nodes, 1, kind);
    sim->deterministic = true;
    for (unsigned s = 0; s < 60; s++) {
        if (!sim_scheduler_run(sim, 1000)) {
            return false;
        }
        if (sim_faults_recovered(sim, true)) {
            sim_scheduler_run(sim, 6000);
            return sim_faults_recovered(sim, true);
        }
    }
    return false;
}

/* Replays choices in the format of report(), and prints their trace. */
static int replay(int argc, char **argv)
{
    struct sim *sim = &worlds[0];

    sim_trace_enabled = true;
    for (int i = 0; i < argc; i++) {
        const char *colon = strchr(argv[i], ':');
        size_t len = colon ? (size_t)(colon - argv[i]) : strlen(argv[i]);

        for (int choice = 0; choice < CHOICE_COUNT; choice++) {
            if (strlen(choice_names[choice]) == len &&
                memcmp(choice_names[choice], argv[i], len) == 0) {
                sim_trace_log(sim, "---- %s", argv[i]);
                apply_choice(sim, (enum choice)choice,
                             colon ? (unsigned)atoi(colon + 1) - 1 : 0);
            }
        }
    }
    if (sim->failure[0] == '\0') {
        check_recovery(sim, &worlds[1]);
    }
    sim_trace_print();
    sim_trace_print_nodes(sim);
    printf("%s\n",
           sim->failure[0] ? sim->failure : "no invariant was violated");
    return sim->failure[0] != '\0';
}

int main(int argc, char **argv)
{
    bool ok;
    int i;

    for (i = 1; i < argc; i++) {
        if (i + 1 < argc && strcmp(argv[i], "--depth") == 0) {
            depth = (unsigned)atoi(argv[++i]);
        } else if (i + 1 < argc && strcmp(argv[i], "--nodes") == 0) {
            nodes = (unsigned)atoi(argv[++i]);
        } else if (i + 1 < argc && strcmp(argv[i], "--kind") == 0) {
            kind = sim_world_parse_kind(argv[++i]);
        } else {
            break;
        }
    }
    if (depth < 1 || depth > DEPTH_MAX || nodes < 2 || nodes > SIM_NODES ||
        kind == SIM_KIND_COUNT || (i < argc && argv[i][0] == '-')) {
        fprintf(stderr,
                "usage: %s [--depth 1..%u] [--nodes 2..%u] "
                "[--kind nonpromotable] [CHOICE...]\n",
                argv[0], DEPTH_MAX, SIM_NODES);
        return 2;
    }
    if (!protect(&worlds[0])) {
        printf("cannot reach the initial state: %s\n", worlds[0].failure);
        sim_trace_print_nodes(&worlds[0]);
        return 1;
    }
    if (i < argc) {
        return replay(argc - i, argv + i);
    }
    seen = calloc((size_t)1 << SEEN_BITS, sizeof(*seen));
    if (!seen) {
        return 2;
    }
    ok = search(0);
    printf("%u nodes, depth %u: %" PRIu64 " choices, %" PRIu64
           " duplicate states, %" PRIu64 " leaves, %" PRIu64 " steps\n",
           nodes, depth, visited, known, leaves, steps);
    free(seen);
    return ok ? 0 : 1;
}
