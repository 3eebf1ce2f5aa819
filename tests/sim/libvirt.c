/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The model of libvirt, which starts a QEMU, fails to, or does so very late.
 * See libvirt.h.
 */
#include "libvirt.h"

#include <string.h>

#include "command.h"
#include "core/text.h"
#include "daemon.h"
#include "invariants.h"
#include "qemu.h"
#include "replica.h"
#include "rng.h"
#include "scheduler.h"
#include "trace.h"
#include "world.h"

/* Returns the index of instance `id`, which is registered if it is new. */
static int make_inst(struct sim *sim, unsigned n, const char *id)
{
    int index = sim_qemu_find(sim, id);
    struct sim_inst *inst;

    if (index >= 0 || sim->inst_count == SIM_INSTS) {
        return index >= 0 ? index : SIM_INSTS - 1;
    }
    index = (int)sim->inst_count++;
    inst = &sim->insts[index];
    memset(inst, 0, sizeof(*inst));
    inst->node = (uint8_t)n;
    inst->id = sim_world_uuid_number(id);
    inst->parent = inst->peer = inst->link = -1;
    sim->inst_of[inst->id] = (uint16_t)(index + 1);
    return index;
}

enum sim_outcome sim_libvirt_draw_outcome(struct sim *sim, unsigned n)
{
    uint32_t roll = sim->faults.quiet ? 99 : sim_rng_below(sim, 100);

    return sim->node[n].unresponsive ? SIM_HANGS
           : roll < 2                ? SIM_FAILS
           : roll < 4                ? SIM_REPLY_LOST
           : roll < 6                ? SIM_HANGS
                                     : SIM_SUCCEEDS;
}

/* ---- libvirtd's side ---- */

void sim_libvirt_resume(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (!inst->exists || !inst->prelaunch ||
        inst->state == KMR_ENGINE_HANDING_OVER ||
        inst->state == KMR_ENGINE_HANDED_OVER) {
        return; /* QEMU: "Migration is not finalized yet" */
    }
    sim_invariants_check_boot(sim, index);
    inst->prelaunch = false;
    inst->running = inst->ran = true;
    inst->run = KMR_RUN_RUNNING;
    sim_invariants_check_single_guest(sim, index);
    inst->work_ms = sim->now_ms + sim_rng_delay(sim, 20, 200);
}

bool sim_libvirt_create(struct sim *sim, unsigned n, int index,
                        enum kmr_command command, int peer)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_node *node = &sim->node[n];

    if (node->qemu >= 0 || inst->created) {
        return false;
    }
    inst->exists = inst->created = true;
    inst->peer = peer;
    inst->inode = node->replica.image.inode;
    inst->data = node->replica.image.state;
    if (command == KMR_COMMAND_CREATE_PRIMARY) {
        inst->prelaunch = inst->booted = true;
        /* The disk contains all earlier writes. */
        inst->start = inst->produced = inst->acked = inst->released =
            inst->written = sim->seen + 1;
    }
    inst->work_ms = sim->now_ms + sim_rng_delay(sim, 20, 200);
    node->qemu = index;
    node->poll_ms = sim->now_ms + 500;
    return true;
}

/* Submits a request to libvirtd, and draws its outcome and its duration. */
static void submit(struct sim *sim, unsigned n, uint32_t max_ms,
                   uint32_t timeout_ms)
{
    struct sim_libvirt_request *virt = &sim->node[n].virt;
    struct sim_deferred late = {
        .kind = SIM_DEFERRED_COMMAND,
        .at_ms = sim->now_ms + sim_rng_delay(sim, 100, 60000),
        .subject = virt->inst,
        .command = virt->command,
        .peer = virt->peer,
    };

    virt->outcome = (uint8_t)sim_libvirt_draw_outcome(sim, n);
    if (sim->node[n].script.create_fails) {
        virt->outcome = SIM_FAILS;
    }
    virt->at_ms = sim->now_ms + (virt->outcome == SIM_HANGS
                                     ? timeout_ms
                                     : sim_rng_delay(sim, 1, max_ms));
    if (virt->outcome == SIM_HANGS && sim_rng_chance(sim, 70)) {
        sim_scheduler_defer(sim, n, &late);
    }
}

