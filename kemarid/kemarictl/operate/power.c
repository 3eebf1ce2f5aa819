/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Implements `start`, `stop` and `reset`. */
#include <errno.h>
#include <stdio.h>

#include "common/clock.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/define/create.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/changed_replica.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define FORCE_TIMEOUT_MS 600000u
#define USUAL_STOP_MS 5000u       /* A longer wait is explained. */
#define FENCING_TIMEOUT_MS 60000u /* Pacemaker's default stonith-timeout */

/* The guard would refuse the boot, but the fencing may be under way. */
static kmr_err await_fencing(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = FENCING_TIMEOUT_MS };

    while (!vm->primary[0] && g_str_equal(vm->pair->waits_for, "fencing") &&
           kmr_ctl_wait_next(&wait)) {
        kmr_ctl_wait_progress(&wait, "%s: %s", vm->name,
                              kmr_ctl_pair_status_reason(vm->pair));
        TRY(kmr_ctl_vm_update(vm));
    }
    return 0;
}

static kmr_err check_start(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    if (!op->dry_run) {
        TRY(await_fencing(vm));
    }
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
        TRY(kmr_ctl_changed_replica_check(vm));
        /* Its inspections may have found an image that was put back. */
        TRY(kmr_ctl_vm_refresh(vm));
    }
    if (!vm->has_resource) {
        kmr_ctl_plan_summarize(&op->plan,
                               "%s gets a promotable resource, and boots.",
                               vm->name);
    }
    /* Until the other replicas exist, only the origin can boot. */
    const char *origin =
        kmr_ctl_create_lacks_replicas(op) ? vm->definition->origin : NULL;

    KMR_CTL_PLAN(&op->plan, KMR_CTL_BOOT, .vm = vm->name, .node = origin,
                 .origin = g_strcmp0(origin, vm->node) != 0 ? origin : NULL);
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

    TRY(kmr_ctl_precondition_provide(&vm->cluster));
    if (kmr_ctl_create_lacks_replicas(op)) {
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
    if (!vm->status->quorate) {
        return kmr_ctl_fail(
            -ENOLINK,
            "this node has no quorum; start more nodes, and try again");
    }
    return 0;
}

static kmr_err check_stop(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    if (is_forced(op)) {
        TRY(load_unlocked(op));
    }
    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_RESOURCE));
    KMR_CTL_PLAN(&op->plan, is_forced(op) ? KMR_CTL_KILL : KMR_CTL_STOP,
                 .vm = vm->name);
    if (!is_forced(op) && vm->primary[0]) {
        kmr_ctl_plan_note(
            &op->plan,
            "It is killed if it still runs after %u s, or at once by: "
            "kemarictl stop %s --force",
            kmr_ctl_boot_time_shutdown_s(vm->cluster.config, vm->name),
            vm->name);
    }
    return 0;
}

/* Returns the outcome as a line of progress. */
static const char *kill_guest(struct kmr_ctl_vm *vm)
{
    char *refusal = NULL;

    CATCH(&refusal, kmr_ctl_vm_ask_primary(vm, "destroy"));
    return refusal ? kmr_ctl_keep(refusal, g_free) : "forced off";
}

/* Returns what the stop waits for after the guest's end, or NULL. */
static const char *explain_wait(struct kmr_ctl_vm *vm, const char *node)
{
    if (kmr_ctl_pair_status_has_stuck_qemu(vm->pair)) {
        return kmr_ctl_text("waiting for its QEMU to exit: %s",
                            vm->pair->reason);
    }
    if (!vm->resource.active || !vm->resource.managed) {
        return NULL;
    }
    const char *unfenced = kmr_ctl_pacemaker_explain_unfenced(&vm->cluster);

    if (unfenced) {
        return kmr_ctl_text("Pacemaker cannot finish the stop while %s",
                            unfenced);
    }
    return kmr_ctl_text("waiting for Pacemaker to finish the stop; if the "
                        "storage hangs%s%s, that lasts until it returns, or "
                        "until the node is fenced",
                        *node ? " on " : "", node);
}

/*
 * Pacemaker may be busy for minutes, so kemarid kills the guest. Until the
 * resource has stopped, a takeover or an earlier promote can bring it back.
 */
static kmr_err force_off(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = FORCE_TIMEOUT_MS };
    const char *node = kmr_ctl_text("%s", vm->primary);
    uint64_t patience_ms = kmr_now_ms() + USUAL_STOP_MS;

    TRY(kmr_ctl_vm_enable(vm, false));
    while (kmr_ctl_wait_next(&wait)) {
        KMR_CTL_SCRATCH_SCOPE;

        TRY(kmr_ctl_vm_update_resource(vm));
        /* Without the lock, another command may enable the resource again. */
        if (vm->resource.enabled) {
            return kmr_ctl_fail(-EBUSY, "%s was started again meanwhile",
                                vm->name);
        }
        bool runs = QUIETLY(kmr_ctl_vm_refresh(vm)) == 0 && vm->primary[0] &&
                    !vm->pair->stale;
        const char *progress = runs ? kill_guest(vm) : explain_wait(vm, node);

        if (!progress) {
            break;
        }
        if (vm->primary[0] || kmr_now_ms() >= patience_ms) {
            kmr_ctl_wait_progress(&wait, "%s: %s", vm->name, progress);
        }
    }
    return kmr_ctl_vm_wait_stopped(vm);
}

static kmr_err stop(struct kmr_ctl_operation *op)
{
    TRY(is_forced(op) ? force_off(&op->vm) : kmr_ctl_vm_stop(&op->vm));
    printf("%s is stopped\n", op->vm.name);
    return 0;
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
    .destructive = true, /* A QEMU may have the only copy of a disk. */
    .parse = parse_stop,
    .check = check_stop,
    .run = stop,
};

static kmr_err check_reset(struct kmr_ctl_operation *op)
{
    KMR_CTL_PLAN(&op->plan, KMR_CTL_RESET, .vm = op->vm.name);
    return 0;
}

/*
 * Unlike `virsh reset`, kemarid also resumes a guest that a fault has stopped,
 * and only while it is the owner.
 */
static kmr_err reset(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    TRY(kmr_ctl_error_prefix(kmr_ctl_vm_ask_primary(vm, "reset"),
                             "cannot reset %s on %s: ", vm->name, vm->primary));
    printf("%s was reset, and is booting on %s\n", vm->name, vm->primary);
    return 0;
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
