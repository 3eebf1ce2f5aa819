/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Each kemarid broadcasts the status of all VMs periodically and after a
 * change. This file builds those messages, caches the ones received, and merges
 * them into one cluster-wide view of a VM.
 *
 * The view prefers the report of the owner, the node that runs the guest. If
 * two nodes report as owners, the one with the newer ownership record (the
 * higher generation, core/ownership_record.h) counts. The statistics come from
 * the engine, the checkpointing code in QEMU.
 */
#include "daemon/status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/loop.h"
#include "core/cost_meter.h"
#include "core/disks.h"
#include "core/group.h"
#include "core/message.h"
#include "core/postcopy.h"
#include "core/suspension.h"
#include "core/sync_progress.h"
#include "core/vm_state.h"
#include "daemon/broadcast.h"
#include "daemon/disk_report.h"
#include "daemon/node_load.h"
#include "daemon/persist.h"
#include "daemon/qemu_binary.h"
#include "daemon/replica_mismatch.h"
#include "hypervisor/smc.h"

#define COALESCE_MS 5u /* Changes within this time share a message. */

struct kmr_status {
    struct kmr_qmp_status engine; /* the last reply to query-kemari */
    uint64_t engine_ms;           /* when it arrived */
    struct kmr_sync_progress progress;
    struct kmr_cost_meter meter;
    struct kmr_network_report network, spare_network;
    char spare_address[KMR_NODE_MAX];
    struct kmr_transport_status transport;
    int period_ms; /* of the stream; -1 if an earlier kemarid has started it */
    uint64_t compared; /* bytes that the resync had compared at the last poll */
    struct kmr_pair_status *members[KMR_GROUP_MAX]; /* as in group.members */
};

static void update_transport(struct kmr_vm *vm)
{
    const struct kmr_qmp_status *engine = &vm->status->engine;
    struct kmr_transport_status before = vm->status->transport, now = { 0 };

    if (engine->role == KMR_ENGINE_ROLE_PRIMARY &&
        (engine->state == KMR_ENGINE_SYNCING ||
         engine->state == KMR_ENGINE_IN_SYNC ||
         engine->state == KMR_ENGINE_PROTECTED)) {
        now = kmr_smc_transport(vm->proc.pid);
    }
    if (now.fallback && now.fallback != before.fallback) {
        qb_log(LOG_WARNING, "pair %s: the stream uses TCP instead of SMC-R: %s",
               vm->pair.vm, kmr_smc_fallback_text(now.fallback));
    }
    if (now.used != before.used) {
        kmr_status_schedule(vm->daemon);
    }
    vm->status->transport = now;
}

static void update_cost(struct kmr_status *status, uint32_t link_mbit)
{
    const struct kmr_qmp_status *engine = &status->engine;
    const struct kmr_cost_totals totals = {
        .time_ms = status->engine_ms,
        .bytes = engine->bytes,
        .frozen_us = engine->frozen_us,
    };

    if (engine->state == KMR_ENGINE_PROTECTED) {
        kmr_cost_meter_update(&status->meter, totals);
        status->meter.cost.link_mbit = link_mbit;
    } else {
        status->meter = (struct kmr_cost_meter){ 0 };
    }
}

void kmr_status_set_engine(struct kmr_vm *vm,
                           const struct kmr_qmp_status *status,
                           uint32_t link_mbit)
{
    struct kmr_verify_status verify;

    /* Log the disks' changes. Broadcast them, or a resync's progress, soon. */
    if (kmr_pair_owns(&vm->pair) &&
        kmr_disk_report_changes(vm, &vm->status->engine.disks,
                                &status->disks)) {
        kmr_status_schedule(vm->daemon);
    }
    kmr_mismatch_status(vm, &verify);
    vm->pair.demand.mismatched = verify.mismatch_bytes != 0;
    vm->status->engine = *status;
    vm->status->engine_ms = kmr_now_ms();
    update_transport(vm);
    update_cost(vm->status, link_mbit);
}

void kmr_status_set_network(struct kmr_vm *vm,
                            const struct kmr_network_report *report,
                            const struct kmr_network_report *spare_report)
{
    vm->status->network = *report;
    vm->status->spare_network = *spare_report;
}

void kmr_status_set_spare_address(struct kmr_vm *vm, const char *address)
{
    kmr_text_set(vm->status->spare_address, KMR_NODE_MAX, address);
}

