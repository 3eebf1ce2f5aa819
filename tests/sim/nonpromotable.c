/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The model of Pacemaker's scheduler for a non-promotable VM. See
 * nonpromotable.h.
 */
#include "nonpromotable.h"

#include "agent.h"
#include "core/ocf.h"
#include "daemon.h"
#include "qemu.h"
#include "rng.h"
#include "trace.h"
#include "world.h"

#define BAN_MS 60000u /* how long a node is avoided after a failed start */

static bool contains(uint16_t mask, unsigned n)
{
    return (mask & (1u << n)) != 0;
}

/* After a failed migration, the VM may be active on both nodes. */
static void stop_both(struct sim_pacemaker *pcmk)
{
    pcmk->failed[pcmk->source] = pcmk->failed[pcmk->target] = true;
    pcmk->role[pcmk->target] = SIM_STARTED;
    pcmk->leg = 0;
    pcmk->migration_failed = true;
}

void sim_nonpromotable_action_done(struct sim *sim, enum sim_action action,
                                   unsigned n, int code)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;

    if (code != KMR_OCF_SUCCESS) {
        sim_trace_log(sim, "Pacemaker: the action failed on %s (%d)",
                      sim->node[n].name, code);
    }
    switch (action) {
    case SIM_START:
        pcmk->role[n] = SIM_STARTED;
        if (code != KMR_OCF_SUCCESS) {
            pcmk->failed[n] = true;
            pcmk->ban_ms[n] = sim->now_ms + BAN_MS;
        }
        break;
    case SIM_STOP:
        pcmk->role[n] = SIM_STOPPED;
        pcmk->failed[n] = false;
        break;
    case SIM_MIGRATE_TO:
        if (pcmk->leg == 0) {
            break; /* A new DC has abandoned the migration. */
        }
        pcmk->role[pcmk->target] = SIM_STARTED;
        if (pcmk->leg == 1 && code == KMR_OCF_SUCCESS) {
            pcmk->leg = 2;
        } else {
            stop_both(pcmk);
        }
        break;
    case SIM_MIGRATE_FROM:
        if (pcmk->leg == 0) {
            break;
        }
        if (pcmk->leg == 2 && code == KMR_OCF_SUCCESS) {
            pcmk->failed[pcmk->source] = true; /* The source is stopped next. */
            pcmk->leg = 0;
        } else {
            stop_both(pcmk);
        }
        break;
    case SIM_IDLE:
    case SIM_PROMOTE:
    case SIM_DEMOTE:
        break;
    }
}

void sim_nonpromotable_probe(struct sim *sim, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    char reason[KMR_REASON_MAX];

    if (pcmk->leg != 0 || sim_agent_any_busy(sim)) {
        return;
    }
    sim_trace_log(sim, "Pacemaker probes all nodes");
    for (unsigned n = 0; n < sim->nodes; n++) {
        pcmk->ban_ms[n] = 0;
        if (contains(partition, n) && sim->node[n].kemarid) {
            pcmk->role[n] = kmr_ocf_monitor(&sim->node[n].pair, true, reason) ==
                                    KMR_OCF_NOT_RUNNING
                                ? SIM_STOPPED
                                : SIM_STARTED;
            pcmk->failed[n] = false;
            /* See accept_probed_role() in daemon/resource_action.c. */
            if (pcmk->role[n] == SIM_STARTED &&
                sim->node[n].pair.want == KMR_WANT_STOPPED &&
                !sim->node[n].pair.shutting_down) {
                struct kmr_event start = { .type = KMR_EVENT_START,
                                           .start.nonpromotable = true };

                sim_daemon_step(sim, n, &start);
            }
        }
    }
}

static bool may_run(const struct sim *sim, uint16_t partition, unsigned n)
{
    return contains(partition, n) && !sim->pcmk.standby[n] &&
           sim->now_ms >= sim->pcmk.ban_ms[n];
}

/* Returns a random node that may run the VM, or -1. */
static int choose_node(struct sim *sim, uint16_t partition, int except)
{
    unsigned from = sim->deterministic ? 0 : sim_rng_below(sim, sim->nodes);

    for (unsigned i = 0; i < sim->nodes; i++) {
        unsigned n = (from + i) % sim->nodes;

        if ((int)n != except && may_run(sim, partition, n)) {
            return (int)n;
        }
    }
    return -1;
}

