/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "sim.h"

#include <stdio.h>
#include <string.h>

/* QEMUs, and the orders of their engine, by the contract of
 * docs/develop/internal-interfaces.md. */

/* ---- instances ---- */

struct sim_inst *sim_inst(struct sim *sim, int index)
{
    return index >= 0 ? &sim->insts[index] : NULL;
}

int sim_inst_index(struct sim *sim, const char *id)
{
    unsigned number = sim_uuid_number(id);

    return number < SIM_IDS ? (int)sim->inst_of[number] - 1 : -1;
}

void sim_inst_id(const struct sim *sim, int index, char *ret_text)
{
    ret_text[0] = '\0';
    if (index >= 0) {
        snprintf(ret_text, KMR_UUID_MAX, "00000000-0000-4000-8000-%012x",
                 sim->insts[index].id);
    }
}

/* ---- what is heard of it ---- */

void sim_news(struct sim *sim, int index, enum kmr_engine state, bool poweroff)
{
    const struct sim_inst *inst = &sim->insts[index];
    struct sim_node *node = &sim->node[inst->node];
    struct sim_news *it;
    uint64_t at_ms =
        sim->now_ms + sim_delay(sim, 0, sim_chance(sim, 3) ? 300 : 4);

    if (!sim->faults.quiet && !poweroff && sim_chance(sim, 1)) {
        return; /* lost; the poll will tell */
    }
    if (!node->kemarid || node->news_count == SIM_NEWS) {
        return;
    }
    if (node->news_count > 0 &&
        node->news[node->news_count - 1].at_ms > at_ms) {
        at_ms = node->news[node->news_count - 1].at_ms;
    }
    it = &node->news[node->news_count++];
    it->guest = it->overloaded = it->held = it->silent = false;
    it->checkpoint = inst->acks;
    it->at_ms = at_ms;
    it->inst = index;
    it->state = state;
    it->role = inst->role;
    it->generation = inst->generation;
    it->poweroff = poweroff;
    it->in_sync = sim->own && state == KMR_ENGINE_PROTECTED;
}

/* As QEMU says when it is asked, which events are only the reason for. */
static void hear_guest(struct sim *sim, unsigned n, int index)
{
    const struct sim_inst *inst = &sim->insts[index];
    struct kmr_event event = { .type = KMR_EVENT_GUEST };

    if (inst->waits) {
        /* The kemarid before this one ended between the two orders. */
        struct sim_later run = {
            .kind = SIM_LATER_RUN,
            .at_ms =
                sim->now_ms + sim_delay(sim, 1, sim_chance(sim, 5) ? 25000 : 8),
            .a = index,
        };

        if (kmr_phase_is_owner(sim->node[n].pair.phase)) {
            sim_data_boots(sim, index);
            sim_later_add(sim, n, &run);
        }
        return;
    }
    if (!sim->faults.trouble) {
        return;
    }
    event.guest.state = !inst->guest && inst->run == KMR_RUN_RUNNING
                            ? KMR_RUN_PAUSED
                            : inst->run;
    sim_step(sim, n, &event);
}

static void hear(struct sim *sim, unsigned n, const struct sim_news *it,
                 bool asked)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_event event = { .type = KMR_EVENT_ENGINE };

    if (!kmr_phase_has_qemu(node->pair.phase) ||
        sim_inst_index(sim, node->pair.instance) != it->inst) {
        return;
    }
    if (it->guest) {
        if (sim->insts[it->inst].exists) {
            hear_guest(sim, n, it->inst);
        }
        return;
    }
    if (it->poweroff) {
        if (it->in_sync) {
            sim_event(sim, n, KMR_EVENT_IN_SYNC);
        }
        sim_event(sim, n, KMR_EVENT_POWEROFF);
        return;
    }
    event.engine.state = it->state;
    event.engine.role = it->role;
    event.engine.generation = it->generation;
    event.engine.checkpoint = it->checkpoint;
    event.engine.overloaded = it->overloaded;
    event.engine.output_held = it->held;
    event.engine.silent_ms = it->silent ? UINT32_MAX : 0;
    sim_inst_id(sim, it->inst, event.engine.id);
    event.engine.unsolicited = !asked;
    if (asked) {
        sim_inst_id(sim, it->peer, event.engine.peer);
    }
    sim_step(sim, n, &event);
}

