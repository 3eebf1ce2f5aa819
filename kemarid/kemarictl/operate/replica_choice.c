/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `force-boot` and `discard`, by which an operator chooses between
 * replicas. kemarid decides whether they are possible (daemon/replica_admin.c).
 */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/run/operation.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/genid.h"

#define WAIT_MS 120000 /* kemarid inspects the disk images twice. */

/* Has kemarid inspect the local replica, and notes what it would do. */
static kmr_err preview(struct kmr_ctl_operation *op)
{
    g_autofree char *text = NULL;
    int err = CATCH(&text, kmr_ctl_client_call(KMR_ARGV(op->args->command->name,
                                                        op->vm.name),
                                               WAIT_MS, NULL));

    if (err != KMR_CTL_USAGE) {
        return kmr_ctl_fail(err, "%s", text);
    }
    kmr_ctl_plan_note(&op->plan, "%s", text);
    return kmr_ctl_vm_refresh(&op->vm);
}

static kmr_err apply(struct kmr_ctl_operation *op)
{
    return kmr_ctl_client_call(KMR_ARGV(op->args->command->name, op->vm.name,
                                        KMR_CTL_ACCEPT_DATA_LOSS),
                               WAIT_MS, NULL);
}

/* The command has to work without quorum, and without Pacemaker. */
static kmr_err lock_if_possible(struct kmr_ctl_operation *op)
{
    int err = kmr_ctl_operation_lock(op);

    if (err != -ENOLINK && err != -EHOSTDOWN && err != -EIO) {
        return err;
    }
    QUIETLY(kmr_ctl_vm_load(&op->vm));
    return op->vm.unfinished.enforced ? kmr_ctl_operation_refuse(op) : 0;
}

/* A definition that has gone back must not cost the writes since then. */
static kmr_err check_way_back(const struct kmr_ctl_vm *vm)
{
    KMR_INFO_EACH(disk, vm->pair->redefined_disks) {
        if (*disk->current) {
            return kmr_ctl_fail(
                -ESTALE,
                "the data of the disk %s is intact in %s, but %s would boot "
                "from %s; give the disk its source again with: kemarictl edit "
                "%s. To lose that data instead, first move it to another "
                "directory",
                disk->disk, disk->current, vm->name, disk->defined, vm->name);
        }
    }
    return 0;
}

static void plan_losses(const struct kmr_ctl_vm *vm, struct kmr_ctl_plan *plan)
{
    const struct kmr_info_replicated_disks *disks = &vm->pair->replicated_disks;

    /* With the node, the guard also judges the images that would boot. */
    KMR_CTL_PLAN(plan, KMR_CTL_GIVE_UP, .vm = vm->name, .node = vm->node,
                 .text = kmr_ctl_text("Data is lost if %s still runs anywhere.",
                                      vm->name));
    if (!kmr_info_contains(disks->current, vm->node)) {
        KMR_INFO_EACH(node, disks->current) {
            KMR_CTL_PLAN(plan, KMR_CTL_GIVE_UP, .vm = vm->name,
                         .text =
                             kmr_ctl_text("The newer writes on %s are lost.",
                                          node));
        }
    }
    KMR_INFO_EACH(replica, disks->replicas) {
        if (!g_str_equal(replica->node, vm->node)) {
            KMR_CTL_PLAN(plan, KMR_CTL_GIVE_UP, .vm = vm->name,
                         .node = replica->node);
        }
    }
}

/* Images that were changed by hand may be an older copy, too. */
static bool may_go_back_in_time(const struct kmr_ctl_vm *vm)
{
    const struct kmr_ctl_replica *local = kmr_ctl_vm_replica(vm, vm->node);

    return vm->replicated && !(local && local->current && local->intact);
}

static void plan_genid(const struct kmr_ctl_vm *vm, struct kmr_ctl_plan *plan)
{
    const char *text = kmr_ctl_genid_describe(vm->definition);
    bool has_pacemaker = vm->cluster.cib && vm->cluster.mon;

    if (text && has_pacemaker && vm->status->quorate) {
        KMR_CTL_PLAN(plan, KMR_CTL_CONFIGURE, .vm = vm->name, .text = text);
    } else if (text || !has_pacemaker) {
        kmr_ctl_plan_note(plan,
                          "WARNING: the CIB cannot be changed now, so the "
                          "guest keeps any fixed <genid>; before it boots, "
                          "replace that with: kemarictl edit %s",
                          vm->name);
    }
}

static kmr_err check_force_boot(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    TRY(lock_if_possible(op));
    TRY(preview(op));
    TRY(check_way_back(vm));
    kmr_ctl_plan_summarize(&op->plan,
                           "%s counts as stopped, and may boot on %s.",
                           vm->name, vm->node);
    plan_losses(vm, &op->plan);
    if (may_go_back_in_time(vm)) {
        plan_genid(vm, &op->plan);
    }
    return 0;
}

static kmr_err force_boot(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    /* An enabled resource boots as soon as kemarid allows it. */
    if (kmr_ctl_plan_find(&op->plan, KMR_CTL_CONFIGURE, vm->name)) {
        TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_genid_renew,
                                   vm->name));
    }
    TRY(apply(op));
    printf("%s counts as stopped, and may boot on %s; see: kemarictl status "
           "%s\n",
           vm->name, vm->node, vm->name);
    return 0;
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
    const struct kmr_ctl_vm *vm = &op->vm;

    TRY(preview(op));
    kmr_ctl_plan_summarize(&op->plan, "%s gives up its replica of %s.",
                           vm->node, vm->name);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_GIVE_UP, .vm = vm->name, .node = vm->node);
    return 0;
}

static kmr_err discard(struct kmr_ctl_operation *op)
{
    TRY(apply(op));
    printf("The replica on %s may be overwritten now. To follow the resync: "
           "kemarictl protect %s\n",
           op->vm.node, op->vm.name);
    return 0;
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
