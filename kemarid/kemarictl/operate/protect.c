/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `protect`, `unprotect` and `resync`. A VM is protected when a
 * standby QEMU on another node can take over its guest.
 */
#include <errno.h>
#include <stdio.h>

#include "core/suspension.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/placeholder.h"
#include "kemarictl/vm/protection.h"

#define PIN_ID KMR_CTL_UNFINISHED_PROTECT_PIN "%s"
#define PROMOTE_TIMEOUT_MS 180000u

static bool was_interrupted(const struct kmr_ctl_vm *vm)
{
    return kmr_ctl_unfinished_kind_of(vm->cluster.config, vm->name) ==
           KMR_CTL_UNFINISHED_PROTECT;
}

static kmr_err put_into_clone(xmlNode *config, const void *data)
{
    const struct kmr_ctl_vm *vm = data;

    return kmr_ctl_vm_resource_make_promotable(config, vm->name,
                                               vm->resource.id);
}

static kmr_err check_promotable(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    TRY(kmr_ctl_operation_lock(op));
    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_RESOURCE));
    if (vm->resource.clone[0] && !op->resuming) {
        return 0;
    }
    if (vm->unfinished.kind && !op->resuming) {
        return kmr_ctl_operation_refuse(op);
    }
    kmr_ctl_plan_summarize(&op->plan,
                           "%s becomes the promotable clone %s-clone.",
                           vm->name, vm->resource.id);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = vm->name, .live = true,
                 .edit = vm->resource.clone[0] ? NULL : put_into_clone,
                 .data = vm);
    return 0;
}

/* Without its constraints, the VM must stay where it is. */
static kmr_err start_placeholder(struct kmr_ctl_vm *vm)
{
    xmlNode *config;
    const char *pin = kmr_ctl_text(PIN_ID, vm->name);
    const char *placeholder = kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID, vm->name);

    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_GUEST));
    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    TRY(kmr_ctl_placeholder_start(&vm->cluster, config, vm->name, vm->primary,
                                  true));
    kmr_ctl_constraints_move(config, vm->resource.id, placeholder);
    kmr_ctl_constraints_pin(config, pin, vm->resource.id, vm->primary);
    kmr_ctl_constraints_opt_in(config, vm->resource.id, vm->primary);
    return kmr_ctl_cluster_commit(&vm->cluster, config);
}

static kmr_err end_placeholder(struct kmr_ctl_vm *vm)
{
    xmlNode *config;
    const char *clone = kmr_ctl_text("%s-clone", vm->resource.id);

    /*
     * The running monitor has the primitive's options, so only a probe tells
     * kemarid of the clone. After a failure, the VM needs its other hosts all
     * the more.
     */
    if (vm->primary[0]) {
        QUIETLY(kmr_ctl_cluster_reprobe(clone, vm->primary));
        QUIETLY(kmr_ctl_vm_await_resource(vm, true, PROMOTE_TIMEOUT_MS));
    }
    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    TRY(kmr_ctl_cib_remove(config, kmr_ctl_text(PIN_ID, vm->name)));
    kmr_ctl_placeholder_end(config, vm->name, clone);
    return kmr_ctl_cluster_commit(&vm->cluster, config);
}

/*
 * To Pacemaker, the guest's instance is unpromoted for a moment. That would
 * stop the resources that depend on it.
 */
static kmr_err make_promotable(struct kmr_ctl_vm *vm)
{
    bool has_placeholder = vm->unfinished.kind == KMR_CTL_UNFINISHED_PROTECT;

    if (!has_placeholder && vm->resource.running &&
        QUIETLY(kmr_ctl_vm_resource_check_dependents(vm->cluster.config,
                                                     vm->resource.id)) != 0) {
        has_placeholder = true;
        TRY(start_placeholder(vm));
    }
    if (!vm->resource.clone[0]) {
        TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, put_into_clone, vm));
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_boot_time_allow, vm->name,
                               NULL, false));
    TRY(kmr_ctl_vm_clear_failures(vm));
    return has_placeholder ? end_placeholder(vm) : 0;
}

