/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Simulates a site with many VMs; see README.md. Each VM has its own struct
 * sim, and this file is the part of kemarid that connects them: the loads and
 * the queue of standbys.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/rebalance.h"
#include "core/sync_queue.h"
#include "world.h"

#define VMS_MAX 256
#define SLICE_MS 20 /* as COALESCE_MS in standby_queue.c */
#define TIMEOUT_MS 300000
#define SWITCH_MS 300
#define MAX_SYNCS 2
#define GIB 1024

static struct sim *vms;
static unsigned count, nodes;
static const struct kmr_pair *pairs[SIM_NODES][VMS_MAX];
static struct kmr_group reported; /* what the nodes know of each other */
static uint64_t stage_ms;         /* when the current stage began */

static bool switching; /* Spares become standbys, which skips the queue. */

static void require(bool ok, const char *failure)
{
    if (!ok) {
        printf("FAILED after %.1f s: %s\n", (double)vms->now_ms / 1e3, failure);
        exit(1);
    }
}

/* Returns the node on which the VM is in `phase`, or `nodes`. */
static unsigned find(const struct sim *vm, enum kmr_phase phase)
{
    unsigned n = 0;

    while (n < nodes &&
           !(vm->node[n].kemarid && vm->node[n].pair.phase == phase)) {
        n++;
    }
    return n;
}

static struct kmr_sync_queue queue_of(unsigned n)
{
    return (struct kmr_sync_queue){
        .group = &reported,
        /* All VMs fit on the other nodes if one is missing, with some slack. */
        .limits.memory_mib = (5 * count / (nodes - 1) + 6) * GIB,
        .limits.max_syncs = MAX_SYNCS,
        .pairs = pairs[n],
        .count = vms->node[n].kemarid ? count : 0,
        .now_ms = vms->now_ms,
    };
}

static struct kmr_load load_of(unsigned n)
{
    struct kmr_sync_queue queue = queue_of(n);

    return kmr_sync_queue_load(&queue);
}

static void serve_queue(unsigned n)
{
    struct kmr_sync_queue queue = queue_of(n);
    unsigned order[VMS_MAX], waiting = kmr_sync_queue_order(&queue, order);

    for (unsigned i = 0; i < waiting; i++) {
        struct kmr_event event;

        kmr_sync_queue_event(&queue, pairs[n][order[i]], &event);
        sim_daemon_step(&vms[order[i]], n, &event);
    }
}

/* All nodes decide on the same reports, so that their choices collide. */
static void run_slice(void)
{
    for (unsigned n = 0; n < nodes; n++) {
        struct kmr_load load = reported.members[n].load = load_of(n);

        require(kmr_load_lacks_mib(&load, 0) == 0, "memory is overcommitted");
        require(load.sending.spares <= MAX_SYNCS &&
                    load.receiving.spares <= MAX_SYNCS,
                "a node fills too many spares");
        require(switching || (load.sending.all <= MAX_SYNCS &&
                              load.receiving.all <= MAX_SYNCS),
                "a node has too many synchronizations");
    }
    for (unsigned n = 0; n < nodes; n++) {
        serve_queue(n);
    }
    for (struct sim *vm = vms; vm < vms + count; vm++) {
        unsigned owner = find(vm, KMR_PHASE_INVITING);
        unsigned paired = find(vm, KMR_PHASE_PROTECTED);
        const char *invited = owner < nodes ? vm->node[owner].pair.peer_node
                              : paired < nodes
                                  ? vm->node[paired].pair.spare.choice.node
                                  : "";

        for (unsigned n = 0; n < nodes; n++) {
            struct sim_node *node = &vm->node[n];

            node->load = reported.members[n].load;
            if (strcmp(invited, node->name) == 0) {
                require(node->pair.drain_ms == 0, "a draining node is invited");
                node->load = load_of(n);
            }
        }
        require(sim_scheduler_run(vm, SLICE_MS), vm->failure);
    }
}

static void run(unsigned ms)
{
    for (unsigned i = 0; i < ms / SLICE_MS; i++) {
        run_slice();
    }
}

