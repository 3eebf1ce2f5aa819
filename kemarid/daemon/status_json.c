/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file formats the status of the VMs and the event log as JSON, for
 * kemarictl. The keys are a public interface (docs/interfaces.md).
 *
 * A "pair" is a VM with its primary and standby QEMU. Its values come from a
 * view (status.h), which merges the reports of all nodes; `best` is the report
 * of the node that runs the guest, if there is one.
 */
#include "daemon/status_json.h"

#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>

#include "common/clock.h"
#include "common/info.h"
#include "common/ipc.h"
#include "common/json_text.h"
#include "core/cost_meter.h"
#include "core/group.h"
#include "core/network.h"
#include "core/verify.h"
#include "core/vm_state.h"
#include "core/wire.h"
#include "daemon/disk_report.h"
#include "daemon/host_survey.h"
#include "daemon/image_report.h"
#include "daemon/read_only_watch.h"
#include "daemon/replica_mismatch.h"
#include "daemon/status.h"
#include "daemon/storage_watch.h"
#include "daemon/vm.h"
#include "hypervisor/smc.h"
#include "hypervisor/virt.h"
#include "state/eventlog.h"

#define EVENTS_MAX 1000u /* per reply; more would stall the event loop */
#define SILENCE_MAX_MS (3 * KMR_STATUS_INTERVAL_MS)

/* Corosync keeps a dead node for seconds, and a hung kemarid forever. */
static bool is_responsive(const struct kmr_daemon *daemon,
                          const struct kmr_member *member)
{
    uint64_t received_ms;

    if (!member || !member->present || member->reachability == KMR_REACH_LOST) {
        return false;
    }
    received_ms = daemon->status_received_ms[member - daemon->group.members];
    return kmr_now_ms() - received_ms <= SILENCE_MAX_MS;
}

static bool has_fresh_report(struct kmr_daemon *daemon, const char *node)
{
    return node[0] &&
           (strcmp(node, daemon->config.node_name) == 0 ||
            is_responsive(daemon, kmr_group_by_name(&daemon->group, node)));
}

/* Returns true if the state claims more than the nodes now confirm. */
static bool is_stale(struct kmr_daemon *daemon,
                     const struct kmr_status_view *view)
{
    if (view->state == KMR_VM_STATE_STOPPED ||
        view->state == KMR_VM_STATE_FAILED ||
        view->state == KMR_VM_STATE_HOLDING) {
        return false;
    }
    return !has_fresh_report(daemon, view->node) ||
           (view->state == KMR_VM_STATE_PROTECTED &&
            !has_fresh_report(daemon, view->standby_node));
}

/*
 * No report arrives until corosync has dropped a failed node, but the votes do.
 * If they have ended the pair of a stale view, this shows only the survivor.
 */
static void follow_record(const struct kmr_vm *vm, struct kmr_status_view *view)
{
    const struct kmr_record *record = &vm->pair.consensus.record;
    const struct kmr_pair_status *owner =
        kmr_status_of_instance(vm, record->owner.id);

    if (owner && view->state == KMR_VM_STATE_PROTECTED &&
        record->mode == KMR_MODE_DEGRADED &&
        record->generation > view->best->record.generation) {
        view->state =
            kmr_record_may_resume(record, record->owner.id) == KMR_BLOCKER_NONE
                ? KMR_VM_STATE_DEGRADED
                : KMR_VM_STATE_HOLDING;
        view->best = owner;
        view->node = record->owner.node;
        view->standby = NULL;
        view->standby_node = "";
    }
}

static struct kmr_info_quantiles quantiles_info(
    const struct kmr_quantiles *values)
{
    return (struct kmr_info_quantiles){
        .p50 = values->p50,
        .p95 = values->p95,
        .p99 = values->p99,
        .max = values->max,
    };
}