static kmr_err check_protect(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    if (vm->suspended_s != 0) {
        kmr_ctl_plan_summarize(&op->plan, "the suspension of %s ends.",
                               vm->name);
        /* It may belong to a command that is changing the VM. */
        return kmr_ctl_operation_lock(op);
    }
    int err = vm->is_protected ? 0 : kmr_ctl_protection_check_resource(vm);

    return err == -ENOTSUP || was_interrupted(vm) ? check_promotable(op) : err;
}

static kmr_err protect(struct kmr_ctl_operation *op)
{
    op->await_protection = true;
    if (kmr_ctl_plan_find(&op->plan, KMR_CTL_CONFIGURE, NULL)) {
        return make_promotable(&op->vm);
    }
    if (op->vm.suspended_s != 0) {
        return kmr_ctl_protection_resume(&op->vm);
    }
    if (kmr_ctl_pair_status_is(op->vm.pair, "degraded") && op->vm.runs_here) {
        QUIETLY(kmr_ctl_vm_ask_primary(&op->vm, "resync"));
    }
    return 0;
}

KMR_CTL_COMMAND(protect) = {
    .name = "protect",
    .alias = "wait",
    .operands = "VM",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Wait until a VM is protected, and show the progress",
    .details = "This also ends a suspension by unprotect, and makes a "
               "resource promotable.",
    .unprivileged = true,
    .lock = KMR_CTL_LOCK_NONE,
    .finishes = KMR_CTL_UNFINISHED_PROTECT,
    .tolerates = KMR_CTL_UNFINISHED_ANY,
    .check = check_protect,
    .run = protect,
};

/* A command that has the VM's lock may be waiting for this very start. */
static int make_promotable_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    return kmr_ctl_error_report(
        KMR_CTL_CLUSTER_CHANGE(&cluster, kmr_ctl_vm_resource_make_promotable,
                               args->operands[0], args->operands[1]));
}

KMR_CTL_COMMAND(make_promotable) = {
    .name = "make-promotable",
    .operands = "VM RESOURCE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Put a primitive into a promotable clone, for the agent",
    .main = make_promotable_main,
    .exempt = true,
};

static kmr_err parse_duration(struct kmr_ctl_operation *op)
{
    const char *text = kmr_ctl_command_value(op->args, "--for");
    unsigned *seconds = op->state;

    *seconds =
        kmr_ctl_timestamp_duration_s(text ? text : "", KMR_SUSPENSION_MAX_S);
    if (*seconds == 0) {
        return kmr_ctl_fail(
            -EINVAL,
            "unprotect needs a duration from 1s to 24h, such as --for=30m");
    }
    return 0;
}

static kmr_err check_unprotect(struct kmr_ctl_operation *op)
{
    kmr_ctl_plan_summarize(
        &op->plan, "%s runs without a standby, and crashes if %s fails.",
        op->vm.name, op->vm.primary);
    return 0;
}

static kmr_err unprotect(struct kmr_ctl_operation *op)
{
    const unsigned *seconds = op->state;

    TRY(kmr_ctl_protection_suspend(&op->vm, *seconds));
    printf("%s is unprotected for %s, or until: kemarictl protect %s\n",
           op->vm.name, kmr_ctl_command_value(op->args, "--for"), op->vm.name);
    return 0;
}

static const struct kmr_ctl_option unprotect_options[] = {
    { "--for", "DURATION", "Required: from 1s to 24h, such as 30m", false },
    { 0 },
};

KMR_CTL_COMMAND(unprotect) = {
    .name = "unprotect",
    .operands = "VM",
    .options = unprotect_options,
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Let a VM run without a standby for a limited time",
    .needs = KMR_CTL_NEEDS_GUEST,
    .state_size = sizeof(unsigned),
    .parse = parse_duration,
    .check = check_unprotect,
    .run = unprotect,
};

static kmr_err resync(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    TRY(kmr_ctl_vm_ask_primary(vm, "resync"));
    if (vm->is_protected) {
        printf("%s is protected already\n", vm->name);
    } else {
        printf("%s no longer waits for a retry; to follow its standby, run: "
               "kemarictl protect %s\n",
               vm->name, vm->name);
    }
    return 0;
}

KMR_CTL_COMMAND(resync) = {
    .name = "resync",
    .operands = "VM",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Start a new standby now, without waiting for a retry",
    .unprivileged = true,
    .lock = KMR_CTL_LOCK_NONE,
    .needs = KMR_CTL_NEEDS_GUEST,
    .run = resync,
};
