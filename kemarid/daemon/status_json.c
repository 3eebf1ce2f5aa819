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
#include "common/ipc.h"
#include "core/group.h"
#include "core/network.h"
#include "core/verify.h"
#include "core/vm_state.h"
#include "core/wire.h"
#include "daemon/disk_report.h"
#include "daemon/host_survey.h"
#include "daemon/json_text.h"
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

static json_t *quantiles_json(const struct kmr_quantiles *values)
{
    return json_pack("{s:I, s:I, s:I, s:I}", "p50", (json_int_t)values->p50,
                     "p95", (json_int_t)values->p95, "p99",
                     (json_int_t)values->p99, "max", (json_int_t)values->max);
}

static json_t *instance_json(const struct kmr_vm *vm, const char *node,
                             const struct kmr_pair_status *report)
{
    const struct kmr_binary *binary = &report->binary;
    bool outdated = binary->replaced;
    json_t *version = json_null();

    if (report->instance[0] == '\0') {
        return json_null();
    }
    if (binary->release != 0) {
        version =
            json_sprintf(KMR_RELEASE_FORMAT ".%d",
                         KMR_RELEASE_ARGS(binary->release), binary->micro);
        outdated |=
            binary->release < kmr_group_newest_release(&vm->daemon->group);
    }
    return json_pack("{s:o, s:o, s:o, s:b, s:b, s:s, s:o}", "node",
                     kmr_json_text(node), "instance",
                     kmr_json_text(report->instance), "qemu", version,
                     "replaced", binary->replaced, "outdated", outdated,
                     "health", kmr_side_fault_text(report->side.fault),
                     "run_state",
                     report->run_state[0] ? kmr_json_text(report->run_state)
                                          : json_null());
}

/* The owner may know a spare whose node does not report, and the other way. */
static json_t *spare_json(const struct kmr_vm *vm,
                          const struct kmr_status_view *view)
{
    const struct kmr_spare_status *spare = &view->best->spare;
    const char *state = kmr_status_spare_state(spare);
    struct kmr_pair_status unreported = { 0 };
    const struct kmr_pair_status *report =
        state ? kmr_status_of_instance(vm, spare->choice.id) : view->spare;
    json_t *json;

    if (!state && !report) {
        return json_null();
    }
    strcpy(unreported.instance, spare->choice.id);
    json = instance_json(vm, state ? spare->choice.node : view->spare_node,
                         report ? report : &unreported);
    json_object_update_new(json, json_pack("{s:s, s:i, s:I}", "state",
                                           state ? state : "disconnected",
                                           "progress", spare->percent, "lag_ms",
                                           (json_int_t)spare->lag_ms));
    return json;
}

static json_t *spare_plan_json(const struct kmr_status_view *view)
{
    struct kmr_spare_status spare = view->best->spare;

    return json_pack("{s:b, s:s, s:o, s:I, s:I}", "permanent", spare.permanent,
                     "obstacle", kmr_spare_obstacle_text(spare.obstacle),
                     "reason", kmr_json_text(spare.reason), "failures",
                     (json_int_t)spare.failures, "gap_ms",
                     (json_int_t)spare.gap_ms);
}

static json_t *network_json(const struct kmr_status_view *view)
{
    const struct kmr_network_report *report = &view->best->network;
    json_t *bridges = json_array();
    struct kmr_network_verdict verdict;

    for (unsigned i = 0; i < report->count; i++) {
        if (report->nics[i].bridge[0] != '\0') {
            json_array_append_new(bridges,
                                  kmr_json_text(report->nics[i].bridge));
        }
    }
    kmr_status_evaluate_network(view, &verdict);
    return json_pack("{s:s, s:o, s:o}", "state",
                     kmr_network_state_text(verdict.state), "reason",
                     kmr_json_text(verdict.reason), "bridges", bridges);
}

static json_t *transport_json(const struct kmr_status_view *view)
{
    const struct kmr_transport_status *transport = &view->best->transport;
    bool is_tcp = transport->used == KMR_TRANSPORT_TCP;
    uint32_t code = transport->fallback;

    if (!view->standby || (!is_tcp && transport->used != KMR_TRANSPORT_SMC_R)) {
        return json_null();
    }
    return json_pack("{s:s, s:o}", "used", is_tcp ? "tcp" : "smc-r", "fallback",
                     code ? json_sprintf("%s (0x%08x)",
                                         kmr_smc_fallback_text(code), code)
                          : json_null());
}

