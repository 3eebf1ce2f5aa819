/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "sim.h"

#include <stdio.h>
#include <string.h>

/*
 * What daemon/dispatch.c and daemon/persist.c do with a step: effects, the state
 * file, deadlines. Keep it as they are.
 */

#define STATUS_SOON_MS 5
#define STATUS_MS 5000

/* ---- the state file ---- */

static void snapshot(const struct sim_node *node, struct sim_disk *ret)
{
    const struct kmr_consensus *agreed = &node->pair.consensus;

    memset(ret, 0, sizeof(*ret));
    ret->record = agreed->record;
    memcpy(ret->id, agreed->id, sizeof(ret->id));
    ret->writes = agreed->writes;
    ret->lost = agreed->lost;
    ret->promised = agreed->promised;
    ret->accepted = agreed->accepted;
    if (agreed->accepted.round != 0) {
        ret->value = agreed->value;
    }
    ret->boot = node->boot;
    ret->want = node->pair.want;
    ret->alone = node->pair.nonpromotable;
    if (kmr_phase_has_qemu(node->pair.phase)) {
        memcpy(ret->instance, node->pair.instance, sizeof(ret->instance));
    }
    memcpy(ret->down_id, node->pair.down_id, sizeof(ret->down_id));
    ret->seen_instance = node->pair.disks.seen_instance;
    ret->seen_epoch = node->pair.disks.seen_epoch;
    strcpy(ret->last_peer, node->pair.disks.last_node);
    memcpy(ret->late, node->life.abandoned, sizeof(ret->late));
    ret->pid = node->qemu >= 0 && (node->life.stage == KMR_PROCESS_PAUSED ||
                                   node->life.stage == KMR_PROCESS_ACTIVE);
}

static void write_begins(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    node->writing = true;
    node->queued = false;
    node->next = node->handed;
    node->ticket_writing = node->ticket;
    node->write_ms =
        sim->now_ms + (sim->faults.slow_disk
                           ? sim_delay(sim, 1, sim_chance(sim, 2) ? 2000 : 80)
                           : sim_delay(sim, 1, 6));
}

static void empty_outbox(struct sim *sim, unsigned n, uint64_t ticket,
                         bool good)
{
    uintptr_t msg;

    while (kmr_vote_queue_pop(&sim->node[n].outbox, ticket, &msg)) {
        if (good) {
            sim_send(sim, n, (int)msg);
        } else {
            sim_msg_drop(sim, (int)msg);
        }
    }
}

void sim_written(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    uint64_t ticket = node->ticket_writing;

    node->writing = false;
    node->life.unsaved = node->full;
    if (node->full) {
        sim_say(sim, "%s its state file can't be written", node->name);
        node->changed = true; /* the next step tries again */
        node->unwritten = true;
        empty_outbox(sim, n, ticket, false);
    } else {
        if (!node->has_file || strcmp(node->disk.id, node->next.id) != 0) {
            node->status_ms = sim->now_ms + STATUS_SOON_MS;
        }
        node->disk = node->next;
        node->has_file = true;
        empty_outbox(sim, n, ticket, true);
        kmr_process_write_done(&node->life, ticket, sim->now_ms);
    }
    if (node->queued) {
        write_begins(sim, n);
    }
}

static void state_write(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_disk now;

    if (kmr_phase_has_qemu(node->pair.phase)) {
        node->pid_want = node->pair.want;
        node->pid_alone = node->pair.nonpromotable;
    }
    snapshot(node, &now);
    if (node->changed || memcmp(&now, &node->handed, sizeof(now)) != 0) {
        node->handed = now;
        node->changed = false;
        node->ticket++;
        if (node->writing) {
            node->queued = true;
        } else {
            write_begins(sim, n);
        }
    }
    kmr_vote_queue_set_ticket(&node->outbox, node->ticket);
    kmr_process_write_submitted(&node->life, node->ticket);
    if (!node->writing) {
        empty_outbox(sim, n, node->ticket, true);
        kmr_process_write_done(&node->life, node->ticket, sim->now_ms);
    }
}

/* ---- effects ---- */

