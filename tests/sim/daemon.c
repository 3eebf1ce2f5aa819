/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The model of kemarid/daemon: effects, the state file, timers and restarts.
 * See daemon.h.
 */
#include "daemon.h"

#include <string.h>

#include "agent.h"
#include "command.h"
#include "core/message.h"
#include "core/placement.h"
#include "core/postcopy.h"
#include "core/side_health.h"
#include "core/sync_queue.h"
#include "core/text.h"
#include "corosync.h"
#include "heartbeat.h"
#include "invariants.h"
#include "libvirt.h"
#include "qemu.h"
#include "receive.h"
#include "replica.h"
#include "rng.h"
#include "scheduler.h"
#include "trace.h"
#include "world.h"

#define STATUS_SOON_MS 5
#define STATUS_MS 5000
#define START_WALL_S 1800000000u

/* ---- The state file ---- */

/* Fills in the content that the state file should have now. */
static void snapshot(const struct sim_node *node, struct sim_state_file *ret)
{
    const struct kmr_consensus *consensus = &node->pair.consensus;

    memset(ret, 0, sizeof(*ret));
    ret->record = consensus->record;
    memcpy(ret->id, consensus->id, sizeof(ret->id));
    ret->writes = consensus->writes;
    ret->lost = consensus->lost;
    ret->promised = consensus->promised;
    ret->accepted = consensus->accepted;
    if (consensus->accepted.round != 0) {
        ret->value = consensus->value;
    }
    ret->boot = node->boot;
    ret->want = node->pair.want;
    ret->nonpromotable = node->pair.nonpromotable;
    if (kmr_phase_has_qemu(node->pair.phase)) {
        memcpy(ret->instance, node->pair.instance, sizeof(ret->instance));
    }
    memcpy(ret->down_id, node->pair.down_id, sizeof(ret->down_id));
    ret->seen_instance = node->pair.disks.seen_instance;
    ret->seen_epoch = node->pair.disks.seen_epoch;
    strcpy(ret->last_peer, node->pair.disks.last_node);
    memcpy(ret->abandoned, node->process.abandoned, sizeof(ret->abandoned));
    ret->pid = node->qemu >= 0 && (node->process.stage == KMR_PROCESS_PAUSED ||
                                   node->process.stage == KMR_PROCESS_ACTIVE);
}

static void begin_write(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    node->writing = true;
    node->queued = false;
    node->next = node->submitted;
    node->ticket_writing = node->ticket;
    node->write_ms =
        sim->now_ms +
        (sim->faults.slow_disk
             ? sim_rng_delay(sim, 1, sim_rng_chance(sim, 2) ? 2000 : 80)
             : sim_rng_delay(sim, 1, 6));
}

/*
 * Sends the votes that waited for the writes up to `ticket`, or drops them if
 * the write has failed.
 */
static void flush_votes(struct sim *sim, unsigned n, uint64_t ticket, bool ok)
{
    uintptr_t msg;

    while (kmr_vote_queue_pop(&sim->node[n].votes, ticket, &msg)) {
        if (ok) {
            sim_corosync_send(sim, n, (int)msg);
        } else {
            sim_corosync_unref(sim, (int)msg);
        }
    }
}

void sim_daemon_write_done(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    uint64_t ticket = node->ticket_writing;

    node->writing = false;
    node->process.unsaved = node->disk_full;
    if (node->disk_full) {
        sim_trace_log(sim, "%s cannot write its state file", node->name);
        node->changed = true; /* The next step tries again. */
        node->write_failed = true;
        flush_votes(sim, n, ticket, false);
    } else {
        if (!node->has_file || strcmp(node->disk.id, node->next.id) != 0) {
            node->status_ms = sim->now_ms + STATUS_SOON_MS;
        }
        node->disk = node->next;
        node->has_file = true;
        flush_votes(sim, n, ticket, true);
        kmr_process_write_done(&node->process, ticket, sim->now_ms);
    }
    if (node->queued) {
        begin_write(sim, n);
    }
}

