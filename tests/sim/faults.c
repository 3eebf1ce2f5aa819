/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Random fault injection, and the repair at the end of a run. */
#include "faults.h"

#include <string.h>

#include "agent.h"
#include "corosync.h"
#include "daemon.h"
#include "heartbeat.h"
#include "invariants.h"
#include "mistakes.h"
#include "node.h"
#include "qemu.h"
#include "receive.h"
#include "rng.h"
#include "stream.h"
#include "trace.h"
#include "world.h"

/* The removal of a voter may be chosen before any node knows of that. */
static bool may_be_leaving(const struct sim_node *node, unsigned nodes)
{
    return node->has_file && node->disk.accepted.round != 0 &&
           kmr_record_voters(&node->disk.value) < nodes;
}

bool sim_faults_may_lose_state_file(const struct sim *sim, unsigned n)
{
    for (unsigned m = 0; m < sim->nodes; m++) {
        const struct kmr_consensus *consensus = &sim->node[m].pair.consensus;

        if (may_be_leaving(&sim->node[m], sim->nodes)) {
            return false;
        }
        if (m != n && (!sim->node[m].kemarid || !sim->node[m].has_file ||
                       consensus->record.generation == 0 ||
                       consensus->record.generation !=
                           sim->decided[sim->newest].generation ||
                       sim->node[m].disk.record.generation !=
                           consensus->record.generation ||
                       !kmr_consensus_is_voter(consensus))) {
            return false;
        }
    }
    return sim->nodes > 2;
}

static void lose_state_file(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    if (!sim->faults.files || node->kemarid ||
        !sim_faults_may_lose_state_file(sim, n) || !node->has_file) {
        return;
    }
    sim_trace_log(sim, "%s loses its state file", node->name);
    node->has_file = false;
    node->checked = 0;
}

static void partition_cluster(struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        sim->cluster[n] = (uint8_t)sim_rng_below(sim, 2);
    }
    sim_trace_log(sim, "the cluster link is cut: %u%u%u%u%u", sim->cluster[0],
                  sim->cluster[1], sim->cluster[2], sim->cluster[3],
                  sim->cluster[4]);
    sim_corosync_links_changed(sim, true);
}

static void heal_cluster(struct sim *sim)
{
    sim_trace_log(sim, "the cluster link is restored");
    memset(sim->cluster, 0, sizeof(sim->cluster));
    sim_corosync_links_changed(sim, false);
}

/* Corosync loses node `n` for less than a second. */
static void drop_node_briefly(struct sim *sim, unsigned n)
{
    memset(sim->cluster, 0, sizeof(sim->cluster));
    sim->cluster[n] = 1;
    sim_corosync_reform(sim);
    heal_cluster(sim);
}

static void partition_replication(struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        sim->repl[n] = (uint8_t)sim_rng_below(sim, 2);
    }
    sim_trace_log(sim, "the replication link is cut");
    sim_stream_links_changed(sim);
}

/*
 * The guest shuts itself down and may stay off, or an operator kills or
 * releases it. Only an owner without a standby heeds a release.
 */
static void turn_guest_off(struct sim *sim, unsigned n)
{
    unsigned choice = sim_rng_below(sim, 4);

    if (sim->node[n].qemu < 0 || !sim->node[n].kemarid) {
        return;
    }
    sim->pcmk.disabled |= choice <= 1;
    if (choice == 0) {
        sim_daemon_event(sim, n, KMR_EVENT_RELEASED);
        sim_daemon_event(sim, n, KMR_EVENT_DESTROY);
    } else {
        struct sim_inst *inst = &sim->insts[sim->node[n].qemu];

        inst->powers_off |= inst->running;
    }
    /* The next fault often strikes before the guest has booted again. */
    if (sim_rng_chance(sim, 50)) {
        sim->faults.at_ms = sim->now_ms + 1 + sim_rng_below(sim, 2000);
    }
}

/* Changes the health of node `n`, and tells every kemarid. */
static void set_health(struct sim *sim, unsigned n, enum kmr_color color)
{
    sim->node[n].color = color;
    sim_trace_log(sim, "%s is %s", sim->node[n].name, kmr_color_text(color));
    for (unsigned m = 0; m < sim->nodes; m++) {
        sim_receive_health(sim, m, n);
    }
}

