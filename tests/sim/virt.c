/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "sim.h"

#include <string.h>

/*
 * libvirt: it starts QEMUs, or does not, or much later. What kemarid makes of
 * it is core/process.c, as it ships; round that, this does what qemu.c does.
 */

static int make_inst(struct sim *sim, unsigned n, const char *id)
{
    int index = sim_inst_index(sim, id);
    struct sim_inst *inst;

    if (index >= 0 || sim->inst_count == SIM_INSTS) {
        return index >= 0 ? index : SIM_INSTS - 1;
    }
    index = (int)sim->inst_count++;
    inst = &sim->insts[index];
    memset(inst, 0, sizeof(*inst));
    inst->node = (uint8_t)n;
    inst->id = sim_uuid_number(id);
    inst->parent = inst->peer = inst->link = -1;
    sim->inst_of[inst->id] = (uint16_t)(index + 1);
    return index;
}

enum sim_outcome sim_luck(struct sim *sim, unsigned n)
{
    uint32_t luck = sim->faults.quiet ? 99 : sim_random(sim, 100);

    return sim->node[n].mute ? SIM_HANGS
           : luck < 2        ? SIM_FAILS
           : luck < 4        ? SIM_ANSWER_LOST
           : luck < 6        ? SIM_HANGS
                             : SIM_WELL;
}

/* ---- what libvirtd does ---- */

void sim_run_guest(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (!inst->exists || !inst->waits ||
        inst->state == KMR_ENGINE_HANDING_OVER ||
        inst->state == KMR_ENGINE_HANDED_OVER) {
        return; /* QEMU: "Migration is not finalized yet" */
    }
    sim_check_boot(sim, index);
    inst->waits = false;
    inst->guest = inst->ran = true;
    inst->run = KMR_RUN_RUNNING;
    sim_check_alone(sim, index);
    inst->work_ms = sim->now_ms + sim_delay(sim, 20, 200);
}

bool sim_create_qemu(struct sim *sim, unsigned n, int index,
                     enum kmr_command order, int peer)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_node *node = &sim->node[n];

    if (node->qemu >= 0 || inst->ever) {
        return false;
    }
    inst->exists = inst->ever = true;
    inst->peer = peer;
    inst->inode = node->replica.image.inode;
    inst->data = node->replica.image.state;
    if (order == KMR_COMMAND_CREATE_PRIMARY) {
        inst->waits = inst->booted = true;
        /* The disk has all that was written. */
        inst->start = inst->made = inst->acked = inst->released = inst->landed =
            sim->seen + 1;
    }
    inst->work_ms = sim->now_ms + sim_delay(sim, 20, 200);
    node->qemu = index;
    node->poll_ms = sim->now_ms + 500;
    return true;
}

static void give(struct sim *sim, unsigned n, uint32_t most_ms,
                 uint32_t timeout_ms)
{
    struct sim_virt *virt = &sim->node[n].virt;
    struct sim_later late = {
        .kind = SIM_LATER_LATE,
        .at_ms = sim->now_ms + sim_delay(sim, 100, 60000),
        .a = virt->inst,
        .order = virt->order,
        .peer = virt->peer,
    };

    virt->outcome = (uint8_t)sim_luck(sim, n);
    virt->at_ms =
        sim->now_ms +
        (virt->outcome == SIM_HANGS ? timeout_ms : sim_delay(sim, 1, most_ms));
    if (virt->outcome == SIM_HANGS && sim_chance(sim, 70)) {
        sim_later_add(sim, n, &late);
    }
}

/* ---- daemon/qemu.c ---- */

static void done(struct sim *sim, unsigned n, bool good, bool maybe,
                 const char *reason)
{
    const struct sim_virt *virt = &sim->node[n].virt;
    struct kmr_event event = { .type = KMR_EVENT_DONE };

    event.done.command = virt->order;
    event.done.tag = virt->tag;
    event.done.ok = good;
    event.done.uncertain = maybe;
    kmr_text_set(event.reason, sizeof(event.reason), reason);
    sim_step(sim, n, &event);
}

/* Its process ends after that time. */
void sim_kill(struct sim *sim, unsigned n, uint64_t after_ms)
{
    struct sim_node *node = &sim->node[n];

    if (node->kill_ms == 0 || node->kill != node->qemu) {
        node->kill = node->qemu;
        node->kill_ms = sim->now_ms + after_ms;
    }
}

static void kill_process(struct sim *sim, unsigned n)
{
    sim_kill(sim, n, sim_delay(sim, 1, sim_chance(sim, 5) ? 3000 : 10));
}