static void wait_protected(void)
{
    uint64_t end_ms = vms->now_ms + TIMEOUT_MS;

    run(200);
    for (struct sim *vm = vms; vm < vms + count; vm++) {
        while (find(vm, KMR_PHASE_PROTECTED) == nodes ||
               find(vm, KMR_PHASE_SYNCHRONIZED) == nodes) {
            require(vms->now_ms < end_ms, "a VM is not protected again");
            run_slice();
        }
    }
}

/* Prints a stage's result. Returns the most pairs on one node. */
static unsigned report(const char *stage)
{
    unsigned most = 0;

    for (unsigned n = 0; n < nodes; n++) {
        most = load_of(n).pairs > most ? load_of(n).pairs : most;
    }
    printf("%s: %.1f s, at most %u pairs on a node\n", stage,
           (double)(vms->now_ms - stage_ms) / 1e3, most);
    stage_ms = vms->now_ms;
    return most;
}

/* Starts all resources on a node. The guests have 1 to 3 GiB. */
static void start(unsigned n)
{
    for (unsigned i = 0; i < count; i++) {
        struct sim_node *node = &vms[i].node[n];
        unsigned gib = 1 + i / nodes % 3;

        node->pair.demand.memory_mib = node->pair.demand.disk_mib = gib * GIB;
        node->pair.demand.keeps_memory = true;
        node->script.sync_ms = gib * 150 + i % 7 * 20;
        sim_daemon_event(&vms[i], n, KMR_EVENT_START);
    }
}

static void boot(void)
{
    for (unsigned i = 0; i < count; i++) {
        struct sim *vm = &vms[i];

        sim_world_init(vm, nodes, 1, SIM_PROMOTABLE);
        vm->deterministic = vm->scripted = vm->in_site = vm->replicated = true;
        vm->origin = i % nodes;
        vm->pcmk.at_ms = 0;
        sim_replica_init(vm);
        for (unsigned n = 0; n < nodes; n++) {
            pairs[n][i] = &vm->node[n].pair;
        }
    }
    stage_ms = vms->now_ms;
    run(200);
    for (unsigned n = 0; n < nodes; n++) {
        strcpy(reported.members[n].name, vms->node[n].name);
        reported.members[n].present = true;
        start(n);
    }
    run(200);
    for (struct sim *vm = vms; vm < vms + count; vm++) {
        sim_daemon_event(vm, vm->origin, KMR_EVENT_PROMOTE);
    }
    wait_protected();
}

static void vanish(unsigned n)
{
    for (struct sim *vm = vms; vm < vms + count; vm++) {
        sim_node_power_off(vm, n);
    }
    wait_protected();
}

static void come_back(unsigned n)
{
    unsigned qemus = 0;

    for (struct sim *vm = vms; vm < vms + count; vm++) {
        qemus += vm->inst_count;
        sim_node_power_on(vm, n);
    }
    run(200);
    start(n);
    run(2000);
    wait_protected();
    for (struct sim *vm = vms; vm < vms + count; vm++) {
        qemus -= vm->inst_count;
    }
    require(qemus == 0, "a returning node has moved a VM");
}

static uint64_t unprotected_ms(const struct sim *vm)
{
    return kmr_unprotected_total_ms(&vm->node[0].pair, vm->now_ms);
}

/* `kemarictl drain` does this before Pacemaker's part. */
static void move_away(unsigned n)
{
    struct kmr_event event = { .type = KMR_EVENT_MOVE };
    uint64_t end_ms = vms->now_ms + TIMEOUT_MS, before_ms[VMS_MAX];

    strcpy(event.move.from, vms->node[n].name);
    for (unsigned i = 0; i < count; i++) {
        before_ms[i] = unprotected_ms(&vms[i]);
    }
    switching = true;
    while (!event.move.cancel) {
        require(vms->now_ms < end_ms, "a drain does not end");
        event.move.cancel = load_of(n).pairs == 0;
        for (unsigned i = 0; i < count * nodes; i++) {
            sim_daemon_step(&vms[i / nodes], i % nodes, &event);
        }
        run(2000);
    }
    switching = false;
    for (unsigned i = 0; i < count; i++) {
        require(unprotected_ms(&vms[i]) - before_ms[i] < SWITCH_MS,
                "a drain has left a VM unprotected");
    }
}

