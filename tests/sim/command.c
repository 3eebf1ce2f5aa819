/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of the commands to the engine and to the storage. See command.h. */
#include "command.h"

#include <string.h>

#include "core/text.h"
#include "daemon.h"
#include "invariants.h"
#include "libvirt.h"
#include "postcopy.h"
#include "qemu.h"
#include "qmp.h"
#include "replica.h"
#include "rng.h"
#include "scheduler.h"
#include "stream.h"
#include "trace.h"
#include "world.h"

static bool is_for_storage(enum kmr_command command)
{
    return command == KMR_COMMAND_RESERVE || command == KMR_COMMAND_PREEMPT;
}

bool sim_command_reserve(struct sim *sim, int index, uint64_t generation)
{
    if (generation > sim->writer_generation) {
        sim->writer = index;
        sim->writer_generation = generation;
    }
    return sim->writer == index && sim->writer_generation == generation;
}

void sim_command_submit(struct sim *sim, unsigned n,
                        const struct kmr_effect *effect)
{
    struct sim_node *node = &sim->node[n];
    struct sim_command *pending = &node->pending;

    sim_trace_log(sim, "%s command: %s i%u (%u)", node->name,
                  kmr_command_text(effect->command),
                  sim_world_uuid_number(effect->id),
                  (unsigned)effect->generation);
    if (effect->command == KMR_COMMAND_CREATE_PRIMARY ||
        effect->command == KMR_COMMAND_CREATE_STANDBY) {
        sim_libvirt_start(sim, n, effect);
        return;
    }
    memset(pending, 0, sizeof(*pending));
    pending->command = effect->command;
    pending->tag = effect->tag;
    pending->generation = effect->generation;
    if (is_for_storage(effect->command)) {
        pending->generation = node->pair.consensus.record.generation;
    }
    pending->inst = sim_qemu_find(sim, effect->id);
    pending->peer = sim_qemu_find(sim, effect->command == KMR_COMMAND_FEED
                                           ? node->pair.spare.choice.id
                                           : effect->peer);
    if (effect->command == KMR_COMMAND_FEED) {
        node->poll_ms = sim->now_ms + 500;
    }
    pending->outcome = (uint8_t)sim_libvirt_draw_outcome(sim, n);
    pending->at_ms = sim->now_ms + sim_rng_delay(sim, 1, 8);
    if (sim->faults.handover_fails && effect->command == KMR_COMMAND_HANDOVER) {
        sim->faults.handover_fails = false;
        pending->outcome = SIM_FAILS;
    }
    if (node->script.sync_fails && effect->command == KMR_COMMAND_SYNC) {
        pending->outcome = SIM_FAILS;
    }
    if (pending->outcome == SIM_HANGS) {
        struct sim_deferred late = {
            .kind = SIM_DEFERRED_COMMAND,
            .at_ms = sim->now_ms + sim_rng_delay(sim, 100, 25000),
            .subject = pending->inst,
            .command = pending->command,
            .generation = pending->generation,
            .peer = pending->peer,
        };

        pending->hangs = true;
        pending->at_ms = sim->now_ms + 10000;
        if (sim_rng_chance(sim, 70)) {
            sim_scheduler_defer(sim, n, &late);
        }
    }
}

static bool is_only_prepared(const struct sim_inst *inst)
{
    return inst->role == KMR_ENGINE_ROLE_PRIMARY &&
           inst->state == KMR_ENGINE_PREPARING;
}