/* `report` is NULL if there is no such QEMU. */
static struct kmr_info_instance instance_info(
    GPtrArray *pool, const struct kmr_vm *vm, const char *node,
    const struct kmr_pair_status *report)
{
    struct kmr_info_instance info = { .node = node };
    const struct kmr_binary *binary;

    if (!report || report->instance[0] == '\0') {
        return info;
    }
    binary = &report->binary;
    info.present = true;
    info.instance = kmr_info_keep(pool, g_strdup(report->instance));
    info.replaced = info.outdated = binary->replaced;
    info.health = kmr_side_fault_text(report->side.fault);
    info.run_state = report->phase == KMR_PHASE_BOOTING
                         ? "prelaunch"
                         : kmr_info_keep(pool, g_strdup(report->run_state));
    if (binary->release != 0) {
        info.qemu =
            kmr_info_keep(pool,
                          g_strdup_printf(KMR_RELEASE_FORMAT ".%d",
                                          KMR_RELEASE_ARGS(binary->release),
                                          binary->micro));
        info.outdated |=
            binary->release < kmr_group_newest_release(&vm->daemon->group);
    }
    return info;
}

/* The owner may know a spare whose node does not report, and the other way. */
static struct kmr_info_instance spare_info(GPtrArray *pool,
                                           const struct kmr_vm *vm,
                                           const struct kmr_status_view *view)
{
    const struct kmr_spare_status *spare = &view->best->spare;
    const char *state = kmr_status_spare_state(spare);
    struct kmr_pair_status unreported = { 0 };
    const struct kmr_pair_status *report =
        state ? kmr_status_of_instance(vm, spare->choice.id) : view->spare;
    struct kmr_info_instance info;

    strcpy(unreported.instance, spare->choice.id);
    info =
        instance_info(pool, vm, state ? spare->choice.node : view->spare_node,
                      state && !report ? &unreported : report);
    KMR_INFO_SET(&info, state, state ? state : "disconnected");
    KMR_INFO_SET(&info, progress, spare->percent);
    KMR_INFO_SET(&info, lag_ms, spare->lag_ms);
    return info;
}

static struct kmr_info_spare_plan spare_plan_info(
    const struct kmr_spare_status *spare)
{
    return (struct kmr_info_spare_plan){
        .permanent = spare->permanent,
        .obstacle = kmr_spare_obstacle_text(spare->obstacle),
        .reason = spare->reason,
        .failures = spare->failures,
        .gap_ms = spare->gap_ms,
    };
}

static struct kmr_info_network network_info(GPtrArray *pool,
                                            const struct kmr_vm *vm,
                                            const struct kmr_status_view *view)
{
    const struct kmr_network_report *report = &view->best->network;
    struct kmr_info_network info = { .nics = report->count };
    struct kmr_network_verdict verdict;

    for (unsigned i = 0; i < report->count; i++) {
        if (report->nics[i].bridge[0] != '\0') {
            KMR_INFO_APPEND(pool, info.bridges, report->nics[i].bridge);
        }
    }
    kmr_status_evaluate_network(vm, view, &verdict);
    info.state = kmr_network_state_text(verdict.state);
    info.reason = kmr_info_keep(pool, g_strdup(verdict.reason));
    return info;
}

static struct kmr_info_transport transport_info(
    GPtrArray *pool, const struct kmr_status_view *view)
{
    const struct kmr_transport_status *transport = &view->best->transport;
    bool is_tcp = transport->used == KMR_TRANSPORT_TCP;
    uint32_t code = transport->fallback;
    struct kmr_info_transport info = {
        .present =
            view->standby && (is_tcp || transport->used == KMR_TRANSPORT_SMC_R),
        .used = is_tcp ? "tcp" : "smc-r",
    };

    if (code) {
        info.fallback =
            kmr_info_keep(pool,
                          g_strdup_printf("%s (0x%08x)",
                                          kmr_smc_fallback_text(code), code));
    }
    return info;
}

static struct kmr_info_stream stream_info(const struct kmr_vm *vm)
{
    struct kmr_status_stream stream = { 0 };
    bool present = kmr_status_get_stream(vm, &stream);

    return (struct kmr_info_stream){
        .present = present,
        .hold_us = quantiles_info(&stream.hold_us),
        .bytes = stream.bytes,
        .mono_ms = stream.mono_ms,
    };
}

static struct kmr_info_cost cost_info(const struct kmr_stream_cost *cost)
{
    return (struct kmr_info_cost){
        .present = cost->measured,
        .bytes_per_s = cost->bytes_per_s,
        .link_mbit = cost->link_mbit,
        .link_permille = kmr_cost_meter_link_permille(cost),
        .frozen_permille = cost->frozen_permille,
    };
}