/* Stops failed or disabled instances. Returns true if there are any. */
static bool stop_unwanted(struct sim *sim, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    bool pending = false;

    for (unsigned n = 0; n < sim->nodes; n++) {
        if (pcmk->role[n] == SIM_STOPPED) {
            pcmk->failed[n] = false;
        } else if (pcmk->failed[n] || pcmk->disabled) {
            pending = true;
            if (contains(partition, n)) {
                sim_agent_begin(sim, SIM_STOP, n, false);
            }
        }
    }
    return pending;
}

static void begin_migration(struct sim *sim, uint16_t partition, unsigned n)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    int to = choose_node(sim, partition, (int)n);

    if (to < 0 || !sim->node[n].kemarid || sim_rng_chance(sim, 10)) {
        if (pcmk->standby[n]) {
            sim_agent_begin(sim, SIM_STOP, n, false);
        }
        return;
    }
    pcmk->source = n;
    pcmk->target = (unsigned)to;
    pcmk->leg = 1;
    pcmk->migration_failed = false;
    pcmk->moved = sim_qemu_find(sim, sim->node[n].pair.instance);
    sim_trace_log(sim, "Pacemaker: from %s to %s", sim->node[n].name,
                  sim->node[to].name);
    sim_agent_begin(sim, SIM_MIGRATE_TO, n, false);
    if (!sim->faults.quiet && sim_rng_chance(sim, 50)) {
        sim->faults.at_ms = sim->now_ms + sim_rng_below(sim, 2000);
    }
}

static void monitor(struct sim *sim, uint16_t partition, unsigned n)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    const struct sim_node *node = &sim->node[n];
    char reason[KMR_REASON_MAX];

    if (node->kemarid &&
        kmr_ocf_monitor(&node->pair, false, reason) != KMR_OCF_SUCCESS) {
        sim_trace_log(sim, "Pacemaker: the VM does not run on %s (%s)",
                      node->name, reason);
        pcmk->failed[n] = true;
    } else if (!may_run(sim, partition, n) ||
               (!sim->faults.quiet && sim_rng_chance(sim, 4))) {
        begin_migration(sim, partition, n);
    }
}

/* A DC that is elected during a migration may assume any state of it. */
static void new_dc(struct sim *sim, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;

    sim_trace_log(sim, "Pacemaker elects a DC in a migration");
    switch (sim_rng_below(sim, 3)) {
    case 0:
        stop_both(pcmk);
        stop_unwanted(sim, partition);
        break;
    case 1: /* Only the source is stopped. */
        pcmk->leg = 0;
        pcmk->failed[pcmk->source] = true;
        break;
    default:
        if (contains(partition, pcmk->target)) {
            sim_agent_begin(sim, SIM_MIGRATE_FROM, pcmk->target, false);
        }
        break;
    }
}

void sim_nonpromotable_schedule(struct sim *sim, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    unsigned active = 0, last = 0;
    int to;

    if (sim_agent_any_busy(sim)) {
        if (pcmk->leg != 0 && !sim->faults.quiet && sim_rng_chance(sim, 6)) {
            new_dc(sim, partition);
        }
        return;
    }
    if (pcmk->leg == 1 ||
        (pcmk->leg == 2 && pcmk->role[pcmk->target] == SIM_STOPPED)) {
        stop_both(pcmk); /* One of the nodes was fenced. */
    }
    if (pcmk->leg == 2) {
        if (contains(partition, pcmk->target)) {
            sim_agent_begin(sim, SIM_MIGRATE_FROM, pcmk->target, false);
        }
        return;
    }
    if (stop_unwanted(sim, partition)) {
        return;
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (pcmk->role[n] != SIM_STOPPED) {
            active++;
            last = n;
        }
    }
    if (active > 1) {
        for (unsigned n = 0; n < sim->nodes; n++) {
            pcmk->failed[n] = pcmk->role[n] != SIM_STOPPED;
        }
        sim_trace_log(sim, "Pacemaker: the VM is active on %u nodes", active);
    } else if (active == 1) {
        if (contains(partition, last)) {
            monitor(sim, partition, last);
        }
    } else if (!pcmk->disabled) {
        to = choose_node(sim, partition, -1);
        if (to >= 0) {
            sim_agent_begin(sim, SIM_START, (unsigned)to, false);
        }
    }
}