static json_t *stream_json(const struct kmr_vm *vm)
{
    struct kmr_status_stream stream;

    if (!kmr_status_get_stream(vm, &stream)) {
        return json_null();
    }
    return json_pack("{s:o, s:I, s:I}", "hold_us",
                     quantiles_json(&stream.hold_us), "bytes",
                     (json_int_t)stream.bytes, "mono_ms",
                     (json_int_t)stream.mono_ms);
}

static json_t *bottleneck_json(const struct kmr_stream_load *load)
{
    static const char *const texts[KMR_BOTTLENECK_COUNT] = {
        [KMR_BOTTLENECK_LINK] = "the replication link",
        [KMR_BOTTLENECK_DISK] = "the standby's disk",
        [KMR_BOTTLENECK_MEMORY] = "the copying of dirty memory",
    };
    const char *cause = kmr_qmp_bottleneck_text(load->bottleneck);

    return cause ? json_pack("{s:s, s:i, s:s}", "cause", cause, "percent",
                             load->percent, "text", texts[load->bottleneck])
                 : json_null();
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
static json_t *voters_json(const struct kmr_vm *vm, bool only_missing)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_record *record = &pair->consensus.record;
    json_t *voters = json_array();

    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        if (!only_missing || !kmr_pair_can_vote(pair, &record->voters[i]) ||
            abstains(vm, record->voters[i].node)) {
            json_array_append_new(voters,
                                  kmr_json_text(record->voters[i].node));
        }
    }
    return voters;
}

static json_t *pair_json(struct kmr_vm *vm)
{
    const struct kmr_pair_status *best, *standby, *sender, *cause;
    struct kmr_status_view view;
    char since[64] = "";
    bool stale, hung;

    kmr_status_get_view(vm, &view);
    stale = is_stale(vm->daemon, &view);
    if (stale) {
        follow_record(vm, &view);
    }
    best = view.best;
    standby = view.standby;
    sender = view.source ? view.source : best;
    hung = standby && standby->reason_code == KMR_REASON_STANDBY_STORAGE;
    cause = hung && sender->reason_code == KMR_REASON_OTHER ? standby : sender;
    /* `view.node` is the primary's node, or "" if there is no primary. */
    if (view.node[0] && best->since_us != 0) {
        kmr_eventlog_format_time(best->since_us, since, sizeof(since));
    }
    return json_pack(
        "{s:o, s:o, s:s, s:o, s:i, s:o, s:I, s:o,"
        " s:o, s:o, s:I, s:o, s:o, s:I, s:i, s:o, s:b, s:o, s:s, s:I, s:I,"
        " s:b, s:o, s:o, s:o, s:b, s:i, s:o, s:o, s:o}",
        "name", kmr_json_text(vm->pair.vm), "resource",
        kmr_json_text(kmr_status_resource(vm)), "state",
        kmr_vm_state_text(view.state), "since",
        since[0] ? json_string(since) : json_null(), "progress",
        view.state == KMR_VM_STATE_PROTECTED ? 100 : (int)sender->progress,
        "reason", kmr_json_text(cause->reason), "generation",
        (json_int_t)best->record.generation, "transport", transport_json(&view),
        "primary",
        view.node[0] ? instance_json(vm, view.node, best) : json_null(),
        "standby",
        standby ? instance_json(vm, view.standby_node, standby) : json_null(),
        "checkpoints", (json_int_t)best->checkpoints, "freeze_us",
        quantiles_json(&best->freeze_us), "ack_us",
        quantiles_json(&best->ack_us), "lag_ms", (json_int_t)best->lag_ms,
        "throttle", (int)best->throttle, "replicated_disks",
        kmr_disk_report_json(vm, best), "reserved", best->record.reserved,
        "network", network_json(&view), "reason_code",
        kmr_reason_code_text(cause->reason_code), "suspended_s",
        (json_int_t)best->suspended_s, "left_s", (json_int_t)sender->left_s,
        "stale", stale, "stream", stream_json(vm), "voters",
        voters_json(vm, false), "bottleneck", bottleneck_json(&best->stream),
        "compressed", best->stream.compressed, "checkpoint_period_ms",
        best->stream.period_ms, "spare", spare_json(vm, &view), "spare_plan",
        spare_plan_json(&view), "standby_storage_fault",
        kmr_json_text(hung ? standby->reason : ""));
}