void kmr_status_report_period(struct kmr_vm *vm)
{
    char text[96];

    vm->status->period_ms = (int)vm->config.checkpoint_period_ms;
    if (vm->config.checkpoint_period_ms &&
        !kmr_migration_uses_postcopy(vm->pair.migration)) {
        snprintf(text, sizeof(text),
                 "output waits for a checkpoint every %u ms "
                 "(checkpoint_period_ms)",
                 vm->config.checkpoint_period_ms);
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "checkpoints", "periodic",
                            text);
    }
}

void kmr_status_reset_progress(struct kmr_vm *vm)
{
    vm->status->progress = (struct kmr_sync_progress){ 0 };
}

/* This counts bytes: 1 % of a large disk may take longer than sync_stall_ms. */
static bool resync_advanced(struct kmr_vm *vm)
{
    struct kmr_status *status = vm->status;
    const struct kmr_disk_list *disks = &status->engine.disks;
    uint64_t before = status->compared;

    status->compared = 0;
    for (unsigned i = 0; i < disks->count; i++) {
        status->compared += disks->list[i].done;
    }
    return status->compared != before;
}

bool kmr_status_update_progress(struct kmr_vm *vm,
                                const struct kmr_qmp_migration *migration)
{
    struct kmr_sync_progress *progress = &vm->status->progress;
    bool memory_advanced;

    kmr_sync_progress_update(progress, kmr_now_ms(), migration->percent,
                             migration->ram_bytes, &vm->status->engine.disks);
    memory_advanced =
        kmr_sync_progress_add_sent(progress, migration->sent_bytes);
    if (kmr_postcopy_is_serving(&vm->pair)) {
        kmr_status_schedule(vm->daemon);
    }
    return resync_advanced(vm) || memory_advanced;
}

void kmr_status_set_member(struct kmr_vm *vm, unsigned member,
                           const struct kmr_pair_status *status)
{
    struct kmr_pair_status **view = &vm->status->members[member];

    if (!status) {
        free(*view);
        *view = NULL;
    } else if (*view || (*view = malloc(sizeof(**view)))) {
        **view = *status;
    }
}

const struct kmr_pair_status *kmr_status_of_member(const struct kmr_vm *vm,
                                                   unsigned member)
{
    return vm->status->members[member];
}

const char *kmr_status_resource(const struct kmr_vm *vm)
{
    for (unsigned i = 0; !vm->resource[0] && i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *status = vm->status->members[i];

        if (status && status->resource[0]) {
            return status->resource;
        }
    }
    return vm->resource;
}

const struct kmr_pair_status *kmr_status_of_instance(const struct kmr_vm *vm,
                                                     const char *id)
{
    for (unsigned i = 0; id[0] && i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *status = vm->status->members[i];

        if (status && strcmp(status->instance, id) == 0) {
            return status;
        }
    }
    return NULL;
}

const char *kmr_status_spare_state(const struct kmr_spare_status *spare)
{
    enum kmr_spare_stage stage = spare->choice.stage;

    if (stage == KMR_SPARE_NONE || stage == KMR_SPARE_JOINING) {
        return NULL;
    }
    if (!spare->connected && stage != KMR_SPARE_SWITCHING) {
        return spare->percent != 0 || stage == KMR_SPARE_FOLLOWING
                   ? "disconnected"
                   : kmr_spare_stage_text(KMR_SPARE_INVITED);
    }
    return kmr_spare_stage_text(stage);
}

static void copy_quantiles(struct kmr_quantiles *to,
                           const struct kmr_qmp_quantiles *from)
{
    to->p50 = from->p50;
    to->p95 = from->p95;
    to->p99 = from->p99;
    to->max = from->max;
}

bool kmr_status_get_stream(const struct kmr_vm *vm,
                           struct kmr_status_stream *ret)
{
    const struct kmr_qmp_status *engine = &vm->status->engine;

    if (vm->pair.phase != KMR_PHASE_PROTECTED ||
        engine->role != KMR_ENGINE_ROLE_PRIMARY ||
        engine->state != KMR_ENGINE_PROTECTED) {
        return false;
    }
    copy_quantiles(&ret->hold_us, &engine->hold_us);
    ret->bytes = engine->bytes;
    ret->mono_ms = vm->status->engine_ms;
    return true;
}

