/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The discrete-event scheduler, which advances the virtual time. See
 * scheduler.h.
 */
#include "scheduler.h"

#include "command.h"
#include "corosync.h"
#include "daemon.h"
#include "faults.h"
#include "heartbeat.h"
#include "libvirt.h"
#include "node.h"
#include "pacemaker.h"
#include "qemu.h"
#include "qmp.h"
#include "receive.h"
#include "replica.h"
#include "stream.h"
#include "world.h"

enum task {
    NOTHING,
    MEMBERSHIP,
    PACEMAKER,
    FAULT,
    SEQUENCE,
    DELIVER,
    QMP_EVENT,
    COMMAND,
    LIBVIRT,
    PROCESS,
    STORE,
    STATE_WRITTEN,
    TICK,
    STATUS,
    POLL,
    SAMPLE,
    KILL,
    BOOT,
    DAEMON_START,
    DAEMON_EXIT,
    DEFERRED,
    QEMU
};

struct next {
    uint64_t at_ms;
    enum task task;
    unsigned n;
    int index;
};

void sim_scheduler_defer(struct sim *sim, unsigned n,
                         const struct sim_deferred *entry)
{
    for (unsigned i = 0; i < SIM_DEFERRED_MAX; i++) {
        if (sim->node[n].deferred[i].kind == SIM_DEFERRED_NONE) {
            sim->node[n].deferred[i] = *entry;
            return;
        }
    }
    sim_world_fail(sim, "%s: too many deferred tasks", sim->node[n].name);
}

/*
 * Makes this task the next one if it is the earliest so far. Of tasks with the
 * same time, the first one offered wins.
 */
static void earliest(struct next *next, uint64_t at_ms, enum task task,
                     unsigned n, int index)
{
    if (at_ms != 0 && (next->task == NOTHING || at_ms < next->at_ms)) {
        next->at_ms = at_ms;
        next->task = task;
        next->n = n;
        next->index = index;
    }
}

/*
 * Returns when the pair's timer fires. As in kemarid, that is at least 5 ms
 * after its last step.
 */
static uint64_t tick_ms(const struct sim_node *node)
{
    uint64_t when = kmr_pair_deadline(&node->pair);

    return when == 0 || when > node->tick_ms ? when : node->tick_ms;
}

static void find_next_on_node(struct sim *sim, struct next *next, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    earliest(next, node->boot_ms, BOOT, n, 0);
    if (!node->power) {
        return;
    }
    earliest(next, node->restart_ms, DAEMON_START, n, 0);
    earliest(next, node->kill_ms, KILL, n, 0);
    for (int i = 0; i < SIM_DEFERRED_MAX; i++) {
        if (node->deferred[i].kind != SIM_DEFERRED_NONE) {
            earliest(next, node->deferred[i].at_ms, DEFERRED, n, i);
        }
    }
    if (node->qemu >= 0) {
        earliest(next, sim_stream_next_ms(sim, &sim->insts[node->qemu]), QEMU,
                 n, node->qemu);
    }
    if (!node->kemarid) {
        return;
    }
    earliest(next, node->leave_ms, DAEMON_EXIT, n, 0);
    if (node->in_count > 0) {
        earliest(next, node->in[node->in_head].at_ms, DELIVER, n, 0);
    }
    if (node->out_count > 0 && sim_corosync_can_multicast(sim, n)) {
        earliest(next, node->out_ms, SEQUENCE, n, 0);
    }
    if (node->report_count > 0 && !node->unresponsive) {
        earliest(next, node->reports[0].at_ms, QMP_EVENT, n, 0);
    }
    if (node->pending.command != KMR_COMMAND_NONE) {
        earliest(next, node->pending.at_ms, COMMAND, n, 0);
    }
    earliest(next, node->virt.at_ms, LIBVIRT, n, 0);
    earliest(next, node->process.due_ms, PROCESS, n, 0);
    earliest(next, node->replica.due_ms, STORE, n, 0);
    if (node->writing) {
        earliest(next, node->write_ms, STATE_WRITTEN, n, 0);
    }
    earliest(next, tick_ms(node), TICK, n, 0);
    earliest(next, node->status_ms, STATUS, n, 0);
    earliest(next, node->stall.sample_ms, SAMPLE, n, 0);
    if (node->qemu >= 0) {
        earliest(next, node->poll_ms, POLL, n, 0);
    }
}

static void find_next(struct sim *sim, struct next *next)
{
    next->task = NOTHING;
    earliest(next, sim->reform_ms, MEMBERSHIP, 0, 0);
    for (unsigned n = 0; n < sim->nodes; n++) {
        find_next_on_node(sim, next, n);
    }
    earliest(next, sim->pcmk.at_ms, PACEMAKER, 0, 0);
    if (!sim->faults.quiet) {
        earliest(next, sim->faults.at_ms, FAULT, 0, 0);
    }
}

