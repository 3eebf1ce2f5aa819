/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <jansson.h>

#include "core/message.h"

/* What is known of each VM: for `kemarictl status`, and for the other nodes. */

#define KMR_STATUS_SOON_MS 5u /* changes are collected so long */

static struct status {
    struct kmr_qmp_status engine;
    unsigned progress;
    struct kmr_net_report network;
    uint64_t compared; /* bytes of own disks, at the last look */
    struct kmr_pair_status *views[KMR_GROUP_MAX];
} per_vm[KMR_VMS_MAX];

void kmr_status_set_engine(struct kmr_vm *vm,
                           const struct kmr_qmp_status *status)
{
    if (kmr_pair_owns(&vm->pair) &&
        kmr_disk_report_changes(vm, &OWN(vm).engine.disks, &status->disks)) {
        kmr_status_schedule(vm->shell);
    }
    OWN(vm).engine = *status;
}

void kmr_status_set_network(struct kmr_vm *vm,
                            const struct kmr_net_report *report)
{
    OWN(vm).network = *report;
}

unsigned kmr_status_set_progress(struct kmr_vm *vm, unsigned percent)
{
    OWN(vm).progress = kmr_disk_report_progress(&OWN(vm).engine.disks, percent);
    return OWN(vm).progress;
}

/* One per cent of a large disk may take longer than sync_ms. */
bool kmr_status_resync_advanced(struct kmr_vm *vm)
{
    const struct kmr_disk_list *disks = &OWN(vm).engine.disks;
    uint64_t before = OWN(vm).compared;

    OWN(vm).compared = 0;
    for (unsigned i = 0; i < disks->count; i++) {
        OWN(vm).compared += disks->list[i].done;
    }
    return OWN(vm).compared != before;
}

void kmr_status_set_member(struct kmr_vm *vm, unsigned member,
                           const struct kmr_pair_status *status)
{
    struct kmr_pair_status **view = &OWN(vm).views[member];

    if (!status) {
        free(*view);
        *view = NULL;
    } else if (*view || (*view = malloc(sizeof(**view)))) {
        **view = *status;
    }
}

void kmr_status_detach(struct kmr_vm *vm)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        free(OWN(vm).views[i]);
    }
    memset(&OWN(vm), 0, sizeof(OWN(vm)));
}

const struct kmr_pair_status *kmr_status_of_member(const struct kmr_vm *vm,
                                                   unsigned member)
{
    return OWN(vm).views[member];
}

static void copy_quantiles(struct kmr_quantiles *to,
                           const struct kmr_qmp_quantiles *from)
{
    to->p50 = from->p50;
    to->p95 = from->p95;
    to->p99 = from->p99;
    to->max = from->max;
}

static void fill_status(struct kmr_vm *vm, struct kmr_pair_status *ret)
{
    const struct kmr_pair *pair = &vm->pair;

    kmr_message_status(pair, kmr_persist_voter_id(vm), ret);
    ret->since_us = kmr_persist_since_us(vm);
    ret->progress = OWN(vm).progress;
    ret->network = OWN(vm).network;
    kmr_mismatch_status(vm, &ret->verify);
    ret->checkpoints = OWN(vm).engine.checkpoints;
    ret->lag_ms = OWN(vm).engine.lag_ms;
    ret->throttle = (uint32_t)OWN(vm).engine.throttle;
    if (kmr_pair_owns(pair)) {
        ret->disks = OWN(vm).engine.disks;
    }
    copy_quantiles(&ret->freeze_us, &OWN(vm).engine.freeze_us);
    copy_quantiles(&ret->ack_us, &OWN(vm).engine.ack_us);
}

static json_t *quantiles(const struct kmr_quantiles *values)
{
    return json_pack("{s:I, s:I, s:I, s:I}", "p50", (json_int_t)values->p50,
                     "p95", (json_int_t)values->p95, "p99",
                     (json_int_t)values->p99, "max", (json_int_t)values->max);
}

static json_t *side(const char *node, const char *instance)
{
    if (instance[0] == '\0') {
        return json_null();
    }
    return json_pack("{s:o, s:o}", "node", kmr_json_text(node), "instance",
                     kmr_json_text(instance));
}