/* Begins or ends a suspension. A change of the disks ends with a rescan. */
static void suspend(struct sim *sim)
{
    static const uint32_t durations_s[] = { 0, 0, 0, 1, 1, 5, 20, 120 };
    uint32_t seconds = durations_s[sim_rng_below(sim, 8)];

    sim_trace_log(sim, "the protection is suspended for %u s", seconds);
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (!sim->node[n].kemarid) {
            continue;
        }
        sim_daemon_step(sim, n,
                        &(struct kmr_event){ .type = KMR_EVENT_SUSPEND,
                                             .suspend.seconds = seconds });
        if (sim->replicated && kmr_pair_owns(&sim->node[n].pair)) {
            sim_daemon_event(sim, n, KMR_EVENT_INSPECT);
        }
    }
}

/* Changes what other VMs use of node `n`, drains it, or moves a standby. */
static void change_load(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_event drain = { .type = KMR_EVENT_DRAIN };

    sim_trace_log(sim, "%s has a new load", node->name);
    node->load = (struct kmr_load){ .memory_mib = 4, .max_syncs = 1 };
    node->load.used_mib = node->load.pairs = sim_rng_below(sim, 6);
    node->load.sending.all = sim_rng_chance(sim, 15);
    node->load.receiving.all = sim_rng_chance(sim, 15);
    node->pair.demand.disk_mib = sim_rng_below(sim, 40000);
    node->pair.demand.keeps_memory = true;
    drain.drain.planned = sim_rng_chance(sim, 15);
    if (node->kemarid) {
        sim_daemon_step(sim, n, &drain);
    }
    sim_feed_request_move(sim, n);
}

void sim_faults_inject(struct sim *sim)
{
    unsigned n = sim_rng_below(sim, sim->nodes);
    struct sim_node *node = &sim->node[n];

    if (sim->faults.guest_faults && sim_rng_chance(sim, 30)) {
        node->path_failed = !node->path_failed;
        sim_trace_log(sim, "%s storage path: %s", node->name,
                      node->path_failed ? "failed" : "restored");
    }
    sim->faults.at_ms =
        sim->now_ms + 1 + sim_rng_below(sim, 2 * sim->faults.mean_ms);
    if (sim->faults.stalls && sim_rng_chance(sim, 40)) {
        if (sim_rng_chance(sim, 25)) {
            sim_stall_main_loop(sim, n);
        } else {
            sim_stall_storage(sim, n, sim_rng_chance(sim, 40));
        }
        return;
    }
    if (sim->faults.suspensions && sim_rng_chance(sim, 40)) {
        suspend(sim);
        /* The next fault often strikes while the standby is dropped. */
        if (sim_rng_chance(sim, 50)) {
            sim->faults.at_ms = sim->now_ms + 1 + sim_rng_below(sim, 100);
        }
        return;
    }
    if (sim->faults.spares && sim_rng_chance(sim, 60)) {
        sim_feed_request_move(sim, n);
        sim->faults.at_ms += sim_rng_below(sim, 5000);
        return;
    }
    if (sim->faults.loads && sim_rng_chance(sim, 40)) {
        change_load(sim, n);
    }
    if (sim->faults.mistakes && sim_rng_chance(sim, 25)) {
        sim_mistakes_make(sim, n);
        return;
    }
    if (sim->seed % 19 == 9 && sim_rng_chance(sim, 50)) {
        turn_guest_off(sim, n);
        return;
    }
    if (sim->kind != SIM_PROMOTABLE && sim_rng_chance(sim, 8)) {
        drop_node_briefly(sim, n);
        return;
    }
    if (sim->faults.heartbeats && sim_rng_chance(sim, 8)) {
        /* The node or a switch is busy, and heartbeats pause briefly. */
        for (unsigned m = 0; m < sim->nodes; m++) {
            if (m != n && sim->node[m].kemarid) {
                sim_heartbeat_report(sim, m, n, false);
            }
        }
        sim_heartbeat_links_changed(sim);
        return;
    }
    if (sim->faults.health && sim_rng_chance(sim, 30)) {
        set_health(sim, n,
                   (enum kmr_color)(KMR_COLOR_GREEN + sim_rng_below(sim, 3)));
        return;
    }
    switch (sim_rng_below(sim, 16)) {
    case 0:
    case 1:
        if (node->qemu >= 0) {
            sim_qemu_exit(sim, node->qemu, true);
        }
        break;
    case 2:
        sim_node_power_off(sim, n);
        break;
    case 3:
    case 4:
        if (node->kemarid && sim_rng_chance(sim, 50)) {
            sim_daemon_begin_shutdown(sim, n);
        } else if (node->kemarid) {
            sim_daemon_kill(sim, n);
            node->restart_ms =
                sim->now_ms +
                sim_rng_delay(sim, 50, sim_rng_chance(sim, 10) ? 60000 : 8000);
        }
        break;
    case 5:
        lose_state_file(sim, n);
        break;
    case 6:
        partition_cluster(sim);
        break;
    case 7:
    case 8:
        heal_cluster(sim);
        break;
    case 9:
        partition_replication(sim);
        break;
    case 10:
    case 11:
        memset(sim->repl, 0, sizeof(sim->repl));
        break;
    case 12:
        if (node->qemu >= 0) {
            sim_stream_break(sim, node->qemu);
        }
        break;
    case 13:
        node->unresponsive = !node->unresponsive;
        break;
    case 14:
        node->disk_full = !node->disk_full;
        break;
    default:
        for (unsigned m = 0; m < sim->nodes; m++) {
            sim->node[m].disk_full = sim->node[m].unresponsive = false;
        }
        break;
    }
}

