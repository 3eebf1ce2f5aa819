/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `force-boot` and `discard`, by which an operator chooses between
 * replicas. kemarid decides whether they are possible (daemon/replica_admin.c).
 */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/run/operation.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"

#define WAIT_MS 120000 /* kemarid inspects the disk images twice. */

/* Has kemarid inspect the local replica, and prints what it would do. */
static kmr_err preview(struct kmr_ctl_operation *op)
{
    g_autofree char *text = NULL;
    int err = CATCH(&text, kmr_ctl_client_call(KMR_ARGV(op->args->command->name,
                                                        op->vm.name),
                                               WAIT_MS, NULL));

    if (err != KMR_CTL_USAGE) {
        return kmr_ctl_fail(err, "%s", text);
    }
    puts(text);
    return kmr_ctl_vm_refresh(&op->vm);
}

static kmr_err apply(struct kmr_ctl_operation *op)
{
    return kmr_ctl_client_call(KMR_ARGV(op->args->command->name, op->vm.name,
                                        "--accept-data-loss"),
                               WAIT_MS, NULL);
}

/* The command has to work without quorum, and without Pacemaker. */
static kmr_err lock_if_possible(struct kmr_ctl_operation *op)
{
    int err = kmr_ctl_operation_lock(op);

    if (err != -ENOLINK && err != -EHOSTDOWN && err != -EIO) {
        return err;
    }
    QUIETLY(kmr_ctl_cluster_load(&op->vm.cluster, KMR_CTL_CLUSTER_CIB));
    op->vm.unfinished =
        kmr_ctl_unfinished_of(op->vm.cluster.config, op->vm.name);
    return op->vm.unfinished.enforced ? kmr_ctl_operation_refuse(op) : 0;
}

static kmr_err check_force_boot(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    const struct kmr_ctl_replica *local;

    TRY(lock_if_possible(op));
    TRY(preview(op));
    kmr_ctl_operation_loses(op, "Data is lost if %s still runs anywhere.",
                            vm->name);
    local = kmr_ctl_vm_replica(vm, vm->node);
    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *replica = &vm->replicas[i];

        if (replica->current && !(local && local->current)) {
            kmr_ctl_operation_loses(op, "The newer writes on %s are lost.",
                                    replica->node);
        }
        if (replica->reported && strcmp(replica->node, vm->node) != 0) {
            kmr_ctl_operation_loses(op, "To be overwritten: %s", replica->text);
        }
    }
    return 0;
}

static kmr_err force_boot(struct kmr_ctl_operation *op)
{
    int err = apply(op);

    if (!err) {
        printf("%s counts as stopped, and may boot on %s; see: kemarictl "
               "status %s\n",
               op->vm.name, op->vm.node, op->vm.name);
    }
    return err;
}

KMR_CTL_COMMAND(force_boot) = {
    .name = "force-boot",
    .operands = "VM",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Declare a VM stopped everywhere, so that it can boot here",
    .details = "Data is lost if the VM still runs, or if the replica here "
               "is outdated.",
    .lock = KMR_CTL_LOCK_NONE,
    .destructive = true,
    .tolerates = KMR_CTL_UNFINISHED_DEVICE,
    .check = check_force_boot,
    .run = force_boot,
};

static kmr_err check_discard(struct kmr_ctl_operation *op)
{
    int err = preview(op);
    const struct kmr_ctl_replica *local =
        kmr_ctl_vm_replica(&op->vm, op->vm.node);

    if (!err) {
        kmr_ctl_operation_loses(op, "To be overwritten: %s",
                                local ? local->text : "the local replica");
    }
    return err;
}

static kmr_err discard(struct kmr_ctl_operation *op)
{
    int err = apply(op);

    if (!err) {
        printf(
            "The replica on %s may be overwritten now. To follow the resync: "
            "kemarictl protect %s\n",
            op->vm.node, op->vm.name);
    }
    return err;
}

KMR_CTL_COMMAND(discard) = {
    .name = "discard",
    .operands = "VM",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Allow a resync to overwrite this node's disk replica",
    .destructive = true,
    .tolerates = KMR_CTL_UNFINISHED_DEVICE,
    .check = check_discard,
    .run = discard,
};
