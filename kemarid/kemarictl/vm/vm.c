/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Builds the view of a VM from a snapshot of the cluster. See vm.h. */
#include "kemarictl/vm/vm.h"

#include <errno.h>

#include "kemarictl/util/json.h"
#include "kemarictl/vm/pair_status.h"

#define COPY(member, text) g_strlcpy(member, text, sizeof(member))

const struct kmr_ctl_replica *kmr_ctl_vm_replica(const struct kmr_ctl_vm *vm,
                                                 const char *node)
{
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (strcmp(vm->replicas[i].node, node) == 0) {
            return &vm->replicas[i];
        }
    }
    return NULL;
}

const char *kmr_ctl_vm_data_node(const struct kmr_ctl_vm *vm)
{
    const char *first = NULL;

    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *each = &vm->replicas[i];

        if (each->current && each->intact &&
            (!first || strcmp(each->node, first) < 0)) {
            first = each->node;
        }
    }
    return vm->primary[0] ? vm->primary : first;
}

/* `report` is empty for a replica that only the ownership record names. */
static void add_replica(struct kmr_ctl_vm *vm, const char *node,
                        const struct kmr_info_replica *report)
{
    struct kmr_ctl_replica replica = {
        .current = kmr_info_contains(vm->pair->replicated_disks.current, node),
        .reported = report->present,
        .intact = report->intact,
        .changed = report->changed,
        .unusable = report->unusable,
        .empty = report->empty,
        .open = report->open,
        .diverged = report->diverged,
        .kept = report->kept,
    };

    if (*node && !kmr_ctl_vm_replica(vm, node) &&
        vm->replica_count < G_N_ELEMENTS(vm->replicas)) {
        COPY(replica.node, node);
        COPY(replica.text, report->text);
        vm->replicas[vm->replica_count++] = replica;
    }
}

static void read_replicas(struct kmr_ctl_vm *vm)
{
    const struct kmr_info_replicated_disks *disks = &vm->pair->replicated_disks;

    vm->replicated = disks->present;
    vm->replica_count = 0;
    KMR_INFO_EACH(report, disks->replicas) {
        add_replica(vm, report->node, report);
    }
    KMR_INFO_EACH(node, disks->current) {
        add_replica(vm, node, &(struct kmr_info_replica){ .text = "" });
    }
}

static void read_status(struct kmr_ctl_vm *vm)
{
    struct kmr_info_status *status = vm->cluster.status;
    auto pair = KMR_INFO_FIND(status->pairs, name, vm->name);

    /* kemarid does not know a VM that Pacemaker has never started. */
    vm->pair = pair ? pair : kmr_ctl_pair_status_none();
    vm->status = status;
    /* This node keeps its name while kemarid is silent. */
    if (*status->node) {
        COPY(vm->node, status->node);
    }
    COPY(vm->primary, vm->pair->primary.node);
    COPY(vm->standby, vm->pair->standby.node);
    COPY(vm->unmanaged, vm->pair->unmanaged_on);
    COPY(vm->instance, vm->pair->primary.instance);
    vm->runs_here = vm->primary[0] && strcmp(vm->primary, vm->node) == 0;
    vm->is_protected = kmr_ctl_pair_status_is_fresh(vm->pair, "protected");
    vm->generation = vm->pair->generation;
    vm->suspended_s = vm->pair->suspended_s;
    read_replicas(vm);
}

kmr_err kmr_ctl_vm_load_parts(struct kmr_ctl_vm *vm, unsigned parts)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster next = {
        .timeout_ms = vm->cluster.timeout_ms
    };

    vm->pair = vm->pair ? vm->pair : kmr_ctl_pair_status_none();
    kmr_ctl_cluster_share(&next, &vm->cluster);
    TRY(kmr_ctl_cluster_load(&next, parts));
    kmr_ctl_cluster_share(&vm->cluster, &next);
    return 0;
}