static void say(struct sim *sim, unsigned n, const struct kmr_effect *effect)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_msg msg;
    int index;

    kmr_message_from_effect(&node->pair, effect, &msg);
    if (effect->type == KMR_EFFECT_DEATH) {
        int inst = sim_inst_index(sim, effect->id);

        sim_say(sim, "%s says that i%u is dead (%s)", node->name,
                sim_uuid_number(effect->id), effect->reason);
        if (inst >= 0) {
            sim->insts[inst].declared = true;
        }
    }
    index = sim_msg_new(sim, n, &msg);
    if (!effect->durable) {
        sim_send(sim, n, index);
    } else if (!kmr_vote_queue_push(&node->outbox, (uintptr_t)index)) {
        sim_fail(sim, "%s: too many messages wait for its disk", node->name);
        sim_msg_drop(sim, index);
    }
}

static void do_effect(struct sim *sim, unsigned n,
                      const struct kmr_effect *effect)
{
    struct sim_node *node = &sim->node[n];

    switch (effect->type) {
    case KMR_EFFECT_COMMAND:
        sim_order(sim, n, effect);
        break;
    case KMR_EFFECT_KILL:
        sim_live(sim, n, KMR_PROCESS_EVENT_KILL);
        break;
    case KMR_EFFECT_STORE:
        sim_store_ask(sim, n);
        break;
    case KMR_EFFECT_PAXOS:
    case KMR_EFFECT_DEATH:
    case KMR_EFFECT_FROZEN:
    case KMR_EFFECT_INVITE:
    case KMR_EFFECT_READY:
    case KMR_EFFECT_REFUSE:
    case KMR_EFFECT_DROP:
    case KMR_EFFECT_HANDOVER:
    case KMR_EFFECT_TAKEOVER:
        say(sim, n, effect);
        break;
    case KMR_EFFECT_TRANSITION:
        sim_say(sim, "%s %s -> %s (%s)", node->name,
                kmr_phase_text(effect->from), kmr_phase_text(effect->to),
                effect->reason);
        break;
    case KMR_EFFECT_LOG:
        sim_say(sim, "%s %s", node->name, effect->reason);
        break;
    case KMR_EFFECT_PERSIST:
        break; /* after the step */
    case KMR_EFFECT_BUG:
        sim_fail(sim, "%s: BUG: %s -> %s: %s", node->name,
                 kmr_phase_text(effect->from), kmr_phase_text(effect->to),
                 effect->reason);
        break;
    }
}

/* Never nested: an effect only arranges what happens later. */
static struct kmr_effects effects;

void sim_step(struct sim *sim, unsigned n, struct kmr_event *event)
{
    struct sim_node *node = &sim->node[n];
    enum kmr_phase phase = node->pair.phase;
    enum kmr_want want = node->pair.want;
    enum kmr_run_state run = node->pair.fault.run;

    event->now_ms = sim->now_ms;
    sim_uuid(sim, event->fresh);
    kmr_pair_step(&node->pair, event, &effects);
    for (unsigned i = 0; i < effects.count; i++) {
        do_effect(sim, n, &effects.list[i]);
    }
    state_write(sim, n);
    node->tick_ms = sim->now_ms + 5;
    if ((node->pair.phase != phase || node->pair.want != want ||
         node->pair.fault.run != run || event->type == KMR_EVENT_REPLICA) &&
        (node->status_ms == 0 ||
         node->status_ms > sim->now_ms + STATUS_SOON_MS)) {
        node->status_ms = sim->now_ms + STATUS_SOON_MS;
    }
    if (node->leave_ms != 0 && kmr_pair_has_left(&node->pair)) {
        node->leave_ms = sim->now_ms;
    }
    sim_answer_promote(sim, n);
    sim_check_step(sim, n, event, &effects);
}

void sim_event(struct sim *sim, unsigned n, enum kmr_event_type type)
{
    struct kmr_event event = { .type = type };

    kmr_text_set(event.reason, sizeof(event.reason), "asked");
    sim_step(sim, n, &event);
}

void sim_tick(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    if (sim->now_ms >= node->ticks_since_ms + 1000) {
        node->ticks_since_ms = sim->now_ms;
        node->ticks = 0;
    }
    if (++node->ticks > 100) {
        sim_fail(sim, "%s: its deadlines spin in %s", node->name,
                 kmr_phase_text(node->pair.phase));
    }
    sim_event(sim, n, KMR_EVENT_TICK);
}

/* ---- the process ---- */

