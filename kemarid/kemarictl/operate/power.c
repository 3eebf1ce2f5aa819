/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Implements `start`, `stop` and `reset`. */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/define/create.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/consequences.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/operation.h"

static int check_cluster(const struct kmr_ctl_vm *vm, char **ret_error)
{
    return kmr_ctl_precondition_require(
        vm->has_resource ? KMR_CTL_OCCASION_START
                         : KMR_CTL_OCCASION_FIRST_START,
        vm->name, vm->definition->storage == KMR_CTL_STORAGE_SHARED, ret_error);
}

static int check_start(struct kmr_ctl_operation *op, char **ret_error)
{
    struct kmr_ctl_vm *vm = &op->vm;
    int err = vm->has_resource
                  ? kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_RESOURCE, ret_error)
                  : kmr_ctl_vm_resource_check_id(vm->name, NULL, ret_error);

    if (!err && vm->has_site && !vm->has_resource) {
        return kmr_ctl_error_set(
            ret_error, -ENOENT,
            "%s has a second site, so its resource needs a ticket; run: "
            "kemarictl site setup %s IN OUT",
            vm->name, vm->name);
    }
    if (err || (!vm->resource.running &&
                ((err = kmr_ctl_site_record_check_boot(vm->name, ret_error)) ||
                 (err = check_cluster(vm, ret_error))))) {
        return err;
    }
    printf("Plan: %s %s.\n", vm->name,
           !vm->has_resource      ? "gets a promotable resource, and boots"
           : vm->resource.running ? "keeps running"
                                  : "boots");
    return 0;
}

static int complete_constraints(char **ret_error)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    g_autoptr(GString) changes = g_string_new(NULL);
    int err = kmr_ctl_cib_read(&cib, ret_error);

    if (!err) {
        kmr_ctl_constraints_complete(cib.config, changes);
    }
    if (changes->len > 0 && !(err = kmr_ctl_cib_commit(&cib, ret_error))) {
        fputs(changes->str, stdout);
    }
    return err;
}

static int start(struct kmr_ctl_operation *op, char **ret_error)
{
    struct kmr_ctl_vm *vm = &op->vm;
    int err = kmr_ctl_precondition_establish(ret_error);

    if (!err && op->resuming) {
        err = kmr_ctl_create_replicas(vm, ret_error);
    }
    err = err ? err : kmr_ctl_vm_resource_create(vm->name, ret_error);
    err = err ? err : complete_constraints(ret_error);
    err = err ? err : kmr_ctl_vm_clear_failures(vm, ret_error);
    if (!err && !(err = kmr_ctl_vm_start(vm, ret_error))) {
        printf("%s runs on %s\n", vm->name, vm->primary);
    }
    if (!err && vm->resource.clone[0] && !vm->is_protected) {
        printf("To wait for its standby, run: kemarictl protect %s\n",
               vm->name);
    }
    return err;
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

static int check_stop(struct kmr_ctl_operation *op, char **ret_error)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    g_autofree char *victims = NULL;
    unsigned shutdown_s =
        vm->primary[0] ? kmr_ctl_boot_time_shutdown_s(vm->name, &vm->resource)
                       : 0;

    if (vm->resource.enabled &&
        kmr_ctl_consequences_check_stop(vm->resource.id, &victims) == -EBUSY) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "other resources depend on %s; to stop them too, run: pcs "
            "resource disable %s --wait%s",
            vm->name, vm->resource.id, victims);
    }
    printf("Plan: %s %s.\n", vm->name,
           vm->resource.active ? "shuts down, and stays off" : "stays off");
    if (shutdown_s) {
        printf("It is killed if it still runs after %u s.\n", shutdown_s);
    } else if (vm->primary[0]) {
        printf("It is killed if it still runs after three quarters of the "
               "resource's %s timeout, or after shutdown_ms if that is "
               "shorter.\n",
               vm->resource.clone[0] ? "demote" : "stop");
    }
    return 0;
}

static int stop(struct kmr_ctl_operation *op, char **ret_error)
{
    int err = kmr_ctl_vm_stop(&op->vm, ret_error);

    if (!err) {
        printf("%s is stopped\n", op->vm.name);
    }
    return err;
}

KMR_CTL_COMMAND(stop) = {
    .name = "stop",
    .alias = "shutdown",
    .operands = "VM",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Shut a VM down, and keep it off",
    .needs = KMR_CTL_NEEDS_RESOURCE,
    /* A transfer may have the guest's only memory in a paused QEMU. */
    .tolerates = (KMR_CTL_UNFINISHED_ANY & ~KMR_CTL_UNFINISHED_TRANSFER) |
                 KMR_CTL_UNFINISHED_RENAME,
    .check = check_stop,
    .run = stop,
};

static int check_reset(struct kmr_ctl_operation *op, char **ret_error)
{
    (void)ret_error;
    printf("Plan: %s is reset on %s, and loses its unsaved data.\n",
           op->vm.name, op->vm.primary);
    return 0;
}

/*
 * Unlike `virsh reset`, kemarid also resumes a guest that a fault has stopped,
 * and only while it is the owner.
 */
static int reset(struct kmr_ctl_operation *op, char **ret_error)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    int err = kmr_ctl_vm_ask_primary(vm, "reset", ret_error);

    if (!err) {
        printf("%s was reset, and is booting on %s\n", vm->name, vm->primary);
    }
    return kmr_ctl_error_prefix(ret_error, err,
                                "cannot reset %s on %s: ", vm->name,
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