static struct kmr_info_bottleneck bottleneck_info(
    const struct kmr_stream_load *load)
{
    static const char *const texts[KMR_BOTTLENECK_COUNT] = {
        [KMR_BOTTLENECK_LINK] = "the replication link",
        [KMR_BOTTLENECK_DISK] = "the standby's disk",
        [KMR_BOTTLENECK_MEMORY] = "the copying of dirty memory",
    };
    const char *cause = kmr_qmp_bottleneck_text(load->bottleneck);

    return (struct kmr_info_bottleneck){
        .present = cause != NULL,
        .cause = cause,
        .percent = load->percent,
        .text = cause ? texts[load->bottleneck] : NULL,
    };
}

static bool abstains(const struct kmr_vm *vm, const char *node)
{
    if (strcmp(node, vm->pair.node) == 0) {
        return kmr_storage_watch_abstains(vm);
    }
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *report = kmr_status_of_member(vm, i);

        if (report && report->abstains &&
            strcmp(node, vm->daemon->group.members[i].name) == 0) {
            return true;
        }
    }
    return false;
}

/* The local record is newer than the one in the owner's last report. */
static const char **list_voters(GPtrArray *pool, const struct kmr_vm *vm,
                                bool only_missing)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_record *record = &pair->consensus.record;
    const char **voters = NULL;

    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        if (!only_missing || !kmr_pair_can_vote(pair, &record->voters[i]) ||
            abstains(vm, record->voters[i].node)) {
            KMR_INFO_APPEND(pool, voters, record->voters[i].node);
        }
    }
    return voters;
}

/*
 * Returns the state of the online verify. The primary's report counts. Without
 * a primary, the nodes with a current replica know the mismatches.
 */
static struct kmr_info_verify verify_info(GPtrArray *pool, struct kmr_vm *vm)
{
    struct kmr_verify_status status = { 0 };
    uint64_t verified_s = 0;
    struct kmr_status_view view;

    kmr_status_get_view(vm, &view);
    if (!view.best->record.replicated) {
        return (struct kmr_info_verify){ 0 };
    }
    /*
     * Take the latest verify time of any node, and the report of the current
     * replica with the most mismatches. Index -1 stands for this node.
     */
    for (int i = -1; i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *report =
            i < 0 ? &view.local : kmr_status_of_member(vm, (unsigned)i);
        const char *node =
            i < 0 ? vm->pair.node : vm->daemon->group.members[i].name;

        if (!report) {
            continue;
        }
        verified_s = MAX(verified_s, report->verify.verified_s);
        /* A report of lost sectors outranks one of blocks that differ. */
        if (kmr_record_is_current(&view.best->record, node) &&
            (report->verify.lost_bytes != status.lost_bytes
                 ? report->verify.lost_bytes > status.lost_bytes
                 : report->verify.mismatch_bytes > status.mismatch_bytes)) {
            status = report->verify;
        }
    }
    if (view.node[0]) {
        status = view.best->verify;
    }
    status.verified_s = verified_s;
    return kmr_mismatch_info(pool, vm->pair.vm, &status);
}

static struct kmr_info_local local_info(const struct kmr_vm *vm)
{
    return (struct kmr_info_local){
        .phase = kmr_phase_text(vm->pair.phase),
        .boot_ended_mono_us = vm->boot.ended_mono_us,
        .boot_failure = vm->boot.failure,
    };
}

static const char *display_of(struct kmr_daemon *daemon,
                              const struct kmr_status_view *view)
{
    const struct kmr_member *member =
        view->node[0] ? kmr_group_by_name(&daemon->group, view->node) : NULL;
    const json_t *survey = member ? kmr_host_survey_get(daemon, member) : NULL;

    return json_string_value(
        json_object_get(json_object_get(survey, "displays"),
                        view->best->instance));
}

static const char *format_since(GPtrArray *pool,
                                const struct kmr_status_view *view)
{
    char since[64] = "";

    /* `view->node` is the primary's node, or "" if there is no primary. */
    if (view->node[0] && view->best->since_us != 0) {
        kmr_eventlog_format_time(view->best->since_us, since, sizeof(since));
    }
    return kmr_info_keep(pool, g_strdup(since));
}