void sim_faults_repair_all(struct sim *sim)
{
    sim_trace_log(sim, "---- no more faults");
    sim->faults.quiet = true;
    sim->faults.quiet_ms = sim->now_ms;
    heal_cluster(sim);
    memset(sim->repl, 0, sizeof(sim->repl));
    sim->pcmk.disabled = false;
    memset(sim->pcmk.standby, 0, sizeof(sim->pcmk.standby));
    for (unsigned n = 0; n < sim->nodes; n++) {
        struct sim_node *node = &sim->node[n];

        node->unresponsive = node->disk_full = node->path_failed = false;
        sim_stall_storage(sim, n, false);
        node->load = (struct kmr_load){ 0 };
        node->pair.drain_ms = 0;
        if (!node->power && node->boot_ms == 0) {
            node->boot_ms = sim->now_ms + 5000;
        } else if (node->power && !node->kemarid && node->restart_ms == 0) {
            node->restart_ms = sim->now_ms + 1000;
        }
    }
}

static bool guest_is_serving(const struct sim *sim, unsigned n)
{
    const struct sim_inst *inst =
        sim->node[n].qemu >= 0 ? &sim->insts[sim->node[n].qemu] : NULL;

    return inst && inst->running &&
           (!inst->buffering || inst->state == KMR_ENGINE_PROTECTED);
}

/*
 * Returns true if a non-promotable VM runs where Pacemaker believes, and no
 * action is pending.
 */
static bool pacemaker_agrees(const struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (sim->pcmk.failed[n] ||
            (sim->node[n].qemu >= 0) != guest_is_serving(sim, n) ||
            (sim->pcmk.role[n] == SIM_STARTED) != guest_is_serving(sim, n)) {
            return false;
        }
    }
    return sim->pcmk.leg == 0 && !sim_agent_any_busy(sim);
}

bool sim_faults_recovered(const struct sim *sim, bool protected)
{
    unsigned running = 0;

    for (unsigned n = 0; n < sim->nodes; n++) {
        const struct sim_node *node = &sim->node[n];

        if (guest_is_serving(sim, n) && sim->insts[node->qemu].missing == 0) {
            running += !protected || sim->kind == SIM_NONPROMOTABLE ||
                       (node->pair.phase == KMR_PHASE_PROTECTED &&
                        node->pair.disks.damage == KMR_DAMAGE_NONE &&
                        node->pair.consensus.record.mode == KMR_MODE_PAIRED);
        }
    }
    return running == 1 &&
           (sim->kind != SIM_NONPROMOTABLE || pacemaker_agrees(sim));
}