/* Starts or queues a write if the persistent state has changed. */
static void state_write(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct sim_state_file now;

    if (kmr_phase_has_qemu(node->pair.phase)) {
        node->pid_want = node->pair.want;
        node->pid_suspended_until_ms = node->pair.suspended_until_ms;
        node->pid_nonpromotable = node->pair.nonpromotable;
        node->pid_postcopy = kmr_postcopy_persistent(&node->pair);
    }
    snapshot(node, &now);
    if (node->changed || memcmp(&now, &node->submitted, sizeof(now)) != 0) {
        node->submitted = now;
        node->changed = false;
        node->ticket++;
        if (node->writing) {
            node->queued = true;
        } else {
            begin_write(sim, n);
        }
    }
    kmr_vote_queue_set_ticket(&node->votes, node->ticket);
    kmr_process_write_submitted(&node->process, node->ticket);
    if (!node->writing) {
        flush_votes(sim, n, node->ticket, true);
        kmr_process_write_done(&node->process, node->ticket, sim->now_ms);
    }
}

/* ---- Effects ---- */

static void send_effect(struct sim *sim, unsigned n,
                        const struct kmr_effect *effect)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_msg msg;
    int index;

    kmr_message_from_effect(&node->pair, effect, &msg);
    if (effect->type == KMR_EFFECT_DEATH) {
        int inst = sim_qemu_find(sim, effect->id);

        sim_trace_log(sim, "%s announces the death of i%u (%s)", node->name,
                      sim_world_uuid_number(effect->id), effect->reason);
        if (inst >= 0) {
            sim->insts[inst].declared_dead = true;
        }
    }
    index = sim_corosync_encode(sim, n, &msg);
    if (!effect->durable) {
        sim_corosync_send(sim, n, index);
    } else if (!kmr_vote_queue_push(&node->votes, (uintptr_t)index)) {
        sim_world_fail(sim, "%s: too many messages wait for its disk",
                       node->name);
        sim_corosync_unref(sim, index);
    }
}

static void do_effect(struct sim *sim, unsigned n,
                      const struct kmr_effect *effect)
{
    struct sim_node *node = &sim->node[n];

    switch (effect->type) {
    case KMR_EFFECT_COMMAND:
        if (!node->script.hung) {
            sim_command_submit(sim, n, effect);
        }
        break;
    case KMR_EFFECT_KILL:
        if (!node->script.hung) {
            sim_libvirt_process_event(sim, n,
                                      effect->retire ? KMR_PROCESS_EVENT_RETIRE
                                                     : KMR_PROCESS_EVENT_KILL);
        }
        break;
    case KMR_EFFECT_STORE:
        sim_replica_submit(sim, n);
        break;
    case KMR_EFFECT_PROBE:
        sim_stall_probe(sim, n, effect->tag);
        break;
    case KMR_EFFECT_PAXOS:
    case KMR_EFFECT_DEATH:
    case KMR_EFFECT_FROZEN:
    case KMR_EFFECT_INVITE:
    case KMR_EFFECT_READY:
    case KMR_EFFECT_REFUSE:
    case KMR_EFFECT_DROP:
    case KMR_EFFECT_JOIN:
    case KMR_EFFECT_DISMISS:
    case KMR_EFFECT_HANDOVER:
    case KMR_EFFECT_TAKEOVER:
        send_effect(sim, n, effect);
        break;
    case KMR_EFFECT_TRANSITION:
    case KMR_EFFECT_LOG:
        sim_trace_pair(sim, n, effect);
        break;
    case KMR_EFFECT_PERSIST:
        break; /* state_write() follows each step. */
    case KMR_EFFECT_BUG:
        sim_world_fail(sim, "%s: BUG: %s -> %s: %s", node->name,
                       kmr_phase_text(effect->from), kmr_phase_text(effect->to),
                       effect->reason);
        break;
    }
}

/* One buffer is enough: effects only schedule work, so steps never nest. */
static struct kmr_effects effects;

