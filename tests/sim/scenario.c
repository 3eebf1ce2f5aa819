/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Scripted cmocka tests on the simulated cluster. See scenario.h. */
#include "scenario.h"

#include <stdio.h>
#include <string.h>

#include "core/text.h"
#include "receive.h"
#include "trace.h"

#define SETTLE_MS 20 /* enough for a status exchange and a vote */
#define JOIN_MS 100  /* enough for a node to boot and join corosync */

struct sim sim;
static char log_text[16384];

static void append_line(const char *line)
{
    assert_true(strlen(log_text) + strlen(line) + 1 < sizeof(log_text));
    kmr_text_add(log_text, sizeof(log_text), line);
    kmr_text_add(log_text, sizeof(log_text), "\n");
}

static void check_invariants(void)
{
    if (sim.failure[0] != '\0') {
        fail_msg("%s\n%s", sim.failure, log_text);
    }
}

void scenario_init(unsigned nodes)
{
    sim_world_init(&sim, nodes, 1, SIM_PROMOTABLE);
    sim_replica_init(&sim);
    sim.deterministic = sim.scripted = true;
    sim.pcmk.at_ms = 0;
    sim_trace_pair_hook = append_line;
    scenario_clear_log();
    scenario_run(JOIN_MS);
}

void scenario_protect(void)
{
    scenario_event(0, KMR_EVENT_START);
    scenario_event(1, KMR_EVENT_START);
    scenario_run(10);
    scenario_event(0, KMR_EVENT_PROMOTE);
    scenario_run(1000);
    assert_int_equal(scenario_pair(0)->phase, KMR_PHASE_PROTECTED);
    assert_int_equal(scenario_pair(1)->phase, KMR_PHASE_SYNCHRONIZED);
    assert_int_equal(scenario_pair(2)->consensus.record.mode,
                     sim.nodes > 2 ? KMR_MODE_PAIRED : KMR_MODE_NONE);
    scenario_clear_log();
}

void scenario_run(uint64_t ms)
{
    sim_scheduler_run(&sim, ms);
    check_invariants();
}

struct kmr_pair *scenario_pair(unsigned n)
{
    return &sim.node[n].pair;
}

struct sim_inst *scenario_qemu(unsigned n)
{
    assert_true(sim.node[n].qemu >= 0);
    return sim_qemu_get(&sim, sim.node[n].qemu);
}

void scenario_step(unsigned n, struct kmr_event *event)
{
    sim_daemon_step(&sim, n, event);
    check_invariants();
}

void scenario_event(unsigned n, enum kmr_event_type type)
{
    struct kmr_event event = { .type = type };

    if (type == KMR_EVENT_STOP) {
        event.stop.end = KMR_END_DISABLED;
    } else if (type == KMR_EVENT_DEMOTE) {
        event.demote.end = KMR_END_DISABLED;
    }
    kmr_text_set(event.reason, sizeof(event.reason), "requested");
    sim_daemon_step(&sim, n, &event);
    check_invariants();
}

void scenario_demote_for_move(unsigned n)
{
    struct kmr_event event = { .type = KMR_EVENT_DEMOTE,
                               .demote.hand_over = true,
                               .demote.end = KMR_END_BY_HAND };

    scenario_step(n, &event);
}

void scenario_stop_for_move(unsigned n)
{
    struct kmr_event event = { .type = KMR_EVENT_STOP,
                               .stop.hand_over = true,
                               .stop.end = KMR_END_BY_HAND };

    scenario_step(n, &event);
}

void scenario_move(unsigned n, const char *to)
{
    struct kmr_event event = { .type = KMR_EVENT_MOVE };

    strcpy(event.move.from, sim.node[n].name);
    strcpy(event.move.id, scenario_pair(n)->instance);
    strcpy(event.move.to, to);
    for (unsigned m = 0; m < sim.nodes; m++) {
        scenario_step(m, &event);
    }
}

void scenario_engine(unsigned n, enum kmr_engine state, const char *reason)
{
    scenario_engine_failure(n, state, KMR_ENGINE_CAUSE_OTHER, reason);
}

void scenario_engine_failure(unsigned n, enum kmr_engine state,
                             enum kmr_engine_cause cause, const char *reason)
{
    struct sim_inst *inst = scenario_qemu(n);
    struct kmr_event event = {
        .type = KMR_EVENT_ENGINE,
        .engine.state = state,
        .engine.cause = cause,
        .engine.role = inst->role,
        .engine.generation = inst->generation,
        .engine.checkpoint = inst->acks,
    };

    inst->state = state;
    sim_qemu_uuid(&sim, sim.node[n].qemu, event.engine.id);
    sim_qemu_uuid(&sim, inst->peer, event.engine.peer);
    kmr_text_set(event.reason, sizeof(event.reason), reason);
    scenario_step(n, &event);
}

void scenario_guest(unsigned n, enum kmr_run_state state, const char *disk)
{
    struct kmr_event event = { .type = KMR_EVENT_GUEST, .guest.state = state };

    sim.faults.guest_faults = true;
    scenario_qemu(n)->run = state;
    scenario_qemu(n)->running = state == KMR_RUN_RUNNING;
    kmr_text_set(event.reason, sizeof(event.reason), disk);
    scenario_step(n, &event);
}

void scenario_kill_qemu(unsigned n)
{
    assert_true(sim.node[n].qemu >= 0);
    sim_qemu_exit(&sim, sim.node[n].qemu, true);
    scenario_run(1);
}

void scenario_kill_daemon(unsigned n)
{
    scenario_run(SETTLE_MS);
    sim_daemon_kill(&sim, n);
    scenario_run(SETTLE_MS);
}

void scenario_start_daemon(unsigned n)
{
    struct kmr_guest_policy policy = scenario_pair(n)->policy;

    sim_daemon_start(&sim, n);
    scenario_pair(n)->policy = policy;
    scenario_run(SETTLE_MS);
}

void scenario_power_off(unsigned n)
{
    if (sim.node[n].qemu >= 0) {
        sim_qemu_exit(&sim, sim.node[n].qemu, true);
    }
    sim_node_power_off(&sim, n);
    sim_corosync_reform(&sim);
    scenario_run(SETTLE_MS);
}

void scenario_power_on(unsigned n)
{
    sim_node_power_on(&sim, n);
    scenario_run(JOIN_MS);
}

void scenario_confirm_fencing(unsigned n)
{
    for (unsigned m = 0; m < sim.nodes; m++) {
        if (m != n && sim.node[m].kemarid) {
            sim_receive_fencing_begun(&sim, m, n, false);
            sim_receive_fenced(&sim, m, n);
        }
    }
    scenario_run(SETTLE_MS);
}

const char *scenario_log(void)
{
    return log_text;
}

void scenario_clear_log(void)
{
    log_text[0] = '\0';
}

/* The logs are printed directly, because cmocka truncates long messages. */
static void fail_log(const char *expected)
{
    fprintf(stderr, "---- expected\n%s---- got\n%s----\n", expected, log_text);
    fail();
}

void scenario_expect_next(const char *expected)
{
    size_t len = strlen(expected);

    if (strncmp(log_text, expected, len) != 0) {
        fail_log(expected);
    }
    memmove(log_text, log_text + len, strlen(log_text + len) + 1);
}

void scenario_expect(const char *expected)
{
    if (strcmp(log_text, expected) != 0) {
        fail_log(expected);
    }
    scenario_clear_log();
    assert_true(sim.max_running <= 1);
}
