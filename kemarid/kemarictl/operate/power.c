/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Implements `start`, `stop` and `reset`. */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/define/create.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/changed_replica.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/consequences.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/pair_status.h"

#define FORCE_TIMEOUT_MS 600000u

static kmr_err check_cluster(const struct kmr_ctl_vm *vm)
{
    return kmr_ctl_precondition_require(vm->has_resource
                                            ? KMR_CTL_OCCASION_START
                                            : KMR_CTL_OCCASION_FIRST_START,
                                        vm->name,
                                        vm->definition->storage ==
                                            KMR_CTL_STORAGE_SHARED);
}

static kmr_err check_start(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    if (vm->has_site && !vm->has_resource) {
        return kmr_ctl_fail(
            -ENOENT,
            "%s has a second site, so its resource needs a ticket; run: "
            "kemarictl site setup %s IN OUT",
            vm->name, vm->name);
    }
    if (vm->has_resource) {
        TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_RESOURCE));
    }
    if (!vm->resource.running) {
        TRY(kmr_ctl_site_record_check_boot(&vm->cluster, vm->name));
        TRY(check_cluster(vm));
        TRY(kmr_ctl_changed_replica_check(vm));
    }
    printf("Plan: %s %s.\n", vm->name,
           !vm->has_resource      ? "gets a promotable resource, and boots"
           : vm->resource.running ? "keeps running"
                                  : "boots");
    return 0;
}

static kmr_err configure(xmlNode *config, const char *vm, GString *changes)
{
    TRY(kmr_ctl_vm_resource_create(config, vm));
    kmr_ctl_constraints_complete(config, changes);
    return 0;
}

static kmr_err start(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;
    g_autoptr(GString) changes = g_string_new(NULL);

    TRY(kmr_ctl_precondition_establish());
    if (op->resuming) {
        TRY(kmr_ctl_create_replicas(vm));
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, configure, vm->name, changes));
    fputs(changes->str, stdout);
    TRY(kmr_ctl_vm_clear_failures(vm));
    TRY(kmr_ctl_vm_start(vm));
    printf("%s runs on %s\n", vm->name, vm->primary);
    if (vm->resource.clone[0] && !vm->is_protected) {
        printf("To wait for its standby, run: kemarictl protect %s\n",
               vm->name);
    }
    return 0;
}

KMR_CTL_COMMAND(start) = {
    .name = "start",
    .operands = "VM",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Boot a VM",
    .details = "A defined VM gets a Pacemaker resource, if it has none.",
    .needs = KMR_CTL_NEEDS_DEFINITION,
    .finishes = KMR_CTL_UNFINISHED_CREATE,
    .tolerates = KMR_CTL_UNFINISHED_DEVICE,
    .check = check_start,
    .run = start,
};

static bool is_forced(const struct kmr_ctl_operation *op)
{
    return kmr_ctl_command_flag(op->args, "--force");
}

/* The command that waits for the guest's shutdown has the lock. */
static kmr_err parse_stop(struct kmr_ctl_operation *op)
{
    if (is_forced(op)) {
        op->locking = KMR_CTL_LOCK_NONE;
    }
    return 0;
}

/* Does the runner's checks, which it omits without the lock. */
static kmr_err load_unlocked(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    TRY(kmr_ctl_vm_load(vm));
    if ((vm->unfinished.running && vm->resource.enabled) ||
        (vm->unfinished.kind & ~op->args->command->tolerates)) {
        return kmr_ctl_operation_refuse(op);
    }
    return vm->status->quorate
               ? 0
               : kmr_ctl_fail(-ENOLINK,
                              "this node has no quorum; start more nodes, "
                              "and try again");
}

