/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The model of Pacemaker, and of an administrator's everyday commands. See
 * pacemaker.h.
 */
#include "pacemaker.h"

#include <string.h>

#include "agent.h"
#include "core/guest_off.h"
#include "core/ocf.h"
#include "core/verdict.h"
#include "daemon.h"
#include "node.h"
#include "nonpromotable.h"
#include "rng.h"
#include "scheduler.h"
#include "trace.h"
#include "world.h"

/* The values of `score_view`. With 0, the DC sees the current score. */
#define VIEW_STALE 1
#define VIEW_MISSING 2

static unsigned count_nodes(uint16_t mask)
{
    unsigned count = 0;

    for (; mask != 0; mask &= (uint16_t)(mask - 1)) {
        count++;
    }
    return count;
}

static bool contains(uint16_t mask, unsigned n)
{
    return (mask & (1u << n)) != 0;
}

static bool quorate(const struct sim *sim, unsigned n)
{
    return sim->node[n].power &&
           (sim->nodes == 2 ||
            count_nodes(sim->node[n].corosync) > sim->nodes / 2);
}

/* Returns the nodes of a partition that has quorum, or 0. */
static uint16_t quorate_partition(struct sim *sim)
{
    unsigned from = sim->deterministic ? 0 : sim_rng_below(sim, sim->nodes);

    for (unsigned i = 0; i < sim->nodes; i++) {
        unsigned n = (from + i) % sim->nodes;

        if (quorate(sim, n) && !sim->node[n].wait_for_all) {
            return sim->node[n].corosync;
        }
    }
    return 0;
}

/* ---- Fencing ---- */

static void notify_fencing_begun(struct sim *sim, unsigned n,
                                 uint16_t recipients, bool earlier)
{
    struct sim_deferred task = {
        .kind = SIM_DEFERRED_FENCING,
        .at_ms = sim->now_ms + sim_rng_delay(sim, 0, 50),
        .subject = (int)n,
        .peer = earlier,
    };

    for (unsigned m = 0; m < sim->nodes; m++) {
        if (contains(recipients, m) && sim->node[m].kemarid) {
            sim_scheduler_defer(sim, m, &task);
        }
    }
}

void sim_pacemaker_fence(struct sim *sim, unsigned n, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;

    if (pcmk->fence_ms[n] == 0 && sim->now_ms >= pcmk->confirm_ms[n]) {
        sim_trace_log(sim, "Pacemaker fences %s", sim->node[n].name);
        pcmk->fence_ms[n] = sim->now_ms + (sim_rng_chance(sim, 10)
                                               ? sim_rng_delay(sim, 300, 30000)
                                               : sim_rng_delay(sim, 300, 3000));
        pcmk->fencers[n] = partition & (uint16_t) ~(1u << n);
        notify_fencing_begun(sim, n, pcmk->fencers[n], false);
    }
}

static void fence_done(struct sim *sim, unsigned n, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    bool has_executor = false;

    for (unsigned m = 0; m < sim->nodes; m++) {
        has_executor |= contains(pcmk->fencers[n], m) && sim->node[m].power;
    }
    pcmk->fence_ms[n] = 0;
    if (!has_executor) {
        return;
    }
    sim_node_power_off(sim, n);
    pcmk->role[n] = SIM_STOPPED;
    pcmk->unclean[n] = pcmk->failed[n] = false;
    pcmk->run[n].action = SIM_IDLE;
    sim->node[n].boot_ms = sim->now_ms + sim_rng_delay(sim, 5000, 40000);
    pcmk->confirm_ms[n] =
        sim->now_ms + (sim->faults.sbd ? sim_rng_delay(sim, 4000, 120000) : 0);
    /* Nodes that have joined since learn of it from the fencing history. */
    notify_fencing_begun(sim, n,
                         partition & (uint16_t) ~(pcmk->fencers[n] | (1u << n)),
                         true);
    for (unsigned m = 0; m < sim->nodes; m++) {
        struct sim_deferred task = {
            .kind = SIM_DEFERRED_FENCED,
            .at_ms = pcmk->confirm_ms[n] + sim_rng_delay(sim, 50, 400),
            .subject = (int)n,
        };

        if (m != n && contains(partition | pcmk->fencers[n], m) &&
            sim->node[m].kemarid) {
            sim_scheduler_defer(sim, m, &task);
        }
    }
}