static void step(struct sim *sim, unsigned n, struct kmr_event *event)
{
    struct sim_node *node = &sim->node[n];
    enum kmr_phase phase = node->pair.phase;
    enum kmr_want want = node->pair.want;
    enum kmr_run_state run = node->pair.fault.run;
    bool unmanaged = node->pair.unmanaged;
    bool draining = node->pair.drain_ms != 0;
    uint64_t spare_digest = kmr_message_spare_digest(&node->pair);
    uint64_t side_digest = kmr_side_health_digest(&node->pair);

    event->now_ms = sim->now_ms;
    node->pair.spare.permanent = sim->permanent_spare;
    kmr_pair_step(&node->pair, event, &effects);
    for (unsigned i = 0; i < effects.count; i++) {
        do_effect(sim, n, &effects.list[i]);
    }
    state_write(sim, n);
    node->tick_ms = sim->now_ms + 5;
    if ((node->pair.phase != phase || node->pair.want != want ||
         node->pair.fault.run != run || node->pair.unmanaged != unmanaged ||
         event->type == KMR_EVENT_REPLICA ||
         spare_digest != kmr_message_spare_digest(&node->pair) ||
         side_digest != kmr_side_health_digest(&node->pair) ||
         draining != (node->pair.drain_ms != 0)) &&
        (node->status_ms == 0 ||
         node->status_ms > sim->now_ms + STATUS_SOON_MS)) {
        node->status_ms = sim->now_ms + STATUS_SOON_MS;
    }
    if (node->leave_ms != 0 && kmr_pair_has_left(&node->pair)) {
        node->leave_ms = sim->now_ms;
    }
    /* A switch is too short for most faults, so many are aimed at it. */
    if (sim->faults.spares && !sim->faults.quiet && !sim->scripted &&
        node->pair.spare.choice.stage >= KMR_SPARE_SWITCHING &&
        sim_rng_chance(sim, 3)) {
        sim->faults.at_ms = sim->now_ms + 1;
    }
    sim_agent_latch_promote(sim, n);
    sim_invariants_check_step(sim, n, event, &effects);
    sim_stall_check_step(sim, n, &effects);
}

/* Serves the queue of standbys, in which this VM is the only one. */
static void place(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    const struct kmr_sync_queue queue = { .group = &node->group,
                                          .limits = node->load };
    struct kmr_event event;

    kmr_sync_queue_event(&queue, &node->pair, &event);
    sim_world_new_uuid(sim, event.fresh);
    step(sim, n, &event);
}

void sim_daemon_step(struct sim *sim, unsigned n, struct kmr_event *event)
{
    struct kmr_override override = { .wall_s = (uint32_t)(START_WALL_S +
                                                          sim->now_ms / 1000),
                                     .nodeid = SIM_NODEID(n) };

    if (event->type == KMR_EVENT_INVITE) {
        event->invite.load = sim->node[n].load;
    }
    if (event->type == KMR_EVENT_FORCE_BOOT) {
        event->force_boot.override = override;
    } else if (event->type == KMR_EVENT_FORCE_QUORUM) {
        event->force_quorum = override;
    }
    sim_world_new_uuid(sim, event->fresh);
    step(sim, n, event);
    if (!sim->in_site &&
        kmr_sync_queue_is_waiting(&sim->node[n].pair, &sim->node[n].load)) {
        place(sim, n);
    }
}

void sim_daemon_event(struct sim *sim, unsigned n, enum kmr_event_type type)
{
    struct kmr_event event = { .type = type };

    kmr_text_set(event.reason, sizeof(event.reason), "requested");
    sim_daemon_step(sim, n, &event);
}

void sim_daemon_tick(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    if (sim->now_ms >= node->ticks_since_ms + 1000) {
        node->ticks_since_ms = sim->now_ms;
        node->ticks = 0;
    }
    if (++node->ticks > 100) {
        sim_world_fail(sim, "%s: the timer spins in %s", node->name,
                       kmr_phase_text(node->pair.phase));
    }
    sim_daemon_event(sim, n, KMR_EVENT_TICK);
}

/* ---- Start and exit ---- */

/* A command may still be executed after its kemarid has exited. */
static void maybe_execute_late(struct sim *sim, unsigned n,
                               struct sim_deferred late)
{
    if (sim_rng_chance(sim, 50)) {
        late.kind = SIM_DEFERRED_COMMAND;
        late.at_ms = sim->now_ms + sim_rng_delay(sim, 1, 3000);
        sim_scheduler_defer(sim, n, &late);
    }
}