/* Pacemaker notifies, demotes, and stops the instances a while later. */
static void drain(unsigned n)
{
    struct kmr_event actions[] = {
        { .type = KMR_EVENT_DRAIN, .drain.planned = true },
        { .type = KMR_EVENT_DEMOTE, .demote.hand_over = true },
        { .type = KMR_EVENT_STOP, .stop.hand_over = true },
    };

    for (unsigned i = 0; i < 3; i++) {
        for (struct sim *vm = vms; vm < vms + count; vm++) {
            sim_daemon_step(vm, n, &actions[i]);
        }
        run(i == 1 ? 1500 : 100);
    }
    wait_protected();
    require(load_of(n).pairs == 0, "a drained node has a QEMU");
}

/* Makes the first move of a new plan. Returns false if there is none. */
static bool rebalance_once(void)
{
    struct kmr_rebalance_vm list[VMS_MAX] = { 0 };
    struct kmr_rebalance cluster = { .vms = list, .count = count };
    struct kmr_event event = { .type = KMR_EVENT_MOVE };
    struct kmr_rebalance_move move;
    struct sim *vm;

    for (unsigned i = 0; i < count; i++) {
        list[i].primary = find(&vms[i], KMR_PHASE_PROTECTED);
        list[i].standby = find(&vms[i], KMR_PHASE_SYNCHRONIZED);
        list[i].targets = ((1u << nodes) - 1) &
                          ~(1u << list[i].primary | 1u << list[i].standby);
        list[i].memory_mib = pairs[0][i]->demand.memory_mib;
        list[i].may_hand_over = true;
        cluster.guests[list[i].primary]++;
    }
    for (unsigned n = 0; n < nodes; n++) {
        cluster.loads[n] = load_of(n);
    }
    if (!kmr_rebalance_next(&cluster, &move)) {
        for (unsigned n = 0; n < nodes; n++) {
            require(cluster.guests[n] <= (count + nodes - 1) / nodes + 1,
                    "the guests are not spread evenly");
        }
        return false;
    }
    vm = &vms[move.vm];
    if (move.handover) {
        sim_daemon_event(vm, move.from, KMR_EVENT_HANDOVER);
    } else {
        strcpy(event.move.from, vm->node[move.from].name);
        strcpy(event.move.id, vm->node[move.from].pair.instance);
        strcpy(event.move.to, vm->node[move.to].name);
        sim_daemon_step(vm, list[move.vm].primary, &event);
        run(3000);
    }
    wait_protected();
    require(find(vm, KMR_PHASE_PROTECTED) == list[move.vm].primary &&
                find(vm, KMR_PHASE_SYNCHRONIZED) == list[move.vm].standby,
            "a VM has not moved as planned");
    return true;
}

int main(int argc, char **argv)
{
    unsigned even, moves = 0;

    count = argc == 3 ? (unsigned)atoi(argv[1]) : 0;
    nodes = argc == 3 ? (unsigned)atoi(argv[2]) : 0;
    if (count < 1 || count > VMS_MAX || nodes < 3 || nodes > SIM_NODES) {
        fprintf(stderr, "usage: %s VMS NODES (1 to %d, 3 to %d)\n", argv[0],
                VMS_MAX, SIM_NODES);
        return 2;
    }
    vms = calloc(count, sizeof(*vms));
    if (!vms) {
        perror(argv[0]);
        return 2;
    }
    even = (2 * count + nodes - 1) / nodes;
    boot();
    require(report("boot") <= even + 1, "the standbys are not spread evenly");
    vanish(1);
    report("node2 vanishes");
    come_back(1);
    report("node2 returns");
    for (unsigned n = 0; n < 3; n++) {
        if (n != 1) {
            move_away(n);
        }
        drain(n);
        come_back(n);
    }
    report("three drains");
    while (rebalance_once()) {
        require(++moves <= 2 * count, "the rebalancing does not end");
    }
    printf("%u moves of ", moves);
    require(report("rebalance") <= even, "the cluster is not balanced");
    free(vms);
    return 0;
}