/* ---- kemarid's side ---- */

static void report_done(struct sim *sim, unsigned n, bool ok, bool uncertain,
                        const char *reason)
{
    const struct sim_libvirt_request *virt = &sim->node[n].virt;
    struct kmr_event event = { .type = KMR_EVENT_DONE };

    event.done.command = virt->command;
    event.done.tag = virt->tag;
    event.done.ok = ok;
    event.done.uncertain = uncertain;
    kmr_text_set(event.reason, sizeof(event.reason), reason);
    sim_daemon_step(sim, n, &event);
}

void sim_libvirt_kill(struct sim *sim, unsigned n, uint64_t after_ms)
{
    struct sim_node *node = &sim->node[n];

    if (node->kill_ms == 0 || node->kill != node->qemu) {
        node->kill = node->qemu;
        node->kill_ms = sim->now_ms + after_ms;
    }
}

static void kill_process(struct sim *sim, unsigned n)
{
    sim_libvirt_kill(sim, n,
                     sim_rng_delay(sim, 1, sim_rng_chance(sim, 5) ? 3000 : 10));
}

/* Runs the process state machine, and carries out its action. */
static void step_process(struct sim *sim, unsigned n,
                         struct kmr_process_event *event)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_process_event submitted = { .type =
                                               KMR_PROCESS_EVENT_SUBMITTED };
    const char *reason = "refused by libvirt";
    bool hidden = (event->type == KMR_PROCESS_EVENT_KILL ||
                   event->type == KMR_PROCESS_EVENT_RETIRE) &&
                  node->process.stage == KMR_PROCESS_CREATING;

    event->now_ms = sim->now_ms;
    event->start_ms = node->pair.timeouts.qemu_start_ms;
    event->exists = node->qemu >= 0 && !hidden &&
                    node->qemu == sim_qemu_find(sim, node->pair.instance);
    switch (kmr_process_step(&node->process, event, &reason)) {
    case KMR_PROCESS_DO_NOTHING:
        break;
    case KMR_PROCESS_DO_START:
        if ((sim->replicated && !kmr_pair_replica_is_open(&node->pair)) ||
            (!sim->faults.quiet && sim_rng_chance(sim, 2))) {
            /* The previous QEMU's TAP devices still exist. */
            submitted.type = KMR_PROCESS_EVENT_BUSY;
        } else {
            if (sim->reserved && node->process.guest) {
                sim_command_reserve(sim, node->virt.inst,
                                    node->pair.consensus.record.generation);
            }
            submit(sim, n, 400, node->pair.timeouts.qemu_start_ms);
        }
        step_process(sim, n, &submitted);
        break;
    case KMR_PROCESS_DO_RESUME:
        if (sim->replicated) {
            sim_replica_on_boot(sim, node->qemu);
            sim_daemon_event(sim, n, KMR_EVENT_RESUMING);
        }
        submit(sim, n, 8, KMR_COMMAND_TIMEOUT_MS);
        break;
    case KMR_PROCESS_DO_KILL:
        kill_process(sim, n);
        break;
    case KMR_PROCESS_DO_RETIRE:
        /* A QEMU that is blocked runs on until the timer has it killed. */
        if (sim->faults.quiet || sim_rng_chance(sim, 50)) {
            kill_process(sim, n);
        }
        break;
    case KMR_PROCESS_REPORT_RESULT:
        report_done(sim, n, event->result == KMR_PROCESS_RESULT_OK,
                    event->result == KMR_PROCESS_RESULT_UNKNOWN, reason);
        break;
    case KMR_PROCESS_REPORT_FAILURE:
        report_done(sim, n, false, false, reason);
        break;
    case KMR_PROCESS_REPORT_DEATH:
        memset(&node->virt, 0, sizeof(node->virt));
        sim_daemon_step(sim, n,
                        &(struct kmr_event){ .type = KMR_EVENT_REAPED,
                                             .reason = "QEMU is dead" });
        break;
    }
}

