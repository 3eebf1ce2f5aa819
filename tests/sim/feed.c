/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of the feed to a spare. See feed.h. */
#include "feed.h"

#include <string.h>

#include "daemon.h"
#include "rng.h"
#include "stream.h"
#include "trace.h"
#include "world.h"

static bool reaches(const struct sim *sim, int index, int spare)
{
    const struct sim_inst *inst = &sim->insts[index];
    const struct sim_inst *other = &sim->insts[spare];

    return other->exists && other->feed.listens && other->peer == index &&
           sim_stream_connected(sim, inst->node, other->node);
}

bool sim_feed_start(struct sim *sim, int index, int spare)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_inst *other = sim_qemu_get(sim, spare);

    if (!other || inst->state != KMR_ENGINE_PROTECTED) {
        return false;
    }
    if (inst->feed.spare != spare + 1) {
        inst->feed = (struct sim_feed){ .spare = spare + 1 };
        inst->feed.round_ms = sim->now_ms + sim_rng_delay(sim, 50, 3000) +
                              sim->node[inst->node].script.sync_ms;
    }
    if (reaches(sim, index, spare) && other->feed.source != index + 1) {
        other->feed.source = index + 1;
        sim->node[other->node].stale = true;
        sim_replica_on_resync_begin(sim, index, spare);
    }
    return true;
}

struct kmr_feed sim_feed_query(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_feed *feed = &inst->feed;
    struct sim_inst *other = sim_qemu_get(sim, feed->spare - 1);
    const struct sim_script *script = &sim->node[inst->node].script;
    struct kmr_feed shown = { .round_ms = 20 + script->round_ms };

    if (!other) {
        shown.state = feed->listens ? KMR_FEED_LISTENING : KMR_FEED_NONE;
        return shown;
    }
    sim_qemu_uuid(sim, feed->spare - 1, shown.id);
    shown.state = KMR_FEED_DISCONNECTED;
    if (other->feed.source == index + 1 &&
        !reaches(sim, index, feed->spare - 1)) {
        other->feed.source = 0;
    } else if (other->feed.source == index + 1) {
        bool flows = inst->state == KMR_ENGINE_PROTECTED &&
                     !sim->node[other->node].script.hung;

        feed->sent += flows;
        if (flows && sim->now_ms >= feed->round_ms) {
            feed->rounds++;
            feed->round_ms = sim->now_ms + shown.round_ms;
        }
        shown.state = feed->rounds ? KMR_FEED_FOLLOWING : KMR_FEED_COPYING;
    }
    shown.rounds = feed->rounds;
    shown.sent = feed->sent;
    return shown;
}

void sim_feed_on_checkpoint(struct sim *sim, int primary, int standby)
{
    struct sim_feed *feed = &sim->insts[primary].feed;

    if (feed->spare == standby + 1) {
        *feed = (struct sim_feed){ 0 };
        sim->joins++;
    }
    sim->insts[standby].feed = *feed;
}

bool sim_feed_is_short(const struct sim *sim, int index, int peer)
{
    const struct sim_feed *feed = &sim->insts[index].feed;

    return feed->spare == peer + 1 && feed->rounds != 0;
}

void sim_feed_request_move(struct sim *sim, unsigned n)
{
    struct kmr_event event = { .type = KMR_EVENT_MOVE };

    strcpy(event.move.from, sim->node[n].name);
    if (sim_rng_chance(sim, 50)) {
        sim_qemu_uuid(sim, sim->node[n].qemu, event.move.id);
    }
    if (sim_rng_chance(sim, 20)) {
        strcpy(event.move.to, sim->node[sim_rng_below(sim, sim->nodes)].name);
    }
    event.move.cancel = sim_rng_chance(sim, 15);
    sim_trace_log(sim, "a move from %s is %s", event.move.from,
                  event.move.cancel ? "canceled" : "requested");
    for (unsigned m = 0; m < sim->nodes; m++) {
        if (sim->node[m].kemarid) {
            sim_daemon_step(sim, m, &event);
        }
    }
}