/*
 * Returns the state of the online verify. The primary's report counts. Without
 * a primary, the nodes with a current replica know the mismatches.
 */
static json_t *verify_json(struct kmr_vm *vm)
{
    struct kmr_verify_status status = { 0 };
    uint64_t verified_s = 0;
    struct kmr_status_view view;

    kmr_status_get_view(vm, &view);
    if (!view.best->record.replicated) {
        return json_null();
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
        /* Release 0.2 reports a lost sector as a whole block that differs. */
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
    return kmr_mismatch_json(vm->pair.vm, &status);
}

static json_t *local_json(const struct kmr_vm *vm)
{
    return json_pack("{s:s, s:I, s:o}", "phase", kmr_phase_text(vm->pair.phase),
                     "boot_ended_mono_us", (json_int_t)vm->boot.ended_mono_us,
                     "boot_failure", kmr_json_text(vm->boot.failure));
}

static json_t *members_json(const struct kmr_daemon *daemon)
{
    json_t *members = json_array();

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &daemon->group.members[i];

        if (member->nodeid && member->name[0]) {
            json_array_append_new(
                members,
                json_pack("{s:o, s:o, s:I, s:b, s:b, s:b, s:i, s:b}", "survey",
                          kmr_host_survey_get(daemon, member), "name",
                          kmr_json_text(member->name), "id",
                          (json_int_t)member->nodeid, "corosync", member->up,
                          "responsive", is_responsive(daemon, member),
                          "refused", member->refused, "protocol",
                          member->latest, "vote_only",
                          member->releases.known &&
                              member->releases.count == 0));
        }
    }
    return members;
}

char *kmr_status_json_pairs(struct kmr_daemon *daemon, const char *vm)
{
    json_t *pairs = json_array();
    json_t *nodes = json_array();
    json_t *root;
    char *result;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (!vm || strcmp(vm, daemon->vms[i]->pair.vm) == 0) {
            json_t *pair = pair_json(daemon->vms[i]);
            uint64_t unprotected_ms =
                kmr_unprotected_total_ms(&daemon->vms[i]->pair, kmr_now_ms());
            const char *unmanaged =
                kmr_pair_unmanaged_node(&daemon->vms[i]->pair);

            json_object_set_new(pair, "unmanaged_on",
                                kmr_json_text(unmanaged ? unmanaged : ""));
            json_object_set_new(pair, "missing_voters",
                                voters_json(daemon->vms[i], true));
            json_object_set_new(pair, "verify", verify_json(daemon->vms[i]));
            json_object_set_new(pair, "unprotected_ms",
                                json_integer((json_int_t)unprotected_ms));
            json_object_set_new(pair, "used_percent",
                                json_integer(daemon->vms[i]->used_percent));
            json_object_set_new(pair, "local", local_json(daemon->vms[i]));
            json_array_append_new(pairs, pair);
        }
    }
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (daemon->group.members[i].nodeid &&
            daemon->group.members[i].present) {
            json_array_append_new(nodes,
                                  kmr_json_text(daemon->group.members[i].name));
        }
    }
    root = json_pack("{s:o, s:b, s:b, s:b, s:b, s:o, s:o}", "node",
                     kmr_json_text(daemon->config.node_name), "quorate",
                     daemon->group.quorate, "corosync", daemon->group.joined,
                     "libvirt", kmr_virt_is_connected(), "fencer",
                     daemon->fencer_connected, "nodes", nodes, "pairs", pairs);
    json_object_set_new(root, "members", members_json(daemon));
    json_object_set_new(root, "vote_only",
                        json_boolean(daemon->config.vote_only));
    json_object_set_new(root, "connected_mono_us",
                        json_integer((json_int_t)daemon->connected_mono_us));
    result = json_dumps(root, JSON_COMPACT);
    json_decref(root);
    return result;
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