void sim_libvirt_process_event(struct sim *sim, unsigned n,
                               enum kmr_process_event_type type)
{
    struct kmr_process_event event = { .type = type };

    step_process(sim, n, &event);
}

void sim_libvirt_start(struct sim *sim, unsigned n,
                       const struct kmr_effect *effect)
{
    struct sim_libvirt_request *virt = &sim->node[n].virt;
    struct kmr_process_event event = {
        .type = KMR_PROCESS_EVENT_START,
        .guest = effect->command == KMR_COMMAND_CREATE_PRIMARY,
        .durable = effect->durable,
        .id = effect->id,
    };

    if (sim->scripted && sim->node[n].qemu >= 0) {
        sim_world_fail(sim, "%s starts a second QEMU", sim->node[n].name);
    }
    memset(virt, 0, sizeof(*virt));
    virt->command = effect->command;
    virt->tag = effect->tag;
    virt->inst = make_inst(sim, n, effect->id);
    virt->peer = sim_qemu_find(sim, effect->peer);
    step_process(sim, n, &event);
}

void sim_libvirt_adopt(struct sim *sim, unsigned n, struct kmr_event *event)
{
    struct kmr_process_event found = {
        .type = KMR_PROCESS_EVENT_ADOPT,
        .now_ms = sim->now_ms,
        .exists = sim->node[n].qemu >= 0 &&
                  sim->node[n].qemu == sim_qemu_find(sim, event->adopt.id),
        .id = event->adopt.id,
    };
    const char *reason;

    kmr_process_step(&sim->node[n].process, &found, &reason);
    sim_daemon_step(sim, n, event);
}

void sim_libvirt_complete(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_libvirt_request *virt = &node->virt;
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_REPLY };
    bool resumes = node->process.stage == KMR_PROCESS_PAUSED;

    virt->at_ms = 0;
    event.result = virt->outcome == SIM_SUCCEEDS ? KMR_PROCESS_RESULT_OK
                   : virt->outcome == SIM_FAILS  ? KMR_PROCESS_RESULT_FAILED
                                                 : KMR_PROCESS_RESULT_UNKNOWN;
    if (virt->outcome == SIM_SUCCEEDS || virt->outcome == SIM_REPLY_LOST) {
        if (resumes) {
            sim_libvirt_resume(sim, virt->inst);
        } else if (node->qemu >= 0) {
            event.result = KMR_PROCESS_RESULT_BUSY;
            sim_libvirt_kill_abandoned(sim, n);
        } else {
            sim_libvirt_create(sim, n, virt->inst, virt->command, virt->peer);
        }
    }
    if (kmr_process_abandoned_is_full(&node->process)) {
        sim_libvirt_kill_abandoned(sim, n);
    }
    step_process(sim, n, &event);
}

void sim_libvirt_kill_abandoned(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    char id[KMR_UUID_MAX];
    bool known = false;

    sim_qemu_uuid(sim, node->qemu, id);
    if (node->qemu < 0 || node->kill_ms != 0 ||
        kmr_text_equal(id, node->process.id)) {
        return;
    }
    for (unsigned i = 0; i < KMR_ABANDONED_MAX; i++) {
        known |= kmr_text_equal(node->process.abandoned[i], id);
    }
    sim_trace_log(sim, "%s i%u appeared after its start was abandoned",
                  node->name, sim->insts[node->qemu].id);
    /* Only the state file remembers the abandoned starts. */
    if (!known && !sim->faults.files && !sim->faults.disasters &&
        !node->write_failed) {
        sim_world_fail(sim, "invariant 12: %s does not know i%u", node->name,
                       sim->insts[node->qemu].id);
    }
    kmr_process_forget_abandoned(&node->process, id);
    kill_process(sim, n);
}