static kmr_err check_stop(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    g_autofree char *victims = NULL;

    TRY(is_forced(op) ? load_unlocked(op) : 0);
    TRY(kmr_ctl_vm_require(&op->vm, KMR_CTL_NEEDS_RESOURCE));
    if (vm->resource.enabled &&
        CATCH(&victims, kmr_ctl_consequences_check_stop(vm->resource.id)) ==
            -EBUSY) {
        return kmr_ctl_fail(
            -EBUSY,
            "other resources depend on %s; to stop them too, run: pcs "
            "resource disable %s --wait%s",
            vm->name, vm->resource.id, victims);
    }
    if (is_forced(op) && vm->primary[0]) {
        printf("Plan: %s is killed on %s, loses its unsaved data, and stays "
               "off.\n",
               vm->name, vm->primary);
        return 0;
    }
    printf("Plan: %s %s.\n", vm->name,
           vm->resource.active ? "shuts down, and stays off" : "stays off");
    if (vm->primary[0]) {
        printf("It is killed if it still runs after %u s, or at once by: "
               "kemarictl stop %s --force\n",
               kmr_ctl_boot_time_shutdown_s(vm->cluster.config, vm->name),
               vm->name);
    }
    return 0;
}

/*
 * Pacemaker may be busy for minutes, so kemarid kills the guest. Until the
 * resource has stopped, a takeover or an earlier promote can bring it back.
 */
static kmr_err force_off(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = FORCE_TIMEOUT_MS };
    int err = kmr_ctl_vm_enable(vm, false);

    while (!err && kmr_ctl_wait_next(&wait) &&
           !(err = kmr_ctl_vm_update_resource(vm))) {
        g_autofree char *refusal = NULL;

        /* Without the lock, another command may enable the resource again. */
        if (vm->resource.enabled) {
            return kmr_ctl_fail(-EBUSY, "%s was started again meanwhile",
                                vm->name);
        }
        if (QUIETLY(kmr_ctl_vm_refresh(vm)) == 0 && vm->primary[0] &&
            !vm->pair->stale) {
            CATCH(&refusal, kmr_ctl_vm_ask_primary(vm, "destroy"));
            kmr_ctl_wait_progress(&wait, "%s: %s", vm->name,
                                  refusal ? refusal : "forced off");
        } else if (kmr_ctl_pair_status_has_stuck_qemu(vm->pair)) {
            kmr_ctl_wait_progress(&wait, "%s: waiting for its QEMU to exit: %s",
                                  vm->name, vm->pair->reason);
        } else if (!vm->resource.active || !vm->resource.managed) {
            break;
        }
    }
    if (err) {
        return err;
    }
    return kmr_ctl_vm_wait_stopped(vm);
}

static kmr_err stop(struct kmr_ctl_operation *op)
{
    int err = is_forced(op) ? force_off(&op->vm) : kmr_ctl_vm_stop(&op->vm);

    if (!err) {
        printf("%s is stopped\n", op->vm.name);
    }
    return err;
}

static const struct kmr_ctl_option stop_options[] = {
    { "--force", NULL, "Kill the guest at once; it loses its unsaved data",
      false },
    { 0 },
};

KMR_CTL_COMMAND(stop) = {
    .name = "stop",
    .alias = "shutdown",
    .operands = "VM",
    .options = stop_options,
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Shut a VM down, and keep it off",
    /* A transfer may have the guest's only memory in a paused QEMU. */
    .tolerates = (KMR_CTL_UNFINISHED_ANY & ~KMR_CTL_UNFINISHED_TRANSFER) |
                 KMR_CTL_UNFINISHED_RENAME,
    .parse = parse_stop,
    .check = check_stop,
    .run = stop,
};

static kmr_err check_reset(struct kmr_ctl_operation *op)
{
    printf("Plan: %s is reset on %s, and loses its unsaved data.\n",
           op->vm.name, op->vm.primary);
    return 0;
}

/*
 * Unlike `virsh reset`, kemarid also resumes a guest that a fault has stopped,
 * and only while it is the owner.
 */
static kmr_err reset(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    int err = kmr_ctl_vm_ask_primary(vm, "reset");

    if (!err) {
        printf("%s was reset, and is booting on %s\n", vm->name, vm->primary);
    }
    return kmr_ctl_error_prefix(err, "cannot reset %s on %s: ", vm->name,
                                vm->primary);
}

KMR_CTL_COMMAND(reset) = {
    .name = "reset",
    .operands = "VM",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Reset a hung guest, which loses its unsaved data",
    .lock = KMR_CTL_LOCK_NONE, /* A backup may hold the lock for hours. */
    .needs = KMR_CTL_NEEDS_GUEST,
    .check = check_reset,
    .run = reset,
};
