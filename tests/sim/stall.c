/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of hung storage and blocked main loops. See stall.h. */
#include "stall.h"

#include "core/side_health.h"
#include "daemon.h"
#include "qemu.h"
#include "trace.h"
#include "world.h"

#define SAMPLE_MS 500
#define UNREACHABLE_MS 12000 /* A probe of the storage has timed out by then. */
#define ANSWER_DELAY_MS 20000 /* Corosync can hold an answer back this long. */

void sim_stall_storage(struct sim *sim, unsigned n, bool hangs)
{
    struct sim_node *node = &sim->node[n];

    if (hangs != (node->stall.hung_ms != 0)) {
        node->stall.hung_ms = hangs ? sim->now_ms : 0;
        sim_trace_log(sim, "%s storage: %s", node->name,
                      hangs ? "hangs" : "answers");
    }
}

void sim_stall_main_loop(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    sim_trace_log(sim, "%s main loop: blocked", node->name);
    node->unresponsive = true;
    node->stall.blocked = node->qemu + 1;
}

bool sim_stall_is_blocked(const struct sim *sim, int index)
{
    const struct sim_inst *inst = &sim->insts[index];
    const struct sim_node *node = &sim->node[inst->node];

    /* A handover drains the disks. */
    return (node->unresponsive && node->stall.blocked == index + 1) ||
           (node->stall.hung_ms != 0 &&
            inst->state == KMR_ENGINE_HANDING_OVER && !inst->last);
}

void sim_stall_start(struct sim *sim, unsigned n)
{
    struct sim_stall *stall = &sim->node[n].stall;

    stall->silent_ms = stall->probe = 0;
    stall->sample_ms = sim->faults.stalls ? sim->now_ms + SAMPLE_MS : 0;
}

void sim_stall_probe(struct sim *sim, unsigned n, uint32_t tag)
{
    sim->node[n].stall.probe = tag;
    sim->node[n].stall.sample_ms = sim->now_ms + 1;
}

static uint32_t age_ms(const struct sim *sim, uint64_t since_ms)
{
    return since_ms != 0 ? (uint32_t)(sim->now_ms - since_ms) : 0;
}

static void report(struct sim *sim, unsigned n, bool silent)
{
    struct sim_node *node = &sim->node[n];
    const struct sim_inst *inst = sim_qemu_get(sim, node->qemu);
    struct kmr_event event = { .type = KMR_EVENT_SAMPLE };
    struct kmr_side_sample *now = &event.sample;
    const struct kmr_side_sample *known = &node->pair.side.sample;

    node->stall.silent_ms = silent ? node->stall.silent_ms + SAMPLE_MS : 0;
    now->silent_ms = node->stall.silent_ms;
    now->abstains = node->process.unsaved;
    if (inst && age_ms(sim, node->stall.hung_ms) >= UNREACHABLE_MS) {
        now->unreachable = true;
        kmr_text_set(event.reason, sizeof(event.reason), "no storage");
    }
    if (inst && !silent) {
        now->disk_ms = age_ms(sim, inst->stalled_ms);
        kmr_text_set(now->disk, sizeof(now->disk), "vda");
        now->peer_busy_ms =
            inst->link >= 0 ? age_ms(sim, sim->insts[inst->link].busy_ms) : 0;
    }
    if (now->silent_ms != known->silent_ms || now->disk_ms != known->disk_ms ||
        now->peer_busy_ms != known->peer_busy_ms ||
        now->abstains != known->abstains ||
        now->unreachable != known->unreachable) {
        sim_daemon_step(sim, n, &event);
    }
}

void sim_stall_sample(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_event event = { .type = KMR_EVENT_PROBED,
                               .probed.tag = node->stall.probe };
    bool silent = node->qemu >= 0 && (node->unresponsive || node->script.hung ||
                                      sim_stall_is_blocked(sim, node->qemu));
    bool passes = node->qemu >= 0 && !silent && node->stall.hung_ms == 0;

    if (passes || !kmr_phase_has_qemu(node->pair.phase)) {
        node->stall.probe = 0;
    }
    node->stall.sample_ms = sim->faults.stalls || node->stall.probe != 0
                                ? sim->now_ms + SAMPLE_MS
                                : 0;
    if (sim->faults.stalls) {
        report(sim, n, silent);
    }
    if (passes && event.probed.tag != 0) {
        sim_daemon_step(sim, n, &event);
    }
}

/* Returns true if no probe can have passed that may still count. */
static bool has_long_hung(const struct sim *sim, unsigned n, uint32_t delay_ms)
{
    return age_ms(sim, sim->node[n].stall.hung_ms) >
           KMR_PROBE_VALID_MS + delay_ms;
}

void sim_stall_check_step(struct sim *sim, unsigned n,
                          const struct kmr_effects *effects)
{
    struct sim_node *node = &sim->node[n];
    const struct kmr_pair *pair = &node->pair;
    const struct kmr_inst *owner = &pair->consensus.record.owner;
    const struct kmr_peer *peer = kmr_pair_peer(pair, owner->node);
    const struct sim_inst *standby =
        sim_qemu_get(sim, sim_qemu_find(sim, pair->peer));
    bool claims = pair->claim == KMR_CLAIM_TAKEOVER;

    if (claims && !node->claims_takeover && !owner->dead && !owner->frozen &&
        peer && peer->up && peer->reachability != KMR_REACH_LOST &&
        has_long_hung(sim, n, 0)) {
        sim_world_fail(sim, "invariant 22: %s claims with hung storage",
                       node->name);
    }
    node->claims_takeover = claims;
    for (unsigned i = 0; i < effects->count; i++) {
        if (effects->list[i].command == KMR_COMMAND_HANDOVER && standby &&
            !pair->nonpromotable && !pair->network.overruled &&
            pair->disks.damage != KMR_DAMAGE_WRITTEN &&
            has_long_hung(sim, standby->node, ANSWER_DELAY_MS)) {
            sim_world_fail(sim, "invariant 22: %s hands over to hung storage",
                           node->name);
        }
    }
}