void sim_news_due(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_news it = node->news[0];

    node->news_count--;
    memmove(node->news, node->news + 1,
            node->news_count * sizeof(node->news[0]));
    hear(sim, n, &it, false);
}

/* In every eighth world a guest is too fast now and then. Takes nothing from
 * the world's chance: the other worlds are what they were. */
static bool overloaded(const struct sim *sim, const struct sim_inst *inst)
{
    return sim->seed % 8 == 0 && !sim->fixed && !sim->faults.quiet &&
           inst->state == KMR_ENGINE_PROTECTED && sim->now_ms % 4 == 0;
}

static void hear_now(struct sim *sim, unsigned n, int index)
{
    const struct sim_inst *inst = &sim->insts[index];
    struct sim_news it = {
        .inst = index,
        .state = inst->state,
        .role = inst->role,
        .generation = inst->generation,
        .peer = inst->peer,
        .overloaded = overloaded(sim, inst),
        .held = inst->made > inst->released,
        .checkpoint = inst->acks,
        .silent = inst->link >= 0 &&
                  !sim_repl_is_up(sim, n, sim->insts[inst->link].node),
    };

    hear(sim, n, &it, true);
}

void sim_poll(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    const struct sim_inst *inst = &sim->insts[node->qemu];

    node->poll_ms =
        sim->now_ms + (node->pair.phase == KMR_PHASE_SYNCING ? 500 : 5000);
    if (!node->mute && node->pair.command == KMR_COMMAND_NONE &&
        node->pair.phase != KMR_PHASE_ADOPTING &&
        kmr_process_is_active(&node->life) &&
        inst->generation == node->pair.engine_generation) {
        hear_now(sim, n, node->qemu);
    }
    if (!node->mute && node->pair.command == KMR_COMMAND_NONE &&
        kmr_process_is_active(&node->life)) {
        hear_guest(sim, n, node->qemu);
    }
}

/* ---- its end ---- */

void sim_later_add(struct sim *sim, unsigned n, const struct sim_later *it)
{
    for (unsigned i = 0; i < SIM_LATER; i++) {
        if (sim->node[n].later[i].kind == SIM_LATER_NONE) {
            sim->node[n].later[i] = *it;
            return;
        }
    }
    sim_fail(sim, "%s: too much is to happen later", sim->node[n].name);
}

static void notices(struct sim *sim, int index, uint64_t after_ms)
{
    struct sim_inst *inst = &sim->insts[index];

    if (inst->exists && inst->link >= 0 && inst->broken_ms == 0) {
        inst->broken_ms = sim->now_ms + after_ms;
    }
}

bool sim_repl_is_up(const struct sim *sim, unsigned a, unsigned b)
{
    return sim->node[a].power && sim->node[b].power &&
           sim->repl[a] == sim->repl[b];
}

/* This end of the stream closes; the other one notices. */
void sim_close_stream(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_inst *other = sim_inst(sim, inst->link);

    if (other && other->link == index) {
        notices(sim, inst->link,
                sim_repl_is_up(sim, inst->node, other->node)
                    ? sim_delay(sim, 1, 5)
                    : sim_delay(sim, 900, 1300));
    }
    inst->link = -1;
    inst->carry_ms = inst->ack_ms = inst->broken_ms = 0;
}