void sim_daemon_kill(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    if (!node->kemarid) {
        return;
    }
    sim_trace_log(sim, "%s kemarid exits", node->name);
    sim_replica_interrupt(sim, n);
    node->kemarid = false;
    node->leave_ms = 0;
    node->run_inst = kmr_phase_has_qemu(node->pair.phase)
                         ? sim_qemu_find(sim, node->pair.instance) + 1
                         : 0;
    node->run_pid = node->qemu >= 0 && node->qemu == node->run_inst - 1;
    node->has_unsaved = node->process.unsaved;
    if (node->has_unsaved) {
        node->unsaved.writes = node->pair.consensus.writes;
        memcpy(node->unsaved.abandoned, node->process.abandoned,
               sizeof(node->process.abandoned));
        node->pid_want = node->pair.want;
        node->pid_suspended_until_ms = node->pair.suspended_until_ms;
        node->pid_nonpromotable = node->pair.nonpromotable;
        node->pid_postcopy = kmr_postcopy_persistent(&node->pair);
    }
    /* A write in progress may have reached the disk. */
    if (node->writing && !node->disk_full && sim_rng_chance(sim, 50)) {
        node->disk = node->next;
        node->has_file = true;
    }
    node->writing = node->queued = false;
    kmr_vote_queue_set_ticket(&node->votes, node->ticket + 1);
    flush_votes(sim, n, UINT64_MAX, false);
    for (unsigned i = 0; i < node->out_count; i++) {
        sim_corosync_unref(sim, node->out[i]);
    }
    node->out_count = 0;
    for (; node->in_count > 0; node->in_count--) {
        sim_corosync_unref(sim, node->in[node->in_head].msg);
        node->in_head = (node->in_head + 1) % SIM_RECV_QUEUE;
    }
    for (unsigned i = 0; i < SIM_DEFERRED_MAX; i++) {
        if (node->deferred[i].kind == SIM_DEFERRED_REORDERED ||
            node->deferred[i].kind == SIM_DEFERRED_DATAGRAM) {
            sim_corosync_unref(sim, node->deferred[i].subject);
        }
        if (node->deferred[i].kind != SIM_DEFERRED_COMMAND) {
            node->deferred[i].kind = SIM_DEFERRED_NONE;
        }
    }
    /* libvirtd or QEMU may already have received the command. */
    if (node->virt.at_ms != 0 && node->virt.outcome != SIM_HANGS) {
        maybe_execute_late(sim, n,
                           (struct sim_deferred){ .subject = node->virt.inst,
                                                  .command = node->virt.command,
                                                  .peer = node->virt.peer });
    }
    memset(&node->virt, 0, sizeof(node->virt));
    memset(&node->process, 0, sizeof(node->process));
    if (node->pending.command != KMR_COMMAND_NONE && !node->pending.hangs) {
        maybe_execute_late(sim, n,
                           (struct sim_deferred){
                               .subject = node->pending.inst,
                               .command = node->pending.command,
                               .generation = node->pending.generation,
                               .peer = node->pending.peer });
    }
    node->pending.command = KMR_COMMAND_NONE;
    node->report_count = 0;
    node->group.joined = false;
    node->status_ms = node->poll_ms = 0;
    sim_corosync_group_changed(sim, n);
    sim_heartbeat_links_changed(sim);
}