void kmr_status_get_view(struct kmr_vm *vm, struct kmr_status_view *ret)
{
    const struct kmr_daemon *shell = vm->shell;
    bool standbys = false;

    memset(ret, 0, sizeof(*ret));
    ret->node = ret->standby_node = "";
    fill_status(vm, &ret->own);
    for (int i = -1; i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *view =
            i < 0 ? &ret->own : OWN(vm).views[i];
        const struct kmr_member *node = i < 0 ? NULL : &shell->group.members[i];
        enum kmr_phase phase;

        if (!view ||
            (node && (!node->present || node->nodeid == shell->group.nodeid))) {
            continue;
        }
        phase = (enum kmr_phase)view->phase;
        if (kmr_phase_is_owner(phase) &&
            kmr_inst_is(&view->record.owner, view->instance)) {
            /* A vanished owner's last word stays until corosync drops it. */
            if (ret->best &&
                ret->best->record.generation > view->record.generation) {
                continue;
            }
            ret->best = view;
            ret->node = node ? node->name : shell->config.node_name;
        } else if (kmr_phase_has_qemu(phase) && phase != KMR_PHASE_KILLING) {
            ret->standby = view;
            ret->standby_node = node ? node->name : shell->config.node_name;
        }
        standbys |= view->want != KMR_WANT_STOPPED && node != NULL;
    }
    if (ret->best) {
        ret->state = kmr_state_of_owner((enum kmr_phase)ret->best->phase,
                                        standbys || ret->standby);
    } else if (ret->standby &&
               kmr_state_of_standby((enum kmr_phase)ret->standby->phase) !=
                   KMR_STATE_FAILED) {
        /* It may be about to take over. */
        ret->best = ret->standby;
        ret->state = kmr_state_of_standby((enum kmr_phase)ret->best->phase);
    } else {
        ret->best = &ret->own;
        ret->state = kmr_state_of_pair(&vm->pair);
    }
}

void kmr_status_evaluate_network(const struct kmr_status_view *view,
                                 struct kmr_net_verdict *ret_verdict)
{
    static const struct kmr_net_report none;

    kmr_net_evaluate(view->node[0] ? &view->best->network : &none, view->node,
                     view->standby ? &view->standby->network : NULL,
                     view->standby_node, ret_verdict);
}

static json_t *network_json(const struct kmr_status_view *view)
{
    const struct kmr_net_report *report = &view->best->network;
    json_t *bridges = json_array();
    struct kmr_net_verdict verdict;

    for (unsigned i = 0; i < report->count; i++) {
        if (report->nics[i].bridge[0] != '\0') {
            json_array_append_new(bridges,
                                  kmr_json_text(report->nics[i].bridge));
        }
    }
    kmr_status_evaluate_network(view, &verdict);
    return json_pack("{s:s, s:o, s:o}", "state",
                     kmr_net_state_text(verdict.state), "reason",
                     kmr_json_text(verdict.reason), "bridges", bridges);
}

static json_t *pair_json(struct kmr_vm *vm)
{
    const struct kmr_pair_status *best, *standby;
    struct kmr_status_view view;
    char since[64] = "";

    kmr_status_get_view(vm, &view);
    best = view.best;
    standby = view.standby;
    if (view.node[0] && best->since_us != 0) {
        kmr_eventlog_format_time(best->since_us, since, sizeof(since));
    }
    return json_pack(
        "{s:o, s:o, s:s, s:o, s:i, s:o, s:I,"
        " s:o, s:o, s:I, s:o, s:o, s:I, s:i, s:o, s:b, s:o, s:s}",
        "name", kmr_json_text(vm->pair.vm), "resource",
        kmr_json_text(vm->resource), "state", kmr_state_text(view.state),
        "since", since[0] ? json_string(since) : json_null(), "progress",
        view.state == KMR_STATE_PROTECTED ? 100 : (int)best->progress, "reason",
        kmr_json_text(best->reason), "generation",
        (json_int_t)best->record.generation, "primary",
        view.node[0] ? side(view.node, best->instance) : json_null(), "standby",
        standby ? side(view.standby_node, standby->instance) : json_null(),
        "checkpoints", (json_int_t)best->checkpoints, "freeze_us",
        quantiles(&best->freeze_us), "ack_us", quantiles(&best->ack_us),
        "lag_ms", (json_int_t)best->lag_ms, "throttle", (int)best->throttle,
        "own_disks", kmr_disk_report_json(vm, best), "reserved",
        best->record.reserved, "network", network_json(&view), "reason_code",
        kmr_reason_code_text(best->reason_code));
}

/* Without a primary, the nodes with a current replica know the mismatches. */
static json_t *verify_json(struct kmr_vm *vm)
{
    struct kmr_verify_status status = { 0 };
    uint64_t verified_s = 0;
    struct kmr_status_view view;

    kmr_status_get_view(vm, &view);
    if (!view.best->record.replicated) {
        return json_null();
    }
    for (int i = -1; i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *one =
            i < 0 ? &view.own : OWN(vm).views[i];
        const char *node =
            i < 0 ? vm->pair.node : vm->shell->group.members[i].name;

        if (!one) {
            continue;
        }
        verified_s = MAX(verified_s, one->verify.verified_s);
        if (kmr_record_is_current(&view.best->record, node) &&
            one->verify.mismatch_bytes > status.mismatch_bytes) {
            status = one->verify;
        }
    }
    if (view.node[0]) {
        status = view.best->verify;
    }
    status.verified_s = verified_s;
    return kmr_mismatch_json(vm->pair.vm, &status);
}