void sim_qemu_dies(struct sim *sim, int index, bool seen)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_node *node = &sim->node[inst->node];
    bool powered = node->power;

    if (!inst->exists) {
        return;
    }
    sim_say(sim, "%s QEMU i%u dies (%u made, %u acknowledged, %u seen)",
            node->name, inst->id, inst->made, inst->acked, inst->released);
    inst->exists = inst->guest = false;
    node->power = powered && seen; /* nobody closes the connection */
    sim_close_stream(sim, index);
    node->power = powered;
    inst->run_ms = inst->work_ms = inst->broken_ms = 0;
    node->qemu = -1;
    node->kill_ms = 0;
    if (node->kemarid && seen) {
        struct sim_later it = {
            .kind = SIM_LATER_ENDED,
            .at_ms = sim->now_ms + sim_delay(sim, 1, 15),
            .a = index,
        };

        sim_later_add(sim, inst->node, &it);
    }
}

void sim_break_stream(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    int other = inst->link;

    if (other >= 0) {
        notices(sim, index, sim_delay(sim, 1, 1200));
        notices(sim, other, sim_delay(sim, 1, 1200));
    }
}

void sim_repl_changed(struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        struct sim_inst *inst = sim_inst(sim, sim->node[n].qemu);

        if (inst && inst->link >= 0 &&
            !sim_repl_is_up(sim, n, sim->insts[inst->link].node)) {
            notices(sim, sim->node[n].qemu, sim_delay(sim, 1000, 1500));
        }
    }
}

/* ---- orders ---- */

static bool is_for_storage(enum kmr_command order)
{
    return order == KMR_COMMAND_RESERVE || order == KMR_COMMAND_PREEMPT;
}

bool sim_reserve(struct sim *sim, int index, uint64_t generation)
{
    if (generation > sim->writer_generation) {
        sim->writer = index;
        sim->writer_generation = generation;
    }
    return sim->writer == index && sim->writer_generation == generation;
}

void sim_order(struct sim *sim, unsigned n, const struct kmr_effect *effect)
{
    struct sim_node *node = &sim->node[n];
    struct sim_command *command = &node->command;

    sim_say(sim, "%s order: %s i%u (%u)", node->name,
            kmr_command_text(effect->command), sim_uuid_number(effect->id),
            (unsigned)effect->generation);
    if (effect->command == KMR_COMMAND_CREATE_PRIMARY ||
        effect->command == KMR_COMMAND_CREATE_STANDBY) {
        sim_start_qemu(sim, n, effect);
        return;
    }
    memset(command, 0, sizeof(*command));
    command->order = effect->command;
    command->tag = effect->tag;
    command->generation = effect->generation;
    if (is_for_storage(effect->command)) {
        command->generation = node->pair.consensus.record.generation;
    }
    command->inst = sim_inst_index(sim, effect->id);
    command->peer = sim_inst_index(sim, effect->peer);
    command->outcome = (uint8_t)sim_luck(sim, n);
    command->at_ms = sim->now_ms + sim_delay(sim, 1, 8);
    if (sim->faults.handover_fails && effect->command == KMR_COMMAND_HANDOVER) {
        sim->faults.handover_fails = false;
        command->outcome = SIM_FAILS;
    }
    if (command->outcome == SIM_HANGS) {
        struct sim_later late = {
            .kind = SIM_LATER_LATE,
            .at_ms = sim->now_ms + sim_delay(sim, 100, 25000),
            .a = command->inst,
            .order = command->order,
            .generation = command->generation,
            .peer = command->peer,
        };

        command->hangs = true;
        command->at_ms = sim->now_ms + 10000;
        if (sim_chance(sim, 70)) {
            sim_later_add(sim, n, &late);
        }
    }
}

static bool is_only_prepared(const struct sim_inst *inst)
{
    return inst->role == KMR_ENGINE_ROLE_PRIMARY &&
           inst->state == KMR_ENGINE_PREPARING;
}