static void fill_status(struct kmr_vm *vm, struct kmr_pair_status *ret)
{
    struct kmr_status *status = vm->status;
    const struct kmr_pair *pair = &vm->pair;

    kmr_message_status(pair, kmr_persist_voter_id(vm), ret);
    strcpy(ret->resource, vm->resource);
    ret->since_us = kmr_persist_since_us(vm);
    ret->suspended_s = kmr_suspension_left_s(pair, kmr_now_ms());
    ret->binary = kmr_qemu_binary_running(vm);
    ret->progress = status->progress.percent;
    ret->left_s = status->progress.left_s;
    ret->network = status->network;
    if (ret->spare.choice.stage != KMR_SPARE_NONE) {
        ret->spare_network = status->spare_network;
    }
    if (ret->spare.source[0]) {
        strcpy(ret->spare.address, status->spare_address);
    }
    ret->transport = status->transport;
    kmr_mismatch_status(vm, &ret->verify);
    ret->checkpoints = status->engine.checkpoints;
    ret->lag_ms = status->engine.lag_ms;
    ret->throttle = (uint32_t)status->engine.throttle;
    if (pair->phase == KMR_PHASE_PROTECTED) {
        ret->stream = status->engine.stream;
        ret->cost = status->meter.cost;
        ret->stream.period_ms = status->period_ms < 0
                                    ? (uint8_t)vm->config.checkpoint_period_ms
                                    : (uint8_t)status->period_ms;
    }
    if (kmr_pair_owns(pair)) {
        ret->disks = status->engine.disks;
    }
    copy_quantiles(&ret->freeze_us, &status->engine.freeze_us);
    copy_quantiles(&ret->ack_us, &status->engine.ack_us);
}

/*
 * Besides the primary, a VM may have an old, a new and a spare QEMU, whose
 * reports may be out of date. The one with the highest rank is its standby.
 */
static int standby_rank(const struct kmr_vm *vm,
                        const struct kmr_pair_status *view)
{
    const struct kmr_record *record = &vm->pair.consensus.record;

    if (!view) {
        return 0;
    }
    if (kmr_inst_is(&record->standby, view->instance) ||
        (kmr_pair_owns(&vm->pair) &&
         strcmp(vm->pair.peer, view->instance) == 0)) {
        return 3;
    }
    if (view->spare.is_local) {
        return 0;
    }
    return kmr_phase_is_owner((enum kmr_phase)view->phase) ? 1 : 2;
}

void kmr_status_get_view(struct kmr_vm *vm, struct kmr_status_view *ret)
{
    const struct kmr_daemon *daemon = vm->daemon;
    bool has_candidate = false;

    memset(ret, 0, sizeof(*ret));
    ret->node = ret->standby_node = ret->spare_node = "";
    fill_status(vm, &ret->local);
    /*
     * Index -1 stands for this node. The loop finds the reports of the owner
     * and of the standby. It skips offline nodes, and the cached copy of this
     * node's own report.
     */
    for (int i = -1; i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *view =
            i < 0 ? &ret->local : vm->status->members[i];
        const struct kmr_member *node =
            i < 0 ? NULL : &daemon->group.members[i];
        enum kmr_phase phase;

        if (!view || (node && (!node->present ||
                               node->nodeid == daemon->group.nodeid))) {
            continue;
        }
        phase = (enum kmr_phase)view->phase;
        /* An owner that hangs stays in ADOPTING after kemarid's restart. */
        if ((kmr_phase_is_owner(phase) ||
             (phase == KMR_PHASE_ADOPTING &&
              view->reason_code == KMR_REASON_GUEST_FAULT)) &&
            kmr_inst_is(&view->record.owner, view->instance)) {
            /* A failed owner's report stays until corosync drops the node. */
            if (ret->best &&
                ret->best->record.generation > view->record.generation) {
                continue;
            }
            ret->best = view;
            ret->node = node ? node->name : daemon->config.node_name;
        } else if (view->reason_code == KMR_REASON_POSTCOPY ||
                   view->reason_code == KMR_REASON_POSTCOPY_PAUSED) {
            ret->source = view;
        } else if (kmr_phase_has_qemu(phase) && phase != KMR_PHASE_KILLING &&
                   standby_rank(vm, view) > standby_rank(vm, ret->standby)) {
            ret->standby = view;
            ret->standby_node = node ? node->name : daemon->config.node_name;
        } else if (view->spare.is_local) {
            ret->spare = view;
            ret->spare_node = node ? node->name : daemon->config.node_name;
        }
        /*
         * Another node on which the resource is started could host a standby.
         */
        has_candidate |= view->want != KMR_WANT_STOPPED && node != NULL;
    }
    /*
     * The state comes from the owner, or else the standby, or else this node.
     */
    if (ret->best) {
        ret->state =
            kmr_vm_state_of_owner((enum kmr_phase)ret->best->phase,
                                  (has_candidate && !ret->best->suspended_s) ||
                                      ret->standby);
    } else if (ret->standby &&
               kmr_vm_state_of_standby((enum kmr_phase)ret->standby->phase) !=
                   KMR_VM_STATE_FAILED) {
        /* The standby may be about to take over. */
        ret->best = ret->standby;
        ret->state = kmr_vm_state_of_standby((enum kmr_phase)ret->best->phase);
    } else {
        ret->best = &ret->local;
        ret->state = kmr_vm_state_of_pair(&vm->pair);
    }
    if (ret->source && ret->state != KMR_VM_STATE_HOLDING) {
        ret->state = ret->source->reason_code == KMR_REASON_POSTCOPY
                         ? KMR_VM_STATE_MIGRATING
                         : KMR_VM_STATE_HOLDING;
    }
}