/* Fences lost nodes. Returns true while a fencing is unconfirmed. */
static bool run_fencing(struct sim *sim, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    bool busy = false;

    for (unsigned n = 0; n < sim->nodes; n++) {
        if (pcmk->fence_ms[n] != 0 && sim->now_ms >= pcmk->fence_ms[n]) {
            fence_done(sim, n, partition);
        }
        if (contains(partition, n) && sim->kind == SIM_NONPROMOTABLE &&
            sim->node[n].power) {
            pcmk->unclean[n] = true;
        }
        if (partition != 0 && !contains(partition, n)) {
            if (pcmk->role[n] != SIM_STOPPED || pcmk->unclean[n]) {
                sim_pacemaker_fence(sim, n, partition);
            } else if (!sim->node[n].power && sim->node[n].boot_ms == 0) {
                sim->node[n].boot_ms =
                    sim->now_ms + sim_rng_delay(sim, 5000, 40000);
            }
        }
        busy |= pcmk->fence_ms[n] != 0 || sim->now_ms < pcmk->confirm_ms[n];
    }
    return busy;
}

/* ---- Scheduling ---- */

void sim_pacemaker_action_done(struct sim *sim, enum sim_action action,
                               unsigned n, int code)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;

    pcmk->monitor_failures[n] = 0;
    if (sim->kind == SIM_NONPROMOTABLE) {
        sim_nonpromotable_action_done(sim, action, n, code);
        return;
    }
    switch (action) {
    case SIM_IDLE:
    case SIM_MIGRATE_TO:
    case SIM_MIGRATE_FROM:
        break;
    case SIM_START:
    case SIM_DEMOTE:
        pcmk->role[n] = SIM_STARTED;
        break;
    case SIM_STOP:
        pcmk->role[n] = SIM_STOPPED;
        pcmk->failed[n] = false;
        break;
    case SIM_PROMOTE:
        pcmk->role[n] = SIM_PROMOTED;
        if (code != 0) {
            sim_agent_begin(sim, SIM_STOP, n, false);
        }
        break;
    }
}

/* Returns the promotion score of node `n` as the DC sees it. */
static int32_t score(const struct sim *sim, uint16_t partition, unsigned n)
{
    if (!contains(partition, n) || !sim->node[n].kemarid ||
        sim->pcmk.role[n] == SIM_STOPPED || sim->pcmk.standby[n] ||
        sim->now_ms < sim->pcmk.ban_ms[n]) {
        return KMR_SCORE_NONE;
    }
    if (sim->pcmk.score_view[n] != 0) {
        return sim->pcmk.score_view[n] == VIEW_STALE ? sim->pcmk.stale_score[n]
                                                     : KMR_SCORE_NONE;
    }
    return kmr_ocf_promotion_score(&sim->node[n].pair);
}

/* A new DC knows only the scores that attrd happens to have. */
static void maybe_elect_dc(struct sim *sim, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    bool changed = pcmk->partition != partition;

    pcmk->partition = partition;
    for (unsigned n = 0; n < sim->nodes; n++) {
        int32_t node_score = kmr_ocf_promotion_score(&sim->node[n].pair);

        if (pcmk->score_view[n] == 0 &&
            sim_rng_chance(sim, node_score > 0 ? 10 : 1)) {
            pcmk->stale_score[n] = node_score;
        }
    }
    if (sim->now_ms >= pcmk->election_ms || sim->faults.quiet) {
        pcmk->election_ms = 0;
        memset(pcmk->score_view, 0, sizeof(pcmk->score_view));
    }
    if (!sim->faults.quiet && sim_rng_chance(sim, changed ? 50 : 5)) {
        sim_trace_log(sim, "Pacemaker elects a DC");
        pcmk->election_ms = sim->now_ms + sim_rng_delay(sim, 100, 1500);
        for (unsigned n = 0; n < sim->nodes; n++) {
            pcmk->score_view[n] = (uint8_t)sim_rng_below(sim, 3);
        }
    }
    if (pcmk->election_ms != 0) {
        pcmk->at_ms = sim->now_ms + sim_rng_delay(sim, 20, 250);
    }
}