static void live(struct sim *sim, unsigned n, struct kmr_process_event *event)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_process_event given = { .type = KMR_PROCESS_EVENT_SUBMITTED };
    const char *reason = "libvirt says no";
    bool hidden = event->type == KMR_PROCESS_EVENT_KILL &&
                  node->life.stage == KMR_PROCESS_CREATING;

    event->now_ms = sim->now_ms;
    event->start_ms = node->pair.timeouts.qemu_start_ms;
    event->exists = node->qemu >= 0 && !hidden &&
                    node->qemu == sim_inst_index(sim, node->pair.instance);
    switch (kmr_process_step(&node->life, event, &reason)) {
    case KMR_PROCESS_DO_NOTHING:
        break;
    case KMR_PROCESS_DO_START:
        if ((sim->own && !kmr_pair_replica_is_open(&node->pair)) ||
            (!sim->faults.quiet && sim_chance(sim, 2))) {
            given.type = KMR_PROCESS_EVENT_BUSY; /* taps of the one before */
        } else {
            if (sim->reserved && node->life.guest) {
                sim_reserve(sim, node->virt.inst,
                            node->pair.consensus.record.generation);
            }
            give(sim, n, 400, node->pair.timeouts.qemu_start_ms);
        }
        live(sim, n, &given);
        break;
    case KMR_PROCESS_DO_RESUME:
        if (sim->own) {
            sim_data_boots(sim, node->qemu);
            sim_event(sim, n, KMR_EVENT_RESUMING);
        }
        give(sim, n, 8, KMR_COMMAND_TIMEOUT_MS);
        break;
    case KMR_PROCESS_DO_KILL:
        kill_process(sim, n);
        break;
    case KMR_PROCESS_REPORT_RESULT:
        done(sim, n, event->result == KMR_PROCESS_RESULT_OK,
             event->result == KMR_PROCESS_RESULT_UNKNOWN, reason);
        break;
    case KMR_PROCESS_REPORT_FAILURE:
        done(sim, n, false, false, reason);
        break;
    case KMR_PROCESS_REPORT_DEATH:
        memset(&node->virt, 0, sizeof(node->virt));
        sim_event(sim, n, KMR_EVENT_REAPED);
        break;
    }
}

void sim_live(struct sim *sim, unsigned n, enum kmr_process_event_type type)
{
    struct kmr_process_event event = { .type = type };

    live(sim, n, &event);
}

void sim_start_qemu(struct sim *sim, unsigned n,
                    const struct kmr_effect *effect)
{
    struct sim_virt *virt = &sim->node[n].virt;
    struct kmr_process_event event = {
        .type = KMR_PROCESS_EVENT_START,
        .guest = effect->command == KMR_COMMAND_CREATE_PRIMARY,
        .durable = effect->durable,
        .id = effect->id,
    };

    memset(virt, 0, sizeof(*virt));
    virt->order = effect->command;
    virt->tag = effect->tag;
    virt->inst = make_inst(sim, n, effect->id);
    virt->peer = sim_inst_index(sim, effect->peer);
    live(sim, n, &event);
}

/* A QEMU of the kemarid before. */
void sim_adopt(struct sim *sim, unsigned n, struct kmr_event *event)
{
    struct kmr_process_event found = {
        .type = KMR_PROCESS_EVENT_ADOPT,
        .now_ms = sim->now_ms,
        .exists = sim->node[n].qemu >= 0 &&
                  sim->node[n].qemu == sim_inst_index(sim, event->adopt.id),
        .id = event->adopt.id,
    };
    const char *reason;

    kmr_process_step(&sim->node[n].life, &found, &reason);
    sim_step(sim, n, event);
}

void sim_virt_due(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_virt *virt = &node->virt;
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_REPLY };
    bool resumes = node->life.stage == KMR_PROCESS_PAUSED;

    virt->at_ms = 0;
    event.result = virt->outcome == SIM_WELL    ? KMR_PROCESS_RESULT_OK
                   : virt->outcome == SIM_FAILS ? KMR_PROCESS_RESULT_FAILED
                                                : KMR_PROCESS_RESULT_UNKNOWN;
    if (virt->outcome == SIM_WELL || virt->outcome == SIM_ANSWER_LOST) {
        if (resumes) {
            sim_run_guest(sim, virt->inst);
        } else if (node->qemu >= 0) {
            event.result = KMR_PROCESS_RESULT_BUSY;
            sim_end_late(sim, n);
        } else {
            sim_create_qemu(sim, n, virt->inst, virt->order, virt->peer);
        }
    }
    live(sim, n, &event);
}

/* libvirt's events tell of it. */
void sim_end_late(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    char id[KMR_UUID_MAX];
    bool known = false;

    sim_inst_id(sim, node->qemu, id);
    if (node->qemu < 0 || node->kill_ms != 0 ||
        kmr_text_equal(id, node->life.id)) {
        return;
    }
    for (unsigned i = 0; i < KMR_ABANDONED_MAX; i++) {
        known |= kmr_text_equal(node->life.abandoned[i], id);
    }
    sim_say(sim, "%s i%u came too late", node->name, sim->insts[node->qemu].id);
    if (!known && !sim->faults.files && !node->unwritten) {
        sim_fail(sim, "rule 12: %s does not know i%u", node->name,
                 sim->insts[node->qemu].id);
    }
    kmr_process_forget_abandoned(&node->life, id);
    kill_process(sim, n);
}
