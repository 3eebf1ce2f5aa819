/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The model of one resource action, from the OCF agent to kemarid's reply. See
 * agent.h.
 */
#include "agent.h"

#include <string.h>

#include "core/ocf.h"
#include "core/text.h"
#include "daemon.h"
#include "invariants.h"
#include "pacemaker.h"
#include "qemu.h"
#include "rng.h"
#include "trace.h"
#include "world.h"

#define ACTION_TIMEOUT_MS 100000u
#define SETTLE_MS 60000u /* the recovery time after the last fault */
#define RESTART_MS 2000u /* how long a stop waits for kemarid */

static const enum kmr_event_type events[] = {
    [SIM_START] = KMR_EVENT_START,
    [SIM_STOP] = KMR_EVENT_STOP,
    [SIM_PROMOTE] = KMR_EVENT_PROMOTE,
    [SIM_DEMOTE] = KMR_EVENT_DEMOTE,
    [SIM_MIGRATE_TO] = KMR_EVENT_MIGRATE_TO,
    [SIM_MIGRATE_FROM] = KMR_EVENT_MIGRATE_FROM,
};

bool sim_agent_any_busy(const struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (sim->pcmk.run[n].action != SIM_IDLE) {
            return true;
        }
    }
    return false;
}

struct kmr_event_stop sim_agent_verdict(const struct sim *sim, unsigned n)
{
    const struct sim_pacemaker *pcmk = &sim->pcmk;
    bool nowhere = true;

    for (unsigned m = 0; m < sim->nodes; m++) {
        nowhere &= pcmk->standby[m];
    }
    if (pcmk->disabled || nowhere) {
        return (struct kmr_event_stop){ .end = pcmk->disabled
                                                   ? KMR_END_DISABLED
                                                   : KMR_END_NOWHERE };
    }
    return (struct kmr_event_stop){
        .hand_over = sim->kind != SIM_NONPROMOTABLE &&
                     sim->node[n].pair.quorate &&
                     (pcmk->standby[n] || sim->now_ms < pcmk->ban_ms[n])
    };
}

/* An action's verdict also considers Pacemaker's plan. */
static struct kmr_event_stop verdict_of_action(const struct sim *sim,
                                               unsigned n)
{
    struct kmr_event_stop verdict = sim_agent_verdict(sim, n);

    if (verdict.end != KMR_END_NONE) {
        return verdict;
    }
    verdict.hand_over |= sim->pcmk.run[n].hand_over;
    if (sim->kind == SIM_NONPROMOTABLE && sim->pcmk.standby[n] &&
        !sim->pcmk.migration_failed) {
        verdict.end = KMR_END_RELOCATED;
    }
    return verdict;
}

/* Sends the action to kemarid. Returns false if that replies at once. */
static bool send_request(struct sim *sim, unsigned n, int *ret_code)
{
    struct sim_node *node = &sim->node[n];
    struct sim_agent_run *run = &sim->pcmk.run[n];
    struct kmr_event event = { .type = events[run->action] };
    uint64_t timeout_ms = run->end_ms - run->since_ms;
    uint32_t shutdown_ms = (uint32_t)(timeout_ms - timeout_ms / 4);

    run->incarnation = node->incarnation;
    run->asked_ms = sim->now_ms;
    kmr_text_set(event.reason, sizeof(event.reason), "requested");
    if (sim->kind != SIM_PROMOTABLE) {
        if (run->action == SIM_PROMOTE && node->pair.want == KMR_WANT_STOPPED) {
            *ret_code = KMR_OCF_NOT_RUNNING;
            return false;
        }
    }
    run->half_ms = sim->now_ms + timeout_ms / 2;
    if (run->action == SIM_START) {
        event.start.nonpromotable = sim->kind == SIM_NONPROMOTABLE;
    } else if (run->action == SIM_PROMOTE) {
        event.promote.timeout_ms = (uint32_t)timeout_ms;
    } else if (run->action == SIM_DEMOTE) {
        event.demote = run->verdict;
        event.demote.shutdown_ms = shutdown_ms;
    } else if (run->action == SIM_STOP) {
        event.stop = run->verdict;
        event.stop.shutdown_ms = shutdown_ms;
    } else if (run->action == SIM_MIGRATE_TO) {
        kmr_text_set(event.migrate_to.node, sizeof(event.migrate_to.node),
                     sim->node[sim->pcmk.target].name);
        event.migrate_to.mode =
            sim->faults.postcopy ? KMR_MIGRATION_POSTCOPY : KMR_MIGRATION_AUTO;
        memcpy(run->owner, node->pair.instance, sizeof(run->owner));
    }
    sim_daemon_step(sim, n, &event);
    return true;
}

void sim_agent_begin(struct sim *sim, enum sim_action action, unsigned n,
                     bool hand_over)
{
    struct sim_agent_run *run = &sim->pcmk.run[n];
    bool short_timeout = sim->kind != SIM_PROMOTABLE && !sim->faults.quiet &&
                         sim_rng_chance(sim, action == SIM_MIGRATE_TO ? 20 : 5);
    int code;

    if (sim->kind == SIM_PROMOTABLE ? !sim->node[n].kemarid
                                    : run->action != SIM_IDLE) {
        return; /* Pacemaker retries later. */
    }
    sim_trace_log(sim, "Pacemaker: %s %s%s", kmr_event_text(events[action]),
                  sim->node[n].name,
                  hand_over ? " to promote another node" : "");
    memset(run, 0, sizeof(*run));
    run->action = action;
    run->hand_over = hand_over;
    run->verdict = verdict_of_action(sim, n);
    run->code = KMR_OCF_PENDING;
    run->since_ms = sim->now_ms;
    run->qemu = sim->node[n].qemu;
    run->end_ms = sim->now_ms + (short_timeout ? sim_rng_delay(sim, 200, 10000)
                                               : ACTION_TIMEOUT_MS);
    if (sim->node[n].kemarid && !send_request(sim, n, &code)) {
        run->action = SIM_IDLE;
        sim_pacemaker_action_done(sim, action, n, code);
    }
}

