/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives a new or reinstalled host its empty replicas and read-only files. */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/define/provision.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

/* Only a node with the newest data is sure to have the present sizes. */
static kmr_err measure(const struct kmr_ctl_vm *vm,
                       struct kmr_ctl_provision *provision)
{
    provision->source =
        vm->generation == 0 ? vm->definition->origin : kmr_ctl_vm_data_node(vm);
    if (provision->source) {
        return kmr_ctl_provision_ask_sizes(provision);
    }
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (vm->replicas[i].current && vm->replicas[i].unusable) {
            return kmr_ctl_fail(
                -ENOENT,
                "%s has a current replica of %s, but lacks an image of it, and "
                "no online node has a copy. Put that image back, start the "
                "node with another current replica, or run: kemarictl restore "
                "%s DIRECTORY",
                vm->replicas[i].node, vm->name, vm->name);
        }
    }
    return kmr_ctl_fail(-ESTALE,
                        "no online node has a current replica of %s; "
                        "see: kemarictl status %s",
                        vm->name, vm->name);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_provision *provision = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;

    *provision = (struct kmr_ctl_provision){
        .xml = vm->definition->xml,
        .hosts = kmr_ctl_nodes_hosts(vm->cluster.config, vm->name),
        .source = vm->primary,
        .replicated = vm->definition->storage == KMR_CTL_STORAGE_REPLICATED,
        .disk = "",
        .only_missing = true,
        .only_online = true,
        .plan = &op->plan,
    };
    TRY(kmr_ctl_definition_validate(vm->definition));
    if (provision->replicated) {
        TRY(measure(vm, provision));
    }
    kmr_ctl_plan_summarize(&op->plan,
                           "each host gets the images of %s that it lacks.",
                           vm->name);
    return kmr_ctl_provision(provision);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_provision *provision = op->state;

    provision->apply = true;
    TRY(kmr_ctl_provision(provision));
    if (kmr_ctl_pair_status_is(op->vm.pair, "degraded")) {
        QUIETLY(kmr_ctl_vm_ask_primary(&op->vm, "resync"));
    }
    printf("%s: each online host has its files\n", op->vm.name);
    return 0;
}

static bool selects(G_GNUC_UNUSED const struct kmr_ctl_args *args,
                    const struct kmr_ctl_vm *vm)
{
    return !kmr_ctl_pacemaker_is_deleted(&vm->cluster, vm->pair);
}

static const struct kmr_ctl_option options[] = {
    { "--all", NULL, "Do so for all VMs", false },
    { 0 },
};

KMR_CTL_COMMAND(provision) = {
    .name = "provision",
    .operands = "VM|--all",
    .options = options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Give a new or reinstalled host the images that it lacks",
    .needs = KMR_CTL_NEEDS_DEFINITION,
    .state_size = sizeof(struct kmr_ctl_provision),
    .selects = selects,
    .check = check,
    .run = run,
};