/* An order whose kemarid has ended. */
static void may_come_late(struct sim *sim, unsigned n, struct sim_later late)
{
    if (sim_chance(sim, 50)) {
        late.kind = SIM_LATER_LATE;
        late.at_ms = sim->now_ms + sim_delay(sim, 1, 3000);
        sim_later_add(sim, n, &late);
    }
}

void sim_kemarid_stop(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    if (!node->kemarid) {
        return;
    }
    sim_say(sim, "%s kemarid ends", node->name);
    sim_store_interrupted(sim, n);
    node->kemarid = false;
    node->leave_ms = 0;
    node->run_inst = kmr_phase_has_qemu(node->pair.phase)
                         ? sim_inst_index(sim, node->pair.instance) + 1
                         : 0;
    node->run_pid = node->qemu >= 0 && node->qemu == node->run_inst - 1;
    node->has_unsaved = node->life.unsaved;
    if (node->has_unsaved) {
        node->unsaved.writes = node->pair.consensus.writes;
        memcpy(node->unsaved.abandoned, node->life.abandoned,
               sizeof(node->life.abandoned));
        node->pid_want = node->pair.want;
        node->pid_alone = node->pair.nonpromotable;
    }
    /* What was being written may have made it. */
    if (node->writing && !node->full && sim_chance(sim, 50)) {
        node->disk = node->next;
        node->has_file = true;
    }
    node->writing = node->queued = false;
    kmr_vote_queue_set_ticket(&node->outbox, node->ticket + 1);
    empty_outbox(sim, n, UINT64_MAX, false);
    for (unsigned i = 0; i < node->out_count; i++) {
        sim_msg_drop(sim, node->out[i]);
    }
    node->out_count = 0;
    for (; node->in_count > 0; node->in_count--) {
        sim_msg_drop(sim, node->in[node->in_head].msg);
        node->in_head = (node->in_head + 1) % SIM_IN;
    }
    for (unsigned i = 0; i < SIM_LATER; i++) {
        if (node->later[i].kind == SIM_LATER_STRAY ||
            node->later[i].kind == SIM_LATER_DIRECT) {
            sim_msg_drop(sim, node->later[i].a);
        }
        if (node->later[i].kind != SIM_LATER_LATE) {
            node->later[i].kind = SIM_LATER_NONE;
        }
    }
    /* libvirtd, or QEMU, has the order already, perhaps. */
    if (node->virt.at_ms != 0 && node->virt.outcome != SIM_HANGS) {
        may_come_late(sim, n,
                      (struct sim_later){ .a = node->virt.inst,
                                          .order = node->virt.order,
                                          .peer = node->virt.peer });
    }
    memset(&node->virt, 0, sizeof(node->virt));
    memset(&node->life, 0, sizeof(node->life));
    if (node->command.order != KMR_COMMAND_NONE && !node->command.hangs) {
        may_come_late(sim, n,
                      (struct sim_later){ .a = node->command.inst,
                                          .order = node->command.order,
                                          .generation =
                                              node->command.generation,
                                          .peer = node->command.peer });
    }
    node->command.order = KMR_COMMAND_NONE;
    node->news_count = 0;
    node->group.joined = false;
    node->status_ms = node->poll_ms = 0;
    sim_group_changed(sim, n);
    sim_beats_changed(sim);
}