bool kmr_status_refuses_move(const struct kmr_status_view *view, char *ret_text,
                             size_t size)
{
    const struct kmr_pair_status *standby = view->standby;

    if (!standby || standby->side.fault == KMR_SIDE_NONE) {
        return false;
    }
    if (standby->reason_code == KMR_REASON_STANDBY_STORAGE) {
        snprintf(ret_text, size, "not moved: %s", standby->reason);
    } else {
        snprintf(ret_text, size, "not moved: %s%s; see kemarictl status %s",
                 view->standby_node, kmr_side_fault_clause(standby->side.fault),
                 standby->vm);
    }
    return true;
}

void kmr_status_evaluate_network(const struct kmr_vm *vm,
                                 const struct kmr_status_view *view,
                                 struct kmr_network_verdict *ret_verdict)
{
    static const struct kmr_network_report none;

    kmr_network_evaluate(view->node[0] ? &view->best->network : &none,
                         view->node,
                         view->standby ? &view->standby->network : NULL,
                         view->standby_node, ret_verdict);
    if (!vm->config.network_probes) {
        kmr_network_accept_unchecked(ret_verdict);
    }
}

/* ---- status messages ---- */

static void on_status_timer(void *daemon)
{
    kmr_status_send(daemon);
}

/* Ensures that the next broadcast is at most `ms` away. */
static void send_within(struct kmr_daemon *daemon, uint64_t ms)
{
    if (daemon->status_timer.due_ms == 0 ||
        daemon->status_timer.due_ms > kmr_now_ms() + ms) {
        kmr_timer_start(&daemon->status_timer, ms, on_status_timer, daemon);
    }
}

void kmr_status_schedule(struct kmr_daemon *daemon)
{
    send_within(daemon, COALESCE_MS);
}

void kmr_status_send(struct kmr_daemon *daemon)
{
    static struct kmr_pair_status pairs[KMR_WIRE_PAIRS_MAX];
    unsigned done = 0;

    kmr_qemu_binary_refresh(daemon);
    do {
        struct kmr_msg msg = { .type = KMR_MSG_STATUS };

        msg.pairs = pairs;
        msg.releases = daemon->releases;
        msg.load = kmr_node_load_get(daemon);
        while (done < daemon->vm_count && msg.count < KMR_WIRE_PAIRS_MAX) {
            fill_status(daemon->vms[done++], &msg.pairs[msg.count++]);
        }
        msg.last = done == daemon->vm_count;
        kmr_broadcast_message(daemon, &msg);
    } while (done < daemon->vm_count);
    send_within(daemon, KMR_STATUS_INTERVAL_MS);
}

void kmr_status_attach(struct kmr_vm *vm)
{
    vm->status = g_new0(struct kmr_status, 1);
    vm->status->period_ms = -1;
}

void kmr_status_detach(struct kmr_vm *vm)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        free(vm->status->members[i]);
    }
    g_clear_pointer(&vm->status, g_free);
}