static int ocf_result(struct sim *sim, unsigned n)
{
    const struct sim_agent_run *run = &sim->pcmk.run[n];
    const struct kmr_pair *pair = &sim->node[n].pair;
    char reason[KMR_REASON_MAX];

    switch (run->action) {
    case SIM_IDLE:
        break;
    case SIM_START:
        return kmr_ocf_start(pair, reason);
    case SIM_STOP:
        return kmr_ocf_stop(pair, reason);
    case SIM_PROMOTE:
        return run->code != KMR_OCF_PENDING ? run->code
                                            : kmr_ocf_promote(pair, reason);
    case SIM_DEMOTE:
        return kmr_ocf_demote(pair, reason);
    case SIM_MIGRATE_TO:
        return kmr_ocf_migrate_to(pair, run->owner,
                                  sim->node[sim->pcmk.target].name, reason);
    case SIM_MIGRATE_FROM:
        return kmr_ocf_migrate_from(pair, reason);
    }
    return KMR_OCF_PENDING;
}

void sim_agent_latch_promote(struct sim *sim, unsigned n)
{
    struct sim_agent_run *run = &sim->pcmk.run[n];

    if (run->action == SIM_PROMOTE &&
        run->incarnation == sim->node[n].incarnation) {
        run->code = ocf_result(sim, n);
    }
}

/*
 * Returns true if a handover has not begun after half of the action's timeout.
 * This agent cannot set on-fail=block, so it then succeeds.
 */
static bool is_stuck(const struct sim *sim, unsigned n)
{
    const struct sim_agent_run *run = &sim->pcmk.run[n];

    return (run->action == SIM_DEMOTE || run->action == SIM_STOP) &&
           sim->now_ms >= run->half_ms &&
           kmr_pair_handover_pending(&sim->node[n].pair);
}

/* Returns the action's OCF exit code, or KMR_OCF_PENDING. */
static int poll_result(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_agent_run *run = &sim->pcmk.run[n];
    int code;

    if (node->kemarid) {
        if (run->incarnation != node->incarnation &&
            sim->kind != SIM_PROMOTABLE && !send_request(sim, n, &code)) {
            return code;
        }
        return is_stuck(sim, n) ? KMR_OCF_SUCCESS : ocf_result(sim, n);
    }
    if (sim->kind != SIM_PROMOTABLE && run->action == SIM_STOP &&
        sim->now_ms > run->since_ms + RESTART_MS) {
        /* Without kemarid, kemarictl kills the process, or spares it. */
        if (node->qemu >= 0 &&
            (run->verdict.end != KMR_END_NONE ||
             (run->verdict.hand_over &&
              (sim->insts[node->qemu].state == KMR_ENGINE_PROTECTED ||
               sim->insts[node->qemu].state == KMR_ENGINE_SYNCHRONIZED)))) {
            sim_qemu_exit(sim, node->qemu, true);
        }
        return KMR_OCF_SUCCESS;
    }
    return KMR_OCF_PENDING;
}

static void on_timeout(struct sim *sim, unsigned n, uint16_t partition)
{
    struct sim_agent_run *run = &sim->pcmk.run[n];
    enum sim_action action = run->action;
    struct kmr_event event = { .type = KMR_EVENT_MIGRATE_TO };
    /* A promote must complete even if it began during the faults. */
    bool hangs =
        action == SIM_PROMOTE && sim->now_ms > run->asked_ms + SETTLE_MS;

    sim_trace_log(sim, "Pacemaker: the action has timed out on %s",
                  sim->node[n].name);
    if (sim->kind != SIM_PROMOTABLE && sim->faults.quiet &&
        !sim->faults.disasters &&
        (hangs ? run->end_ms : run->since_ms) >
            sim->faults.quiet_ms + SETTLE_MS) {
        sim_world_fail(sim, "invariant 7: %s of %s has timed out",
                       kmr_event_text(events[action]), sim->node[n].name);
    }
    run->action = SIM_IDLE;
    if (action == SIM_STOP ||
        (!sim->node[n].kemarid && sim->kind == SIM_PROMOTABLE)) {
        sim_pacemaker_fence(sim, n, partition);
    } else if (sim->kind == SIM_NONPROMOTABLE) {
        if (action == SIM_MIGRATE_TO && sim->node[n].kemarid) {
            sim_daemon_step(sim, n, &event); /* This cancels the migration. */
        }
        sim_pacemaker_action_done(sim, action, n, SIM_TIMED_OUT);
    } else {
        sim_agent_begin(sim, SIM_STOP, n, false);
    }
}

void sim_agent_poll(struct sim *sim, unsigned n, uint16_t partition)
{
    struct sim_agent_run *run = &sim->pcmk.run[n];
    enum sim_action action = run->action;
    int code;

    if (action == SIM_IDLE) {
        return;
    }
    if ((partition & (1u << n)) == 0) {
        if (sim->kind == SIM_PROMOTABLE) {
            run->action = SIM_IDLE;
        }
        return; /* The node is fenced, or will be. */
    }
    code = poll_result(sim, n);
    if (code != KMR_OCF_PENDING) {
        run->action = SIM_IDLE;
        if (code == KMR_OCF_SUCCESS && sim->kind != SIM_PROMOTABLE) {
            sim_invariants_check_result(sim, action, n);
        }
        sim_pacemaker_action_done(sim, action, n, code);
    } else if (sim->now_ms > run->end_ms) {
        on_timeout(sim, n, partition);
    }
}