char *kmr_status_json_pairs(struct kmr_daemon *shell, const char *vm)
{
    json_t *pairs = json_array();
    json_t *nodes = json_array();
    json_t *top;
    char *result;

    for (unsigned i = 0; i < shell->vm_count; i++) {
        if (!vm || strcmp(vm, shell->vms[i]->pair.vm) == 0) {
            json_t *pair = pair_json(shell->vms[i]);

            json_object_set_new(pair, "verify", verify_json(shell->vms[i]));
            json_array_append_new(pairs, pair);
        }
    }
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (shell->group.members[i].nodeid && shell->group.members[i].present) {
            json_array_append_new(nodes,
                                  kmr_json_text(shell->group.members[i].name));
        }
    }
    top = json_pack("{s:o, s:b, s:b, s:b, s:b, s:o, s:o}", "node",
                    kmr_json_text(shell->config.node_name), "quorate",
                    shell->group.quorate, "corosync", shell->group.joined,
                    "libvirt", kmr_virt_is_connected(), "fencer",
                    shell->fence_up, "nodes", nodes, "pairs", pairs);
    result = json_dumps(top, JSON_COMPACT);
    json_decref(top);
    return result;
}

/* From the `first` one on. */
static char *events_from(struct kmr_daemon *shell, const char *vm,
                         unsigned first)
{
    json_t *list = json_array();
    char *result;

    for (unsigned i = first; i < kmr_eventlog_count(shell->events); i++) {
        const struct kmr_transition *slot = kmr_eventlog_at(shell->events, i);
        char when[64];

        if (vm && strcmp(vm, slot->vm) != 0) {
            continue;
        }
        kmr_eventlog_format_time(slot->time_us, when, sizeof(when));
        json_array_append_new(
            list,
            json_pack("{s:s, s:I, s:o, s:o, s:s, s:s, s:o, s:s}", "time", when,
                      "mono_us", (json_int_t)slot->mono_us, "node",
                      kmr_json_text(slot->node), "vm", kmr_json_text(slot->vm),
                      "from", slot->from, "to", slot->to, "reason",
                      kmr_json_text(slot->reason), "reason_code",
                      kmr_reason_code_text(slot->reason_code)));
    }
    result = json_dumps(list, JSON_COMPACT);
    json_decref(list);
    return result;
}

char *kmr_status_json_events(struct kmr_daemon *shell, const char *vm)
{
    unsigned count = kmr_eventlog_count(shell->events), first = 0;
    char *result = events_from(shell, vm, first);

    /* The newest that fit into one answer. */
    while (result && strlen(result) > KMR_IPC_MAX - KMR_IPC_MAX / 8) {
        free(result);
        first = count - (count - first) / 2;
        result = events_from(shell, vm, first);
    }
    return result;
}

/* ---- STATUS ---- */

static void on_status_timer(void *shell)
{
    kmr_status_send(shell);
}

static void status_in(struct kmr_daemon *shell, uint64_t ms)
{
    static struct kmr_timer timer;

    if (timer.due_ms == 0 || timer.due_ms > kmr_now_ms() + ms) {
        kmr_timer_start(&timer, ms, on_status_timer, shell);
    }
}

void kmr_status_schedule(struct kmr_daemon *shell)
{
    status_in(shell, KMR_STATUS_SOON_MS);
}

/* A kemarid of version 10 drops each message with own or reserved disks. */
static void send_pairs(struct kmr_daemon *shell, bool newer)
{
    static struct kmr_pair_status pairs[KMR_WIRE_PAIRS_MAX];
    unsigned done = 0;

    do {
        struct kmr_msg msg = { .type = KMR_MSG_STATUS };

        msg.pairs = pairs;
        while (done < shell->vm_count && msg.count < KMR_WIRE_PAIRS_MAX) {
            struct kmr_vm *vm = shell->vms[done++];

            if (kmr_record_needs_no_fencing(&vm->pair.consensus.record) ==
                newer) {
                fill_status(vm, &msg.pairs[msg.count++]);
            }
        }
        msg.last = !newer && done == shell->vm_count;
        if (msg.count > 0 || msg.last) {
            kmr_broadcast_message(shell, &msg);
        }
    } while (done < shell->vm_count);
}

void kmr_status_send(struct kmr_daemon *shell)
{
    send_pairs(shell, true);
    send_pairs(shell, false);
    status_in(shell, KMR_STATUS_MS);
}