static void run_deferred(struct sim *sim, unsigned n, int index)
{
    struct sim_deferred item = sim->node[n].deferred[index];

    sim->node[n].deferred[index].kind = SIM_DEFERRED_NONE;
    switch (item.kind) {
    case SIM_DEFERRED_NONE:
        break;
    case SIM_DEFERRED_FENCED:
        if (sim->node[n].kemarid) {
            sim_receive_fenced(sim, n, (unsigned)item.subject);
        }
        break;
    case SIM_DEFERRED_FENCING:
        if (sim->node[n].kemarid) {
            sim_receive_fencing_begun(sim, n, (unsigned)item.subject,
                                      item.peer != 0);
        }
        break;
    case SIM_DEFERRED_REORDERED:
        if (sim->node[n].kemarid) {
            sim_receive_message(sim, n, item.subject);
        }
        sim_corosync_unref(sim, item.subject);
        break;
    case SIM_DEFERRED_DATAGRAM:
        if (sim->node[n].kemarid) {
            sim_receive_datagram(sim, n, item.subject);
        }
        sim_corosync_unref(sim, item.subject);
        break;
    case SIM_DEFERRED_HEARTBEAT:
        if (sim->node[n].kemarid) {
            sim_heartbeat_check(sim, n, (unsigned)item.subject, item.peer != 0);
        }
        break;
    case SIM_DEFERRED_EXITED:
        if (sim->node[n].kemarid &&
            (sim->node[n].process.stage == KMR_PROCESS_PAUSED ||
             sim->node[n].process.stage == KMR_PROCESS_ACTIVE) &&
            sim_qemu_find(sim, sim->node[n].pair.instance) == item.subject) {
            sim_libvirt_process_event(sim, n, KMR_PROCESS_EVENT_EXITED);
        }
        break;
    case SIM_DEFERRED_HANGS:
        if (sim->node[n].kemarid &&
            sim_qemu_find(sim, sim->node[n].pair.instance) == item.subject) {
            sim_daemon_event(sim, n, KMR_EVENT_DISCONNECTED);
        }
        break;
    case SIM_DEFERRED_RESUME:
        sim_libvirt_resume(sim, item.subject);
        break;
    case SIM_DEFERRED_COMMAND:
        sim_command_execute_late(sim, n, &item);
        break;
    }
}

static void run_task(struct sim *sim, const struct next *next)
{
    struct sim_node *node = &sim->node[next->n];

    switch (next->task) {
    case NOTHING:
        break;
    case MEMBERSHIP:
        sim_corosync_reform(sim);
        break;
    case PACEMAKER:
        sim_pacemaker_run(sim);
        break;
    case FAULT:
        sim_faults_inject(sim);
        break;
    case SEQUENCE:
        sim_corosync_multicast(sim, next->n);
        break;
    case DELIVER:
        sim_receive_next(sim, next->n);
        break;
    case QMP_EVENT:
        sim_qmp_deliver(sim, next->n);
        break;
    case COMMAND:
        sim_command_complete(sim, next->n);
        break;
    case LIBVIRT:
        sim_libvirt_complete(sim, next->n);
        break;
    case PROCESS:
        sim_libvirt_process_event(sim, next->n, KMR_PROCESS_EVENT_TIMER);
        break;
    case STORE:
        sim_replica_complete(sim, next->n);
        break;
    case STATE_WRITTEN:
        sim_daemon_write_done(sim, next->n);
        break;
    case TICK:
        sim_daemon_tick(sim, next->n);
        break;
    case STATUS:
        sim_corosync_send_status(sim, next->n);
        if (!node->unresponsive) {
            sim_libvirt_kill_abandoned(sim, next->n);
        }
        break;
    case POLL:
        sim_qmp_poll(sim, next->n);
        break;
    case SAMPLE:
        sim_stall_sample(sim, next->n);
        break;
    case KILL:
        node->kill_ms = 0;
        sim_qemu_exit(sim, node->kill, true);
        break;
    case BOOT:
        sim_node_power_on(sim, next->n);
        break;
    case DAEMON_EXIT:
        sim_daemon_finish_shutdown(sim, next->n);
        break;
    case DAEMON_START:
        sim_daemon_start(sim, next->n);
        break;
    case DEFERRED:
        run_deferred(sim, next->n, next->index);
        break;
    case QEMU:
        sim_stream_step(sim, next->index);
        break;
    }
}

bool sim_scheduler_step(struct sim *sim)
{
    struct next next;

    find_next(sim, &next);
    if (next.task == NOTHING) {
        return false;
    }
    if (next.at_ms > sim->now_ms) {
        sim->now_ms = next.at_ms;
    }
    sim->steps++;
    run_task(sim, &next);
    return true;
}

bool sim_scheduler_run(struct sim *sim, uint64_t ms)
{
    uint64_t end_ms = sim->now_ms + ms;
    struct next next;

    while (sim->failure[0] == '\0') {
        find_next(sim, &next);
        if (next.task == NOTHING || next.at_ms > end_ms) {
            sim->now_ms = end_ms;
            return true;
        }
        sim_scheduler_step(sim);
    }
    return false;
}