static bool start_sync(struct sim *sim, int index, uint64_t generation,
                       int peer)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_inst *other = sim_inst(sim, peer);

    if ((inst->role != KMR_ENGINE_ROLE_NONE && !is_only_prepared(inst)) ||
        generation <= inst->generation) {
        return false;
    }
    inst->generation = generation;
    inst->peer = peer;
    if (!other || !other->exists || other->role != KMR_ENGINE_ROLE_STANDBY ||
        other->state != KMR_ENGINE_PREPARING || other->peer != index ||
        !sim_repl_is_up(sim, inst->node, other->node)) {
        if (sim_chance(sim, 50)) {
            /* The order is several commands, and only the first was done. */
            inst->role = KMR_ENGINE_ROLE_PRIMARY;
            inst->state = KMR_ENGINE_PREPARING;
            sim_news(sim, index, KMR_ENGINE_PREPARING, false);
            return false;
        }
        inst->role = KMR_ENGINE_ROLE_NONE;
        inst->state = KMR_ENGINE_NONE;
        sim_news(sim, index, KMR_ENGINE_NONE, false);
        return true;
    }
    inst->role = KMR_ENGINE_ROLE_PRIMARY;
    inst->state = other->state = KMR_ENGINE_SYNCING;
    inst->link = peer;
    other->link = index;
    sim->node[other->node].stale = true;
    sim_data_overwritten(sim, index, peer);
    inst->work_ms = sim->now_ms + sim_delay(sim, 50, 3000);
    sim_news(sim, index, KMR_ENGINE_SYNCING, false);
    sim_news(sim, peer, KMR_ENGINE_SYNCING, false);
    return true;
}

void sim_release_up_to(struct sim *sim, int index, uint32_t number)
{
    struct sim_inst *inst = &sim->insts[index];

    if (number > inst->released && sim_check_copies(sim, index, number)) {
        sim_check_release(sim, index, "releases");
        inst->released = number;
        if (number > sim->seen) {
            sim->seen = number;
        }
    }
}

/* False: refused. */
static bool execute(struct sim *sim, enum kmr_command order, int index,
                    uint64_t generation, int peer)
{
    struct sim_inst *inst = &sim->insts[index];
    bool primary = inst->role == KMR_ENGINE_ROLE_PRIMARY;
    bool newer = generation > inst->generation;

    if (!inst->exists && !is_for_storage(order)) {
        return false;
    }
    switch (order) {
    case KMR_COMMAND_RESERVE:
    case KMR_COMMAND_PREEMPT:
        return sim_reserve(sim, index, generation);
    case KMR_COMMAND_PREPARE:
        if (!newer || inst->role != KMR_ENGINE_ROLE_NONE || inst->ran) {
            return false;
        }
        inst->generation = generation;
        inst->role = KMR_ENGINE_ROLE_STANDBY;
        inst->state = KMR_ENGINE_PREPARING;
        inst->peer = peer;
        return true;
    case KMR_COMMAND_SYNC:
        return start_sync(sim, index, generation, peer);
    case KMR_COMMAND_CONFIRM:
        if (!newer || !primary || inst->state != KMR_ENGINE_IN_SYNC) {
            return false;
        }
        inst->generation = generation;
        inst->state = KMR_ENGINE_PROTECTED;
        sim_news(sim, index, KMR_ENGINE_PROTECTED, false);
        sim_release_up_to(sim, index, inst->acked);
        return true;
    case KMR_COMMAND_RELEASE:
        if (!newer || !primary || is_only_prepared(inst)) {
            return false;
        }
        inst->generation = generation;
        sim_close_stream(sim, index);
        inst->role = KMR_ENGINE_ROLE_NONE;
        inst->state = KMR_ENGINE_NONE;
        inst->hold = inst->last = false;
        if (inst->frozen && inst->run == KMR_RUN_IO_ERROR) {
            inst->run = KMR_RUN_RUNNING;
        }
        inst->frozen = false;
        inst->guest = inst->run == KMR_RUN_RUNNING;
        sim_check_alone(sim, index);
        inst->work_ms = sim->now_ms + sim_delay(sim, 5, 100);
        sim_news(sim, index, KMR_ENGINE_NONE, false);
        return true;
    case KMR_COMMAND_TAKEOVER:
        if (!newer || inst->role != KMR_ENGINE_ROLE_STANDBY ||
            (inst->state != KMR_ENGINE_SYNCHRONIZED &&
             inst->state != KMR_ENGINE_PRIMARY_LOST)) {
            return false;
        }
        inst->generation = generation;
        inst->shut = true;
        sim_close_stream(sim, index);
        inst->state = KMR_ENGINE_TAKING_OVER;
        inst->run_ms = sim->now_ms + sim_delay(sim, 5, 100);
        sim_check_resume(sim, index);
        return true;
    case KMR_COMMAND_HANDOVER:
        if (!newer || !primary || inst->state != KMR_ENGINE_PROTECTED) {
            return false;
        }
        inst->generation = generation;
        inst->state = KMR_ENGINE_HANDING_OVER;
        inst->guest = false;
        inst->frozen = true;
        inst->work_ms = sim->now_ms + 1;
        return true;
    case KMR_COMMAND_RETRY_IO:
    case KMR_COMMAND_REPORT_IO:
        if (!newer || inst->role == KMR_ENGINE_ROLE_STANDBY || inst->frozen) {
            return false;
        }
        inst->generation = generation;
        return inst->run != KMR_RUN_IO_ERROR || sim_resume(sim, index);
    case KMR_COMMAND_RESTART:
        if (!newer || !sim_resume(sim, index)) {
            return false;
        }
        inst->generation = generation;
        return true;
    case KMR_COMMAND_DUMP:
        return true;
    case KMR_COMMAND_SHUTDOWN:
        inst->powers_off = inst->guest && !sim_chance(sim, 15);
        return true;
    case KMR_COMMAND_QUERY:
    case KMR_COMMAND_NONE:
    case KMR_COMMAND_CREATE_PRIMARY:
    case KMR_COMMAND_CREATE_STANDBY:
        return true;
    }
    return false;
}