/* Reads the state file and the pid file, and adopts a running QEMU. */
static void load_state(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_consensus *consensus = &node->pair.consensus;
    const struct sim_state_file *disk = &node->disk;
    struct kmr_event event = { .type = KMR_EVENT_ADOPT };
    bool pid = false;
    int inst = -1;

    if (node->has_file) {
        consensus->record = disk->record;
        memcpy(consensus->id, disk->id, sizeof(consensus->id));
        consensus->writes = disk->writes;
        consensus->lost = disk->lost;
        consensus->promised = disk->promised;
        consensus->accepted = disk->accepted;
        consensus->value = disk->value;
        node->pair.disks.seen_instance = disk->seen_instance;
        node->pair.disks.seen_epoch = disk->seen_epoch;
    }
    if (node->has_file && disk->boot == node->boot) {
        memcpy(node->pair.down_id, disk->down_id, sizeof(disk->down_id));
        strcpy(node->pair.disks.last_node, disk->last_peer);
        node->pair.want = disk->want;
        node->pair.nonpromotable = disk->nonpromotable;
        memcpy(node->process.abandoned, disk->abandoned,
               sizeof(disk->abandoned));
        node->pair.phase =
            disk->want == KMR_WANT_STOPPED ? KMR_PHASE_STOPPED : KMR_PHASE_IDLE;
        inst = sim_qemu_find(sim, disk->instance);
        pid = disk->pid;
        if (node->has_unsaved) {
            kmr_process_restore(&node->process, &node->unsaved, disk->writes,
                                disk->instance);
        }
        if (node->process.unsaved) {
            node->pair.want = node->pid_want;
            node->pair.nonpromotable = node->pid_nonpromotable;
            node->pair.phase = node->pid_want == KMR_WANT_STOPPED
                                   ? KMR_PHASE_STOPPED
                                   : KMR_PHASE_IDLE;
            inst = -1;
        }
    }
    if (node->qemu >= 0 && node->qemu == node->run_inst - 1) {
        inst = node->qemu; /* The pid file names a live process. */
        if (sim->kind != SIM_PROMOTABLE) {
            node->pair.want = node->pid_want;
            node->pair.nonpromotable = node->pid_nonpromotable;
            node->pair.phase = node->pid_want == KMR_WANT_STOPPED
                                   ? KMR_PHASE_STOPPED
                                   : KMR_PHASE_IDLE;
        }
    }
    if (node->run_inst != 0) {
        inst = node->run_inst - 1; /* The state file may be lost or stale. */
        pid = node->run_pid;
    }
    if (inst < 0 || (!sim->insts[inst].exists && pid)) {
        return;
    }
    node->pair.suspended_until_ms = node->pid_suspended_until_ms;
    node->pair.postcopy = node->pid_postcopy;
    sim_qemu_uuid(sim, inst, event.adopt.id);
    node->poll_ms = sim->now_ms + 500;
    sim_libvirt_adopt(sim, n, &event);
}

void sim_daemon_set_disks(struct sim *sim, unsigned n)
{
    struct kmr_disks *disks = &sim->node[n].pair.disks;

    disks->replicated = sim->replicated;
    disks->reserved = sim->reserved;
    kmr_text_set(disks->origin, sizeof(disks->origin),
                 sim->node[sim->origin].name);
}

void sim_daemon_start(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    node->restart_ms = 0;
    if (!node->power || node->kemarid) {
        return;
    }
    sim_trace_log(sim, "%s kemarid starts", node->name);
    node->kemarid = true;
    node->incarnation++;
    kmr_pair_init(&node->pair, "vm0", node->name, node->boot);
    sim_daemon_set_disks(sim, n);
    memset(&node->group, 0, sizeof(node->group));
    node->group.nodeid = n + 1;
    memset(node->peer_status, 0, sizeof(node->peer_status));
    memset(&node->submitted, 0, sizeof(node->submitted));
    node->changed = true;
    node->kill_ms = 0;
    node->tick_ms = 0;
    node->checked = 0;
    for (unsigned m = 0; m < sim->nodes; m++) {
        if (sim->pcmk.fence_ms[m] != 0 ||
            sim->now_ms < sim->pcmk.confirm_ms[m]) {
            sim_receive_fencing_begun(sim, n, m, true);
        }
    }
    sim_stall_start(sim, n);
    load_state(sim, n);
    sim_corosync_group_changed(sim, n);
}

void sim_daemon_begin_shutdown(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    sim_trace_log(sim, "%s kemarid begins a graceful shutdown", node->name);
    node->leave_ms = sim->now_ms + 2000;
    sim_daemon_event(sim, n, KMR_EVENT_LEAVE);
    node->status_ms = sim->now_ms;
}

void sim_daemon_finish_shutdown(struct sim *sim, unsigned n)
{
    sim_daemon_kill(sim, n);
    sim->node[n].restart_ms = sim->now_ms + sim_rng_delay(sim, 50, 8000);
}
