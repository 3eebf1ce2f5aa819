/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file describes the cluster to the planner (core/rebalance.h), from the
 * last status of each node. A node is an index into `group.members`.
 */
#include "daemon/rebalance_request.h"

#include <jansson.h>
#include <stddef.h>

#include "common/json_text.h"
#include "core/rebalance.h"
#include "core/text.h"
#include "daemon/status.h"

/* Replies with an error, and returns false, unless all loads are known. */
static bool check_cluster(const struct kmr_group *group,
                          struct kmr_ipc_client *client)
{
    const char *error = NULL;

    if (!group->joined) {
        error = KMR_TEXT_NO_CLUSTER;
    } else if (!group->quorate) {
        error = KMR_TEXT_NO_QUORUM;
    }
    for (unsigned i = 0; !error && i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &group->members[i];

        if (member->present &&
            (!member->reported || member->load.max_syncs == 0)) {
            error = "a node is just joining; try again soon";
        }
    }
    if (error) {
        kmr_ipc_reply(client, 1, "", error);
    }
    return !error;
}

static bool is_healthy(const struct kmr_vm *vm, unsigned node)
{
    const struct kmr_peer *peer =
        kmr_pair_peer(&vm->pair, vm->daemon->group.members[node].name);

    return !kmr_color_is_unhealthy(peer ? peer->color : vm->pair.color);
}

static bool accepts_resync(const struct kmr_pair_status *owner,
                           const struct kmr_pair_status *target)
{
    return !owner->record.replicated ||
           kmr_relation_allows_copy(
               kmr_replica_compare(&owner->replica.meta, &target->replica));
}

/* Counts the VM's guest, and allows moves if nothing is wrong with the VM. */
static void add_vm(struct kmr_rebalance *cluster, struct kmr_vm *vm, bool bound)
{
    struct kmr_rebalance_vm *entry = &cluster->vms[cluster->count++];
    struct kmr_network_verdict network;
    struct kmr_status_view view;
    unsigned sides = 0;

    kmr_status_get_view(vm, &view);
    kmr_status_evaluate_network(vm, &view, &network);
    entry->memory_mib = view.best->memory_mib;
    entry->disk_mib = view.best->disk_mib;
    for (unsigned node = 0; node < KMR_GROUP_MAX; node++) {
        const struct kmr_pair_status *status = kmr_status_of_member(vm, node);
        bool usable;

        if (!status) {
            continue;
        }
        usable = !status->draining && is_healthy(vm, node);
        if (kmr_phase_is_owner((enum kmr_phase)status->phase)) {
            cluster->guests[node]++;
            entry->primary = node;
            sides += usable && status->phase == KMR_PHASE_PROTECTED;
        } else if (status->phase == KMR_PHASE_SYNCHRONIZED) {
            entry->standby = node;
            sides += usable;
        } else if ((status->phase == KMR_PHASE_IDLE ||
                    status->phase == KMR_PHASE_SPARE) &&
                   usable && accepts_resync(view.best, status)) {
            entry->targets |= 1u << node;
        }
    }
    entry->may_hand_over = !bound && sides == 2 && network.reason[0] == '\0' &&
                           view.best->verify.mismatch_bytes == 0;
    if (!entry->may_hand_over) {
        entry->targets = 0;
    }
}

static json_t *node_json(const struct kmr_member *member, unsigned guests)
{
    const struct kmr_load *load = &member->load;

    return json_pack("{s:s, s:o, s:i, s:i, s:I, s:I}", "node", member->name,
                     "room", kmr_json_text(load->room), "guests", (int)guests,
                     "pairs", (int)load->pairs, "used_mib",
                     (json_int_t)load->used_mib, "memory_mib",
                     (json_int_t)load->memory_mib);
}

static json_t *move_json(const struct kmr_daemon *daemon,
                         const struct kmr_rebalance *cluster,
                         struct kmr_rebalance_move move)
{
    const struct kmr_member *members = daemon->group.members;

    return json_pack(
        "{s:s, s:s, s:s, s:s, s:I, s:b}", "vm", daemon->vms[move.vm]->pair.vm,
        "role", move.handover ? "primary" : "standby", "from",
        members[move.from].name, "to", members[move.to].name, "disk_mib",
        (json_int_t)(move.handover ? 0 : cluster->vms[move.vm].disk_mib),
        "must_wait", move.must_wait);
}

void kmr_rebalance_request_plan(struct kmr_daemon *daemon,
                                struct kmr_ipc_client *client,
                                const char *bound)
{
    g_auto(GStrv) names = g_strsplit(bound, " ", KMR_VMS_MAX + 1);
    struct kmr_rebalance_vm vms[KMR_VMS_MAX] = { 0 };
    struct kmr_rebalance cluster = { .vms = vms };
    json_auto_t *plan = json_pack("{s:[], s:[]}", "nodes", "moves");
    g_autofree char *text = NULL;
    struct kmr_rebalance_move move;

    if (!check_cluster(&daemon->group, client)) {
        return;
    }
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        add_vm(&cluster, daemon->vms[i],
               g_strv_contains((const char *const *)names,
                               daemon->vms[i]->pair.vm));
    }
    KMR_GROUP_EACH(member, &daemon->group) {
        ptrdiff_t node = member - daemon->group.members;

        if (member->present) {
            cluster.loads[node] = member->load;
            json_array_append_new(json_object_get(plan, "nodes"),
                                  node_json(member, cluster.guests[node]));
        }
    }
    while (kmr_rebalance_next(&cluster, &move)) {
        json_array_append_new(json_object_get(plan, "moves"),
                              move_json(daemon, &cluster, move));
    }
    text = json_dumps(plan, JSON_COMPACT);
    kmr_ipc_reply(client, text ? 0 : 1, text ? text : "",
                  text ? "" : "out of memory");
}