void sim_execute_late(struct sim *sim, unsigned n, const struct sim_later *it)
{
    sim_say(sim, "%s (an order fires late: %s)", sim->node[n].name,
            kmr_command_text(it->order));
    if (it->order == KMR_COMMAND_CREATE_PRIMARY ||
        it->order == KMR_COMMAND_CREATE_STANDBY) {
        sim_create_qemu(sim, n, it->a, it->order, it->peer);
    } else {
        execute(sim, it->order, it->a, it->generation, it->peer);
    }
}

void sim_command_due(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_command command = node->command;
    struct kmr_event event = { .type = KMR_EVENT_DONE };
    bool good = false;

    node->command.order = KMR_COMMAND_NONE;
    if (command.order == KMR_COMMAND_QUERY &&
        node->life.stage == KMR_PROCESS_SEARCHING) {
        sim_live(sim, n, KMR_PROCESS_EVENT_SEARCHED);
        if (node->life.stage == KMR_PROCESS_NONE) {
            return; /* it was never there */
        }
    }
    if (command.outcome == SIM_WELL || command.outcome == SIM_ANSWER_LOST) {
        good = execute(sim, command.order, command.inst, command.generation,
                       command.peer);
    }
    if (good && command.outcome == SIM_WELL &&
        command.order == KMR_COMMAND_QUERY) {
        hear_now(sim, n, command.inst);
    }
    event.done.command = command.order;
    event.done.tag = command.tag;
    event.done.ok = good && command.outcome == SIM_WELL;
    event.done.uncertain =
        command.outcome == SIM_HANGS || command.outcome == SIM_ANSWER_LOST;
    kmr_text_set(event.reason, sizeof(event.reason),
                 event.done.ok ? "" : "QEMU says no");
    sim_step(sim, n, &event);
    if (command.order == KMR_COMMAND_RETRY_IO ||
        command.order == KMR_COMMAND_REPORT_IO ||
        command.order == KMR_COMMAND_RESTART) {
        sim_ask_guest(sim, n);
    }
}