/* Connects a primary to its standby. Returns false if the command fails. */
static bool start_sync(struct sim *sim, int index, uint64_t generation,
                       int peer)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_inst *other = sim_qemu_get(sim, peer);

    if ((inst->role != KMR_ENGINE_ROLE_NONE && !is_only_prepared(inst)) ||
        generation <= inst->generation || inst->missing != 0) {
        return false;
    }
    inst->postcopy = KMR_POSTCOPY_NONE;
    inst->generation = generation;
    inst->peer = peer;
    if (sim->scripted && other && other->exists && other->peer != index) {
        return false;
    }
    if (!other || !other->exists || other->role != KMR_ENGINE_ROLE_STANDBY ||
        other->state != KMR_ENGINE_PREPARING || other->feed.listens ||
        other->peer != index ||
        other->postcopy != sim_postcopy_initial(sim, inst->node) ||
        !sim_stream_connected(sim, inst->node, other->node)) {
        if (sim_rng_chance(sim, 50)) {
            /* Only the first of several QMP commands succeeded. */
            inst->role = KMR_ENGINE_ROLE_PRIMARY;
            inst->state = KMR_ENGINE_PREPARING;
            sim_qmp_emit(sim, index, KMR_ENGINE_PREPARING, false);
            return false;
        }
        inst->role = KMR_ENGINE_ROLE_NONE;
        inst->state = KMR_ENGINE_NONE;
        sim_qmp_emit(sim, index, KMR_ENGINE_NONE, false);
        return true;
    }
    inst->role = KMR_ENGINE_ROLE_PRIMARY;
    inst->state = other->state = KMR_ENGINE_SYNCING;
    inst->acks = 0;
    inst->postcopy = other->postcopy;
    inst->link = peer;
    other->link = index;
    sim->node[other->node].stale = true;
    sim_replica_on_resync_begin(sim, index, peer);
    inst->work_ms = sim->now_ms + sim_rng_delay(sim, 50, 3000) +
                    sim->node[inst->node].script.sync_ms;
    if (sim_feed_is_short(sim, index, peer)) {
        inst->work_ms = sim->now_ms + sim_rng_delay(sim, 20, 200);
    }
    sim_qmp_emit(sim, index, KMR_ENGINE_SYNCING, false);
    sim_qmp_emit(sim, peer, KMR_ENGINE_SYNCING, false);
    return true;
}

/*
 * Executes a command as the engine or the storage would. Returns false if the
 * command is refused.
 */
static bool execute(struct sim *sim, enum kmr_command command, int index,
                    uint64_t generation, int peer)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_script *script = &sim->node[inst->node].script;
    bool primary = inst->role == KMR_ENGINE_ROLE_PRIMARY;
    bool newer = generation > inst->generation;

    if (!inst->exists && !is_for_storage(command)) {
        return false;
    }
    switch (command) {
    case KMR_COMMAND_RESERVE:
    case KMR_COMMAND_PREEMPT:
        return sim_command_reserve(sim, index, generation);
    case KMR_COMMAND_FEED:
        return sim_feed_start(sim, index, peer);
    case KMR_COMMAND_END_FEED:
        inst->feed.spare = 0;
        return true;
    case KMR_COMMAND_LISTEN:
    case KMR_COMMAND_PREPARE:
        if (!newer || inst->ran ||
            (inst->role != KMR_ENGINE_ROLE_NONE && !inst->feed.listens)) {
            return false;
        }
        inst->feed.listens = command == KMR_COMMAND_LISTEN;
        inst->feed.is_spare |= inst->feed.listens;
        inst->feed.source = 0;
        inst->generation = generation;
        inst->role = KMR_ENGINE_ROLE_STANDBY;
        inst->state = KMR_ENGINE_PREPARING;
        inst->postcopy = sim_postcopy_initial(sim, inst->node);
        inst->peer = peer;
        return true;
    case KMR_COMMAND_SYNC:
        return start_sync(sim, index, generation, peer);
    case KMR_COMMAND_ADOPT_SYNC:
        if (!newer || (inst->state != KMR_ENGINE_SYNCING &&
                       inst->state != KMR_ENGINE_IN_SYNC)) {
            return false;
        }
        inst->generation = generation;
        return true;
    case KMR_COMMAND_CONFIRM:
        if (!newer || !primary || inst->state != KMR_ENGINE_IN_SYNC) {
            return false;
        }
        inst->generation = generation;
        inst->state = KMR_ENGINE_PROTECTED;
        sim_qmp_emit(sim, index, KMR_ENGINE_PROTECTED, false);
        sim_stream_release(sim, index, inst->acked);
        return true;
    case KMR_COMMAND_RELEASE:
        if (!newer || !primary || is_only_prepared(inst)) {
            return false;
        }
        inst->generation = generation;
        sim_stream_close(sim, index);
        inst->role = KMR_ENGINE_ROLE_NONE;
        inst->state = KMR_ENGINE_NONE;
        inst->buffering = inst->last = false;
        inst->postcopy = KMR_POSTCOPY_NONE;
        if (inst->frozen && inst->run == KMR_RUN_IO_ERROR) {
            inst->run = KMR_RUN_RUNNING;
        }
        inst->frozen = false;
        inst->running = inst->run == KMR_RUN_RUNNING;
        sim_invariants_check_single_guest(sim, index);
        inst->work_ms = sim->now_ms + sim_rng_delay(sim, 5, 100);
        sim_qmp_emit(sim, index, KMR_ENGINE_NONE, false);
        return true;
    case KMR_COMMAND_TAKEOVER:
        if (!newer || inst->role != KMR_ENGINE_ROLE_STANDBY ||
            (inst->state != KMR_ENGINE_SYNCHRONIZED &&
             inst->state != KMR_ENGINE_PRIMARY_LOST)) {
            return false;
        }
        inst->generation = generation;
        inst->acks_stopped = true;
        sim_stream_close(sim, index);
        inst->state = KMR_ENGINE_TAKING_OVER;
        inst->run_ms = sim->now_ms + sim_rng_delay(sim, 5, 100);
        sim_invariants_check_takeover(sim, index);
        return true;
    case KMR_COMMAND_HANDOVER:
        if (!newer || !primary || inst->state != KMR_ENGINE_PROTECTED) {
            return false;
        }
        inst->generation = generation;
        inst->state = KMR_ENGINE_HANDING_OVER;
        inst->running = false;
        inst->frozen = true;
        inst->work_ms = sim->now_ms + 1;
        return true;
    case KMR_COMMAND_RETRY_IO:
    case KMR_COMMAND_REPORT_IO:
        if (!newer || inst->role == KMR_ENGINE_ROLE_STANDBY || inst->frozen) {
            return false;
        }
        inst->generation = generation;
        inst->reports_errors = command == KMR_COMMAND_REPORT_IO;
        if (script->retry_fails && !inst->reports_errors) {
            return true;
        }
        return inst->run != KMR_RUN_IO_ERROR ||
               sim_stream_resume_guest(sim, index);
    case KMR_COMMAND_RESTART:
        if (!newer || !sim_stream_resume_guest(sim, index)) {
            return false;
        }
        inst->generation = generation;
        return true;
    case KMR_COMMAND_DUMP:
        return true;
    case KMR_COMMAND_SHUTDOWN:
        if (script->ignored_presses > 0) {
            script->ignored_presses--;
            return true;
        }
        inst->powers_off = inst->running && !sim_rng_chance(sim, 15);
        return true;
    case KMR_COMMAND_QUERY:
    case KMR_COMMAND_NONE:
    case KMR_COMMAND_CREATE_PRIMARY:
    case KMR_COMMAND_CREATE_STANDBY:
        return true;
    }
    return false;
}