static void load(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_consensus *agreed = &node->pair.consensus;
    const struct sim_disk *disk = &node->disk;
    struct kmr_event event = { .type = KMR_EVENT_ADOPT };
    bool pid = false;
    int inst = -1;

    if (node->has_file) {
        agreed->record = disk->record;
        memcpy(agreed->id, disk->id, sizeof(agreed->id));
        agreed->writes = disk->writes;
        agreed->lost = disk->lost;
        agreed->promised = disk->promised;
        agreed->accepted = disk->accepted;
        agreed->value = disk->value;
        node->pair.disks.seen_instance = disk->seen_instance;
        node->pair.disks.seen_epoch = disk->seen_epoch;
    }
    if (node->has_file && disk->boot == node->boot) {
        memcpy(node->pair.down_id, disk->down_id, sizeof(disk->down_id));
        strcpy(node->pair.disks.last_node, disk->last_peer);
        node->pair.want = disk->want;
        node->pair.nonpromotable = disk->alone;
        memcpy(node->life.abandoned, disk->late, sizeof(disk->late));
        node->pair.phase =
            disk->want == KMR_WANT_STOPPED ? KMR_PHASE_STOPPED : KMR_PHASE_IDLE;
        inst = sim_inst_index(sim, disk->instance);
        pid = disk->pid;
        if (node->has_unsaved) {
            kmr_process_restore(&node->life, &node->unsaved, disk->writes,
                                disk->instance);
        }
        if (node->life.unsaved) {
            node->pair.want = node->pid_want;
            node->pair.nonpromotable = node->pid_alone;
            node->pair.phase = node->pid_want == KMR_WANT_STOPPED
                                   ? KMR_PHASE_STOPPED
                                   : KMR_PHASE_IDLE;
            inst = -1;
        }
    }
    if (node->qemu >= 0 && node->qemu == node->run_inst - 1) {
        inst = node->qemu; /* /run/kemari and its process tell */
        if (sim->world != SIM_PAIR) {
            node->pair.want = node->pid_want;
            node->pair.nonpromotable = node->pid_alone;
            node->pair.phase = node->pid_want == KMR_WANT_STOPPED
                                   ? KMR_PHASE_STOPPED
                                   : KMR_PHASE_IDLE;
        }
    }
    if (node->run_inst != 0) {
        inst = node->run_inst - 1; /* the state file may be lost, or old */
        pid = node->run_pid;
    }
    if (inst < 0 || (!sim->insts[inst].exists && pid)) {
        return;
    }
    sim_inst_id(sim, inst, event.adopt.id);
    node->poll_ms = sim->now_ms + 500;
    sim_adopt(sim, n, &event);
}

void sim_set_disks(struct sim *sim, unsigned n)
{
    struct kmr_disks *disks = &sim->node[n].pair.disks;

    disks->replicated = sim->own;
    disks->reserved = sim->reserved;
    kmr_text_set(disks->origin, sizeof(disks->origin), sim->node[0].name);
}

void sim_kemarid_start(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    node->back_ms = 0;
    if (!node->power || node->kemarid) {
        return;
    }
    sim_say(sim, "%s kemarid starts", node->name);
    node->kemarid = true;
    node->lives++;
    kmr_pair_init(&node->pair, "vm0", node->name, node->boot);
    sim_set_disks(sim, n);
    memset(&node->group, 0, sizeof(node->group));
    node->group.nodeid = n + 1;
    memset(node->said, 0, sizeof(node->said));
    memset(&node->handed, 0, sizeof(node->handed));
    node->changed = true;
    node->kill_ms = 0;
    node->tick_ms = 0;
    node->checked = 0;
    for (unsigned m = 0; m < sim->nodes; m++) {
        if (sim->op.fence_ms[m] != 0 || sim->now_ms < sim->op.sure_ms[m]) {
            sim_fencing_begins(sim, n, m, true);
        }
    }
    load(sim, n);
    sim_group_changed(sim, n);
}

void sim_kemarid_leave(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    sim_say(sim, "%s kemarid is to end", node->name);
    node->leave_ms = sim->now_ms + 2000;
    sim_event(sim, n, KMR_EVENT_LEAVE);
    node->status_ms = sim->now_ms;
}

void sim_kemarid_left(struct sim *sim, unsigned n)
{
    sim_kemarid_stop(sim, n);
    sim->node[n].back_ms = sim->now_ms + sim_delay(sim, 50, 8000);
}

/* ---- the node ---- */

void sim_power_off(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    if (!node->power) {
        return;
    }
    sim_say(sim, "%s loses power", node->name);
    if (node->qemu >= 0) {
        sim_qemu_dies(sim, node->qemu, false);
    }
    sim_kemarid_stop(sim, n);
    memset(node->later, 0, sizeof(node->later));
    node->run_inst = 0;
    node->has_unsaved = false;
    node->power = false;
    node->back_ms = node->kill_ms = 0;
    node->corosync = 0;
    sim_links_changed(sim, true);
    sim_repl_changed(sim);
}

void sim_power_on(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    node->boot_ms = 0;
    if (node->power) {
        return;
    }
    node->boot++;
    node->power = true;
    node->mute = false;
    sim_say(sim, "%s boots", node->name);
    node->corosync = (uint8_t)(1u << n);
    node->alone = sim->world == SIM_ALONE && sim->nodes == 2;
    node->back_ms = sim->now_ms + sim_delay(sim, 10, 2000);
    sim_links_changed(sim, false);
    sim_repl_changed(sim);
}