/* Only the node that Pacemaker promotes finds out what a boot waits for. */
static void show_blocked_boot(GPtrArray *pool, const struct kmr_vm *vm,
                              struct kmr_info_pair *info)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *report = kmr_status_of_member(vm, i);
        const struct kmr_member *member = &vm->daemon->group.members[i];

        if (report && is_responsive(vm->daemon, member) &&
            member->nodeid != vm->daemon->group.nodeid &&
            report->want == KMR_WANT_PROMOTED &&
            report->reason_code == KMR_REASON_BLOCKED) {
            info->reason =
                kmr_info_keep(pool, g_strconcat(member->name, " ",
                                                report->reason, NULL));
            info->reason_code = kmr_reason_code_text(KMR_REASON_BLOCKED);
            info->waits_for = kmr_wait_kind_text(report->wait.kind);
            info->wait_node = report->wait.node;
        }
    }
}

/* A stop is recorded at the kill, but hung storage keeps the process alive. */
static void show_stuck_qemu(const struct kmr_vm *vm, struct kmr_info_pair *info)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *report = kmr_status_of_member(vm, i);

        if (report &&
            is_responsive(vm->daemon, &vm->daemon->group.members[i]) &&
            report->phase == KMR_PHASE_KILLING &&
            report->reason_code == KMR_REASON_STANDBY_STORAGE) {
            info->reason = report->reason;
            info->reason_code = kmr_reason_code_text(report->reason_code);
        }
    }
}

static struct kmr_info_pair pair_info(GPtrArray *pool, struct kmr_vm *vm)
{
    /* The result points into the view. */
    struct kmr_status_view *view =
        kmr_info_keep(pool, g_new(struct kmr_status_view, 1));
    const struct kmr_pair_status *best, *standby, *sender, *cause;
    bool stale, hung;

    kmr_status_get_view(vm, view);
    stale = is_stale(vm->daemon, view);
    if (stale) {
        follow_record(vm, view);
    }
    best = view->best;
    standby = view->standby;
    sender = view->source ? view->source : best;
    hung = standby && standby->reason_code == KMR_REASON_STANDBY_STORAGE;
    cause = hung && sender->reason_code == KMR_REASON_OTHER ? standby : sender;
    return (struct kmr_info_pair){
        .name = vm->pair.vm,
        .resource = kmr_status_resource(vm),
        .state = kmr_vm_state_text(view->state),
        .stale = stale,
        .since = format_since(pool, view),
        .reason = cause->reason,
        .reason_code = kmr_reason_code_text(cause->reason_code),
        .waits_for = kmr_wait_kind_text(cause->wait.kind),
        .wait_node = cause->wait.node,
        .progress =
            view->state == KMR_VM_STATE_PROTECTED ? 100 : sender->progress,
        .left_s = sender->left_s,
        .suspended_s = best->suspended_s,
        .unprotected_ms = kmr_unprotected_total_ms(&vm->pair, kmr_now_ms()),
        .unmanaged_on = kmr_pair_unmanaged_node(&vm->pair),
        .local = local_info(vm),
        .owner = vm->pair.consensus.record.owner.node,
        .lost_writer = kmr_pair_lost_writer(&vm->pair),

        .generation = best->record.generation,
        .voters = list_voters(pool, vm, false),
        .missing_voters = list_voters(pool, vm, true),
        .primary =
            instance_info(pool, vm, view->node, view->node[0] ? best : NULL),
        .standby = instance_info(pool, vm, view->standby_node, standby),
        .spare = spare_info(pool, vm, view),
        .spare_plan = spare_plan_info(&best->spare),
        .network = network_info(pool, vm, view),
        .display = display_of(vm->daemon, view),

        .transport = transport_info(pool, view),
        .stream = stream_info(vm),
        .cost = cost_info(&best->cost),
        .checkpoints = best->checkpoints,
        .freeze_us = quantiles_info(&best->freeze_us),
        .ack_us = quantiles_info(&best->ack_us),
        .lag_ms = best->lag_ms,
        .throttle = best->throttle,
        .bottleneck = bottleneck_info(&best->stream),
        .compressed = best->stream.compressed,
        .checkpoint_period_ms = best->stream.period_ms,
        .shadows_mib = best->stream.shadows_mib,
        .shadows_exceeded = best->stream.shadows_exceeded,

        .reserved = best->record.reserved,
        .replicated_disks = kmr_disk_report_info(pool, vm, best),
        .verify = verify_info(pool, vm),
        .used_percent = vm->used_percent,
        .standby_storage_fault = hung ? standby->reason : "",
    };
}

