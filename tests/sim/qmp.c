/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of QMP events and queries, by which kemarid learns QEMU's state. */
#include "qmp.h"

#include <string.h>

#include "core/text.h"
#include "daemon.h"
#include "qemu.h"
#include "replica.h"
#include "rng.h"
#include "scheduler.h"
#include "stream.h"
#include "world.h"

void sim_qmp_emit(struct sim *sim, int index, enum kmr_engine state,
                  bool poweroff)
{
    const struct sim_inst *inst = &sim->insts[index];
    struct sim_node *node = &sim->node[inst->node];
    struct sim_qmp_report *entry;
    uint64_t at_ms =
        sim->now_ms + sim_rng_delay(sim, 0, sim_rng_chance(sim, 3) ? 300 : 4);

    if (!sim->faults.quiet && !poweroff && sim_rng_chance(sim, 1)) {
        return; /* The event is lost. The next poll finds the state. */
    }
    if (!node->kemarid || node->report_count == SIM_QMP_QUEUE) {
        return;
    }
    if (node->report_count > 0 &&
        node->reports[node->report_count - 1].at_ms > at_ms) {
        at_ms = node->reports[node->report_count - 1].at_ms;
    }
    entry = &node->reports[node->report_count++];
    entry->run_state_changed = entry->overloaded = entry->held = entry->silent =
        false;
    entry->checkpoint = inst->acks;
    entry->at_ms = at_ms;
    entry->inst = index;
    entry->state = state;
    entry->role = inst->role;
    entry->postcopy = inst->postcopy;
    entry->generation = inst->generation;
    entry->poweroff = poweroff;
    entry->in_sync = sim->replicated && state == KMR_ENGINE_PROTECTED;
}

/*
 * Reports the guest's current run state. kemarid always queries it, and takes
 * an event only as the trigger.
 */
static void query_run_state(struct sim *sim, unsigned n, int index)
{
    const struct sim_inst *inst = &sim->insts[index];
    struct kmr_event event = {
        .type = KMR_EVENT_GUEST,
        .guest.bad_sector = inst->run == KMR_RUN_IO_ERROR && inst->bad_sector,
    };

    if (inst->prelaunch) {
        /* The previous kemarid exited between creating and resuming QEMU. */
        struct sim_deferred run = {
            .kind = SIM_DEFERRED_RESUME,
            .at_ms = sim->now_ms +
                     sim_rng_delay(sim, 1, sim_rng_chance(sim, 5) ? 25000 : 8),
            .subject = index,
        };

        /* During a handover, QEMU reports "finish-migrate" instead. */
        if (kmr_phase_is_owner(sim->node[n].pair.phase) && !inst->frozen) {
            sim_replica_on_boot(sim, index);
            sim_scheduler_defer(sim, n, &run);
        }
        return;
    }
    if (!sim->faults.guest_faults) {
        return;
    }
    event.guest.state = !inst->running && inst->run == KMR_RUN_RUNNING
                            ? KMR_RUN_PAUSED
                            : inst->run;
    sim_daemon_step(sim, n, &event);
}

/* Passes a report to the pair, unless it is about an earlier instance. */
static void report(struct sim *sim, unsigned n,
                   const struct sim_qmp_report *entry, bool queried)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_event event = { .type = KMR_EVENT_ENGINE };

    if (!kmr_phase_has_qemu(node->pair.phase) ||
        sim_qemu_find(sim, node->pair.instance) != entry->inst) {
        return;
    }
    if (entry->run_state_changed) {
        if (sim->insts[entry->inst].exists) {
            query_run_state(sim, n, entry->inst);
        }
        return;
    }
    if (entry->poweroff) {
        if (entry->in_sync) {
            sim_daemon_event(sim, n, KMR_EVENT_IN_SYNC);
        }
        sim_daemon_event(sim, n, KMR_EVENT_POWEROFF);
        return;
    }
    event.engine.state =
        entry->state == KMR_ENGINE_SYNCING && node->script.sync_unreported
            ? KMR_ENGINE_PREPARING
            : entry->state;
    event.engine.role = entry->role;
    event.engine.postcopy = entry->postcopy;
    event.engine.generation = entry->generation;
    event.engine.checkpoint = entry->checkpoint;
    event.engine.overloaded = entry->overloaded;
    event.engine.output_held = entry->held;
    event.engine.silent_ms = entry->silent ? UINT32_MAX : 0;
    sim_qemu_uuid(sim, entry->inst, event.engine.id);
    if (entry->state == KMR_ENGINE_HOLDING ||
        entry->state == KMR_ENGINE_PRIMARY_LOST) {
        kmr_text_set(event.reason, sizeof(event.reason), "connection reset");
    }
    event.engine.unsolicited = !queried;
    if (queried) {
        sim_qemu_uuid(sim, entry->peer, event.engine.peer);
        event.engine.feed = sim_feed_query(sim, entry->inst);
    }
    sim_daemon_step(sim, n, &event);
}

void sim_qmp_deliver(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_qmp_report entry = node->reports[0];

    node->report_count--;
    memmove(node->reports, node->reports + 1,
            node->report_count * sizeof(node->reports[0]));
    report(sim, n, &entry, false);
}

/*
 * With every eighth seed, the guest sometimes overloads the engine. No random
 * number is drawn, so that the kept seeds are unaffected.
 */
static bool overloaded(const struct sim *sim, const struct sim_inst *inst)
{
    return sim->seed % 8 == 0 && !sim->deterministic && !sim->faults.quiet &&
           inst->state == KMR_ENGINE_PROTECTED && sim->now_ms % 4 == 0;
}

void sim_qmp_query(struct sim *sim, unsigned n, int index)
{
    const struct sim_inst *inst = &sim->insts[index];
    struct sim_qmp_report entry = {
        .inst = index,
        .state = inst->state,
        .role = inst->role,
        .postcopy = inst->postcopy,
        .generation = inst->generation,
        .peer = inst->peer,
        .overloaded = overloaded(sim, inst),
        .held = inst->produced > inst->released,
        .checkpoint = inst->acks,
        .silent = inst->link >= 0 &&
                  !sim_stream_connected(sim, n, sim->insts[inst->link].node),
    };

    report(sim, n, &entry, true);
}

void sim_qmp_poll(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    const struct sim_inst *inst = &sim->insts[node->qemu];

    node->poll_ms =
        sim->now_ms +
        (node->pair.phase == KMR_PHASE_SYNCING || node->pair.spare.hurried ||
                 node->pair.spare.choice.stage == KMR_SPARE_COPYING
             ? 500
             : 5000);
    if (node->script.hung) {
        return;
    }
    if (!node->unresponsive && node->pair.command == KMR_COMMAND_NONE &&
        node->pair.phase != KMR_PHASE_ADOPTING &&
        kmr_process_is_active(&node->process) &&
        /* kemarid also polls after a lost command, which a feed relies on. */
        (inst->generation == node->pair.engine_generation ||
         node->pair.spare.choice.stage != KMR_SPARE_NONE)) {
        sim_qmp_query(sim, n, node->qemu);
    }
    if (!node->unresponsive && node->pair.command == KMR_COMMAND_NONE &&
        kmr_process_is_active(&node->process)) {
        query_run_state(sim, n, node->qemu);
    }
}

void sim_qmp_emit_run_state(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    unsigned before = node->report_count;

    if (sim->faults.guest_faults && node->qemu >= 0) {
        sim_qmp_emit(sim, node->qemu, sim->insts[node->qemu].state, false);
        if (node->report_count > before) {
            node->reports[before].run_state_changed = true;
        }
    }
}
