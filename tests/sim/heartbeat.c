/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of kemarid's heartbeat thread. See heartbeat.h. */
#include "heartbeat.h"

#include "corosync.h"
#include "receive.h"
#include "rng.h"
#include "scheduler.h"
#include "trace.h"
#include "world.h"

void sim_heartbeat_report(struct sim *sim, unsigned n, unsigned peer,
                          bool reachable)
{
    struct kmr_group *group = &sim->node[n].group;
    const struct kmr_member *member = kmr_group_by_id(group, SIM_NODEID(peer));
    enum kmr_reachability reachability =
        reachable ? KMR_REACH_DIRECT : KMR_REACH_LOST;
    struct kmr_changes changes;
    bool any = reachable;

    for (unsigned m = 0; m < sim->nodes; m++) {
        any |= m != n && m != peer && sim_corosync_connected(sim, n, m) &&
               sim->node[m].kemarid;
    }
    if (any && member && member->present &&
        member->reachability != reachability &&
        (reachable || member->reachability == KMR_REACH_DIRECT)) {
        sim_trace_log(sim, "%s %s %s", sim->node[n].name,
                      reachable ? "receives heartbeats of"
                                : "misses heartbeats of",
                      sim->node[peer].name);
        kmr_group_set_reachability(group, SIM_NODEID(peer), reachability,
                                   &changes);
        sim_receive_changes(sim, n, &changes);
    }
}

static bool heartbeats_arrive(const struct sim *sim, unsigned n, unsigned peer)
{
    return sim_corosync_connected(sim, n, peer) && sim->node[peer].kemarid;
}

void sim_heartbeat_check(struct sim *sim, unsigned n, unsigned peer,
                         bool reachable)
{
    /* The link may have changed again. */
    if (reachable == heartbeats_arrive(sim, n, peer)) {
        sim_heartbeat_report(sim, n, peer, reachable);
    }
}

void sim_heartbeat_links_changed(struct sim *sim)
{
    for (unsigned n = 0; sim->faults.heartbeats && n < sim->nodes; n++) {
        for (unsigned m = 0; m < sim->nodes; m++) {
            bool reachable = heartbeats_arrive(sim, n, m);
            struct sim_deferred entry = { .kind = SIM_DEFERRED_HEARTBEAT,
                                          .subject = (int)m,
                                          .peer = reachable };

            if (n != m && sim->node[n].kemarid) {
                entry.at_ms = sim->now_ms + (reachable ? 10 : 60) +
                              sim_rng_delay(sim, 0, 10);
                sim_scheduler_defer(sim, n, &entry);
            }
        }
    }
}