static void add_member(struct kmr_info_status *status,
                       const struct kmr_daemon *daemon,
                       const struct kmr_member *member)
{
    struct kmr_info_member info = {
        .name = member->name,
        .id = member->nodeid,
        .corosync = member->up,
        .responsive = is_responsive(daemon, member),
        .refused = member->refused,
        .protocol = member->latest,
        .vote_only = member->releases.known && member->releases.count == 0,
        .survey = kmr_host_survey_get(daemon, member),
    };

    if (member->name[0]) {
        KMR_INFO_APPEND_COPY(status->pool, status->members, info);
    }
    if (member->present) {
        KMR_INFO_APPEND(status->pool, status->nodes, member->name);
    }
}

char *kmr_status_json_pairs(struct kmr_daemon *daemon, const char *vm)
{
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(NULL);
    json_auto_t *json = NULL;

    status->node = daemon->config.node_name;
    status->vote_only = daemon->config.vote_only;
    status->quorate = daemon->group.quorate;
    status->corosync = daemon->group.joined;
    status->libvirt = kmr_virt_is_connected();
    status->fenced = daemon->starts_inhibited;
    status->fencer = daemon->fencer_connected;
    status->connected_mono_us = daemon->connected_mono_us;
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (!vm || strcmp(vm, daemon->vms[i]->pair.vm) == 0) {
            struct kmr_info_pair pair = pair_info(status->pool, daemon->vms[i]);

            kmr_read_only_watch_info(status->pool, daemon->vms[i], &pair);
            kmr_image_report_info(status->pool, daemon->vms[i], &pair);
            if (!pair.primary.present && !pair.standby.present) {
                show_blocked_boot(status->pool, daemon->vms[i], &pair);
                show_stuck_qemu(daemon->vms[i], &pair);
            }
            KMR_INFO_APPEND_COPY(status->pool, status->pairs, pair);
        }
    }
    KMR_GROUP_EACH(member, &daemon->group) {
        add_member(status, daemon, member);
    }
    json = kmr_info_status_write(status);
    return json_dumps(json, JSON_COMPACT);
}

/* Formats the entries of the event log from index `first` on. */
static char *events_from(struct kmr_daemon *daemon, const char *vm,
                         unsigned first)
{
    json_t *list = json_array();
    char *result;

    for (unsigned i = first; i < kmr_eventlog_count(daemon->events); i++) {
        const struct kmr_transition *entry = kmr_eventlog_at(daemon->events, i);
        char when[64];

        if (vm && strcmp(vm, entry->vm) != 0) {
            continue;
        }
        kmr_eventlog_format_time(entry->time_us, when, sizeof(when));
        json_array_append_new(
            list,
            json_pack("{s:s, s:I, s:o, s:o, s:s, s:s, s:o, s:s}", "time", when,
                      "mono_us", (json_int_t)entry->mono_us, "node",
                      kmr_json_text(entry->node), "vm",
                      kmr_json_text(entry->vm), "from", entry->from, "to",
                      entry->to, "reason", kmr_json_text(entry->reason),
                      "reason_code", kmr_reason_code_text(entry->reason_code)));
    }
    result = json_dumps(list, JSON_COMPACT);
    json_decref(list);
    return result;
}

char *kmr_status_json_events(struct kmr_daemon *daemon, const char *vm)
{
    unsigned count = kmr_eventlog_count(daemon->events), first = count;
    char *result;

    for (unsigned found = 0; first > 0 && found < EVENTS_MAX;) {
        first--;
        found +=
            !vm || strcmp(vm, kmr_eventlog_at(daemon->events, first)->vm) == 0;
    }
    result = events_from(daemon, vm, first);
    /* Drop the older half until the text fits into one reply. */
    while (result && strlen(result) > KMR_IPC_MAX - KMR_IPC_MAX / 8) {
        free(result);
        first = count - (count - first) / 2;
        result = events_from(daemon, vm, first);
    }
    return result;
}