/*
 * If two instances are promoted, demotes the one with the lower score and
 * returns true.
 */
static bool demote_duplicate(struct sim *sim, uint16_t partition)
{
    int first = -1;

    for (unsigned n = 0; n < sim->nodes; n++) {
        if (sim->pcmk.role[n] != SIM_PROMOTED || !contains(partition, n)) {
            continue;
        }
        if (first >= 0) {
            sim_agent_begin(sim, SIM_DEMOTE,
                            score(sim, partition, n) >
                                    score(sim, partition, (unsigned)first)
                                ? (unsigned)first
                                : n,
                            false);
            return true;
        }
        first = (int)n;
    }
    return false;
}

static int promoted_node(const struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (sim->pcmk.role[n] == SIM_PROMOTED) {
            return (int)n;
        }
    }
    return -1;
}

/*
 * Stops an instance whose monitor has failed four times in a row, and then
 * returns true.
 */
static bool monitor(struct sim *sim, unsigned n)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    char reason[KMR_REASON_MAX];
    bool is_promoted, expected = pcmk->role[n] == SIM_PROMOTED;
    int code;

    if (pcmk->role[n] == SIM_STOPPED || !sim->node[n].kemarid) {
        return false;
    }
    code = kmr_ocf_monitor(&sim->node[n].pair, false, reason);
    is_promoted =
        code == KMR_OCF_RUNNING_PROMOTED || code == KMR_OCF_DEGRADED_PROMOTED;
    if (code != KMR_OCF_NOT_RUNNING && is_promoted == expected) {
        pcmk->monitor_failures[n] = 0;
    } else if (++pcmk->monitor_failures[n] >= 4) {
        sim_trace_log(sim, "Pacemaker: monitor of %s returned %d (%s)",
                      sim->node[n].name, code, reason);
        sim_agent_begin(sim, SIM_STOP, n, false);
        return true;
    }
    return false;
}

static void random_admin_command(struct sim *sim, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    unsigned n = sim_rng_below(sim, sim->nodes);

    if (!contains(partition, n) || !sim->node[n].kemarid) {
        return;
    }
    if (sim->kind == SIM_NONPROMOTABLE && sim_rng_chance(sim, 20)) {
        sim_nonpromotable_probe(sim, partition);
        return;
    }
    switch (sim_rng_below(sim, 13)) {
    case 0:
        pcmk->disabled = true;
        break;
    case 1:
        pcmk->standby[n] = true;
        break;
    case 2:
        sim_daemon_event(sim, n, KMR_EVENT_TAKEOVER);
        break;
    case 3:
        sim_daemon_event(sim, n, KMR_EVENT_HANDOVER);
        break;
    case 4:
        sim_daemon_event(sim, n, KMR_EVENT_RESYNC);
        break;
    case 5:
    case 6:
        pcmk->ban_ms[n] = sim->now_ms + 30000;
        break;
    case 7:
        sim_trace_log(sim, "Pacemaker: all monitors time out");
        for (unsigned m = 0; m < sim->nodes; m++) {
            pcmk->failed[m] |= pcmk->role[m] != SIM_STOPPED;
        }
        break;
    default:
        pcmk->disabled = false;
        memset(pcmk->standby, 0, sizeof(pcmk->standby));
        break;
    }
}