kmr_err kmr_ctl_vm_refresh(struct kmr_ctl_vm *vm)
{
    TRY(kmr_ctl_vm_load_parts(vm, KMR_CTL_CLUSTER_STATUS));
    read_status(vm);
    return 0;
}

/* Fails only if the VM has a site record that cannot be read. */
static kmr_err read_site(struct kmr_ctl_vm *vm, const xmlNode *config)
{
    g_autofree char *error = NULL;

    vm->site = (struct kmr_ctl_site){};
    int err =
        CATCH(&error, kmr_ctl_site_record_load(config, vm->name, &vm->site));

    vm->has_site = err == 0;
    if (!config || err == 0 || err == -ENOENT) {
        return 0;
    }
    return kmr_ctl_fail(err, "%s", error);
}

kmr_err kmr_ctl_vm_view(struct kmr_ctl_vm *vm,
                        const struct kmr_ctl_cluster *cluster)
{
    const xmlNode *config = cluster->config;

    kmr_ctl_cluster_share(&vm->cluster, cluster);
    vm->pair = kmr_ctl_pair_status_none();
    vm->status = NULL;
    if (cluster->status) {
        read_status(vm);
    }
    vm->resource = kmr_ctl_vm_resource_of(cluster, vm->name);
    vm->has_resource = vm->resource.id[0];
    vm->unfinished = kmr_ctl_unfinished_of(config, cluster->status, vm->name);
    /* A damaged definition must not prevent a stop, or its own replacement. */
    g_clear_pointer(&vm->definition, kmr_ctl_definition_free);
    QUIETLY(kmr_ctl_definition_get(config, vm->name, &vm->definition));
    return read_site(vm, config);
}

kmr_err kmr_ctl_vm_load(struct kmr_ctl_vm *vm)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster next = {
        .timeout_ms = vm->cluster.timeout_ms
    };

    /* After a failure, the view still has the parts that have arrived. */
    QUIETLY(kmr_ctl_cluster_load(&next, KMR_CTL_CLUSTER_ALL));
    TRY(kmr_ctl_vm_view(vm, &next));
    return kmr_ctl_cluster_require(&next, KMR_CTL_CLUSTER_ALL);
}

kmr_err kmr_ctl_vm_update(struct kmr_ctl_vm *vm)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster next = {
        .timeout_ms = vm->cluster.timeout_ms
    };

    kmr_ctl_cluster_share(&next, &vm->cluster);
    QUIETLY(kmr_ctl_cluster_update(&next, KMR_CTL_CLUSTER_ALL));
    TRY(kmr_ctl_vm_view(vm, &next));
    return kmr_ctl_cluster_require(&next, KMR_CTL_CLUSTER_ALL);
}

kmr_err kmr_ctl_vm_update_resource(struct kmr_ctl_vm *vm)
{
    TRY(kmr_ctl_vm_load_parts(vm, KMR_CTL_CLUSTER_PACEMAKER));
    vm->resource = kmr_ctl_vm_resource_of(&vm->cluster, vm->name);
    vm->has_resource = vm->resource.id[0];
    return vm->has_resource
               ? 0
               : kmr_ctl_fail(-ENOENT, "%s has no Pacemaker resource",
                              vm->name);
}

void kmr_ctl_vm_clear(struct kmr_ctl_vm *vm)
{
    vm->pair = kmr_ctl_pair_status_none();
    vm->status = NULL;
    kmr_ctl_cluster_clear(&vm->cluster);
    g_clear_pointer(&vm->definition, kmr_ctl_definition_free);
}

bool kmr_ctl_vm_await_hashing(const struct kmr_ctl_vm *vm,
                              struct kmr_ctl_wait *wait)
{
    KMR_INFO_EACH(member, vm->status->members) {
        if (kmr_ctl_json_bool(json_object_get(member->survey, "hashing"),
                              vm->name)) {
            kmr_ctl_wait_progress(wait,
                                  "  waiting for %s to hash a read-only image",
                                  member->name);
            kmr_ctl_wait_restart(wait);
            return true;
        }
    }
    return false;
}
