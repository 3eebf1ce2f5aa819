/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A simulated host, with the state of everything that runs on it. */
#include "node.h"

#include <string.h>

#include "corosync.h"
#include "daemon.h"
#include "qemu.h"
#include "rng.h"
#include "stream.h"
#include "trace.h"
#include "world.h"

void sim_node_power_off(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    if (!node->power) {
        return;
    }
    sim_trace_log(sim, "%s loses power", node->name);
    if (node->qemu >= 0) {
        sim_qemu_exit(sim, node->qemu, false);
    }
    sim_daemon_kill(sim, n);
    memset(node->deferred, 0, sizeof(node->deferred));
    node->run_inst = 0;
    node->has_unsaved = false;
    node->power = false;
    node->restart_ms = node->kill_ms = 0;
    node->corosync = 0;
    sim_corosync_links_changed(sim, true);
    sim_stream_links_changed(sim);
}

void sim_node_power_on(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    node->boot_ms = 0;
    if (node->power) {
        return;
    }
    node->boot++;
    node->power = true;
    node->unresponsive = false;
    sim_trace_log(sim, "%s boots", node->name);
    node->corosync = (uint16_t)(1u << n);
    node->wait_for_all = sim->kind == SIM_NONPROMOTABLE && sim->nodes == 2;
    node->restart_ms = sim->now_ms + sim_rng_delay(sim, 10, 2000);
    sim_corosync_links_changed(sim, false);
    sim_stream_links_changed(sim);
}