void sim_command_execute_late(struct sim *sim, unsigned n,
                              const struct sim_deferred *entry)
{
    sim_trace_log(sim, "%s (a command is executed late: %s)", sim->node[n].name,
                  kmr_command_text(entry->command));
    if (entry->command == KMR_COMMAND_CREATE_PRIMARY ||
        entry->command == KMR_COMMAND_CREATE_STANDBY) {
        sim_libvirt_create(sim, n, entry->subject, entry->command, entry->peer);
    } else {
        execute(sim, entry->command, entry->subject, entry->generation,
                entry->peer);
    }
}

void sim_command_complete(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_command pending = node->pending;
    struct kmr_event event = { .type = KMR_EVENT_DONE };
    bool ok = false;

    node->pending.command = KMR_COMMAND_NONE;
    if (pending.command == KMR_COMMAND_QUERY &&
        node->process.stage == KMR_PROCESS_SEARCHING) {
        sim_libvirt_process_event(sim, n, KMR_PROCESS_EVENT_SEARCHED);
        if (node->process.stage == KMR_PROCESS_NONE) {
            return; /* The adopted QEMU does not exist. */
        }
    }
    if (pending.outcome == SIM_SUCCEEDS || pending.outcome == SIM_REPLY_LOST) {
        ok = execute(sim, pending.command, pending.inst, pending.generation,
                     pending.peer);
        if (!ok && sim->scripted && sim->insts[pending.inst].exists) {
            sim_world_fail(sim, "%s: the engine refuses the command '%s'",
                           node->name, kmr_command_text(pending.command));
        }
    }
    if (ok && pending.outcome == SIM_SUCCEEDS &&
        pending.command == KMR_COMMAND_QUERY) {
        sim_qmp_query(sim, n, pending.inst);
    }
    event.done.command = pending.command;
    event.done.tag = pending.tag;
    event.done.ok = ok && pending.outcome == SIM_SUCCEEDS;
    event.done.uncertain =
        pending.outcome == SIM_HANGS || pending.outcome == SIM_REPLY_LOST;
    kmr_text_set(event.reason, sizeof(event.reason),
                 event.done.ok ? "" : "refused by QEMU");
    sim_daemon_step(sim, n, &event);
    if (pending.command == KMR_COMMAND_RETRY_IO ||
        pending.command == KMR_COMMAND_REPORT_IO ||
        pending.command == KMR_COMMAND_RESTART) {
        sim_qmp_emit_run_state(sim, n);
    }
}