/* Begins at most one action: stop, start, demote or promote, in that order. */
static void schedule(struct sim *sim, uint16_t partition)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    int best = -1, current = promoted_node(sim);
    int32_t best_score = KMR_SCORE_NEVER;

    for (unsigned n = 0; n < sim->nodes; n++) {
        if (contains(partition, n) && pcmk->role[n] != SIM_STOPPED &&
            pcmk->run[n].action == SIM_IDLE &&
            (pcmk->disabled || pcmk->standby[n] || pcmk->failed[n]) &&
            ((int)n == current || current < 0 || !pcmk->disabled)) {
            sim_agent_begin(sim, SIM_STOP, n, false);
            return;
        }
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (pcmk->run[n].action != SIM_IDLE) {
            continue;
        }
        if (contains(partition, n) && pcmk->role[n] == SIM_STOPPED &&
            !pcmk->disabled && !pcmk->standby[n] && sim->node[n].kemarid) {
            sim_agent_begin(sim, SIM_START, n, false);
            return;
        }
        if (contains(partition, n) && monitor(sim, n)) {
            return;
        }
    }
    if (sim->kind == SIM_ELECTIONS && demote_duplicate(sim, partition)) {
        return;
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        int32_t node_score = score(sim, partition, n);

        if (node_score > best_score) {
            best = (int)n;
            best_score = node_score;
        }
    }
    if (current >= 0 && best != current &&
        (best >= 0 ? best_score > score(sim, partition, (unsigned)current)
                   : sim->now_ms < pcmk->ban_ms[current])) {
        sim_agent_begin(sim, SIM_DEMOTE, (unsigned)current, best >= 0);
    } else if (current < 0 && best >= 0 && sim->seed % 16 == 0 &&
               sim->node[best].kemarid && sim_rng_chance(sim, 50)) {
        struct kmr_event early = { .type = KMR_EVENT_PROMOTE,
                                   .promote.early = true };

        sim_daemon_step(sim, (unsigned)best, &early);
    } else if (current < 0 && best >= 0) {
        sim_agent_begin(sim, SIM_PROMOTE, (unsigned)best, false);
    }
}

/* Models daemon/verdict_watch.c and off_watch.c. */
static void watch_verdict(struct sim *sim, unsigned n)
{
    const struct kmr_pair *pair = &sim->node[n].pair;
    struct kmr_event_stop verdict = sim_agent_verdict(sim, n);
    struct kmr_event event;

    if (kmr_verdict_is_needed(pair) &&
        kmr_verdict_to_event(pair, &verdict, &event)) {
        sim_daemon_step(sim, n, &event);
    }
    if (kmr_guest_off_needs_verdict(pair) && verdict.end != KMR_END_NOWHERE) {
        event = (struct kmr_event){ .type = KMR_EVENT_OFF_VERDICT,
                                    .off_verdict.boot = !sim->pcmk.disabled };
        sim_daemon_step(sim, n, &event);
    }
}

void sim_pacemaker_run(struct sim *sim)
{
    struct sim_pacemaker *pcmk = &sim->pcmk;
    uint16_t partition = quorate_partition(sim);

    pcmk->at_ms = sim->now_ms + sim_rng_delay(sim, 200, 900);
    for (unsigned n = 0; n < sim->nodes && !pcmk->freezes; n++) {
        if (sim->node[n].kemarid && !quorate(sim, n) &&
            sim->node[n].pair.want != KMR_WANT_STOPPED) {
            sim_trace_log(sim, "Pacemaker stops %s, which has no quorum",
                          sim->node[n].name);
            sim_daemon_step(sim, n,
                            &(struct kmr_event){ .type = KMR_EVENT_STOP });
            /* The other partition still has to fence this node. */
            pcmk->failed[n] = pcmk->role[n] != SIM_STOPPED;
        }
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (contains(partition, n) && sim->node[n].kemarid) {
            watch_verdict(sim, n);
        }
    }
    if (run_fencing(sim, partition) || partition == 0) {
        return;
    }
    if (!sim->faults.quiet && sim_rng_chance(sim, 3)) {
        random_admin_command(sim, partition);
    }
    if (sim->kind == SIM_ELECTIONS) {
        maybe_elect_dc(sim, partition);
    }
    if (sim_agent_any_busy(sim)) {
        for (unsigned n = 0; n < sim->nodes; n++) {
            sim_agent_poll(sim, n, partition);
        }
        if (sim->kind != SIM_NONPROMOTABLE && pcmk->election_ms == 0) {
            return;
        }
    }
    if (sim->kind == SIM_NONPROMOTABLE) {
        sim_nonpromotable_schedule(sim, partition);
    } else {
        schedule(sim, partition);
    }
}
