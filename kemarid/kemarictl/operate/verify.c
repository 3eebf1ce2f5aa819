/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Verifies replicated disks online, like `drbdadm verify`. QEMU does the work.
 * This command sends the request through the local kemarid to the primary, and
 * polls the status, so interrupting it does not stop the verification.
 *
 * The primary, which runs the guest, and its standby each have a copy of the
 * disks, a replica. A mismatch is a block in which the two differ. Kemari
 * cannot tell which is right, so a repair needs --keep=NODE.
 */
#include <errno.h>
#include <stdio.h>

#include "core/verify.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define PRIMARY_TIMEOUT_MS 30000 /* for the primary to act on a request */

/*
 * Sends `action` to the primary, and waits until its counter of requests shows
 * that it has accepted or rejected the action.
 */
static kmr_err request(struct kmr_ctl_operation *op, const char *action)
{
    const char *mib_s = kmr_ctl_command_value(op->args, "--bandwidth");
    struct kmr_ctl_wait wait = { .timeout_ms = PRIMARY_TIMEOUT_MS };
    struct kmr_ctl_vm *vm = &op->vm;
    long long before = vm->pair->verify.requests;

    /* Rate 0 selects the configured limit. */
    TRY(kmr_ctl_client_call(KMR_ARGV("verify", vm->name, action, vm->instance,
                                     mib_s ? mib_s : "0"),
                            KMR_CTL_CLIENT_WAIT_MS, NULL));
    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_refresh(vm));
        const char *error = vm->pair->verify.error;

        if (vm->pair->verify.requests != before) {
            return *error ? kmr_ctl_fail(-EIO, "%s: %s", vm->name, error) : 0;
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT, "%s: the primary does not respond; see kemarictl status %s",
        vm->name, vm->name);
}

/* Starts a job, and prints its progress. Fails if a mismatch remains. */
static kmr_err run_job(struct kmr_ctl_operation *op, const char *action)
{
    struct kmr_ctl_wait wait = {};
    struct kmr_ctl_vm *vm = &op->vm;

    TRY(request(op, action));
    while (g_str_equal(vm->pair->verify.state, "running") &&
           kmr_ctl_wait_next(&wait)) {
        kmr_ctl_progress_bytes(vm->name, (uint64_t)vm->pair->verify.done,
                               (uint64_t)vm->pair->verify.total);
        TRY(kmr_ctl_vm_refresh(vm));
    }
    const char *mismatch = vm->pair->verify.mismatch;

    if (!g_str_equal(vm->pair->verify.state, "done")) {
        return kmr_ctl_fail(-EINTR,
                            "%s: the verification was canceled or "
                            "interrupted; see kemarictl events %s%s%s",
                            vm->name, vm->name, *mismatch ? "\n" : "",
                            mismatch);
    }
    if (vm->pair->verify.skipped > 0) {
        printf("%s: %lld KiB were skipped, because they were being written\n",
               vm->name, vm->pair->verify.skipped >> 10);
    }
    return *mismatch ? kmr_ctl_fail(-EIO, "%s: %s", vm->name, mismatch) : 0;
}

/* Overwrites the mismatched blocks with those of `node`. */
static kmr_err repair(struct kmr_ctl_operation *op, const char *node)
{
    struct kmr_ctl_vm *vm = &op->vm;

    if (!*vm->pair->verify.mismatch) {
        printf("%s has no known mismatch; nothing was overwritten\n", vm->name);
        return 0;
    }
    if (kmr_ctl_plan_find(&op->plan, KMR_CTL_MOVE, vm->name)) {
        printf("%s: handing over to %s\n", vm->name, node);
        TRY(kmr_ctl_vm_move(vm, "handover"));
    }
    if (!g_str_equal(vm->primary, node)) {
        return kmr_ctl_fail(-EAGAIN,
                            "%s has not moved to %s; see kemarictl events %s",
                            vm->name, node, vm->name);
    }
    TRY(run_job(op, "repair"));
    printf(vm->is_protected ? "%s: both replicas have the blocks of %s\n"
                            : "%s: the other replica will get the blocks of "
                              "%s at its next resync\n",
           vm->name, node);
    return 0;
}

static kmr_err plan_repair(const struct kmr_ctl_vm *vm, const char *keep,
                           struct kmr_ctl_plan *plan)
{
    const struct kmr_ctl_replica *kept = kmr_ctl_vm_replica(vm, keep);
    bool moves = !g_str_equal(keep, vm->primary);
    const char *other = moves ? vm->primary : vm->standby;

    if (moves && (!vm->is_protected || !g_str_equal(keep, vm->standby))) {
        return kmr_ctl_fail(-ESTALE,
                            "%s has no replica of %s with the guest's latest "
                            "writes. Wait until it is the standby, or see "
                            "VERIFICATION in kemarictl(8).",
                            keep, vm->name);
    }
    kmr_ctl_plan_summarize(plan,
                           "the mismatched blocks of %s get the data of %s.",
                           vm->name, keep);
    if (kept && kept->changed) {
        kmr_ctl_plan_note(plan, "WARNING: the data may not be the guest's: %s",
                          kept->text);
    }
    /* A repair copies only from the primary. */
    if (moves) {
        KMR_CTL_PLAN(plan, KMR_CTL_MOVE, .vm = vm->name, .asked = true,
                     .text = kmr_ctl_text("%s first moves from %s to %s.",
                                          vm->name, other, keep));
    }
    KMR_CTL_PLAN(plan, KMR_CTL_GIVE_UP, .vm = vm->name, .node = other,
                 .text = kmr_ctl_text(
                     "To be overwritten on %s: %lld KiB that differ from the "
                     "replica on %s.",
                     *other ? other : "the next standby's node",
                     vm->pair->verify.mismatch_bytes >> 10, keep));
    return 0;
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_args *args = op->args;
    const char *keep = kmr_ctl_command_value(args, "--keep");
    const char *mib_s = kmr_ctl_command_value(args, "--bandwidth");
    bool all = kmr_ctl_command_flag(args, "--all");

    if (kmr_ctl_command_flag(args, "--here") && !all) {
        return kmr_ctl_fail(-EINVAL, "--here requires --all");
    }
    if (keep && (all || !*keep || kmr_ctl_command_flag(args, "--cancel"))) {
        return kmr_ctl_fail(
            -EINVAL,
            "--keep=NODE requires a VM, and cannot be combined with --cancel");
    }
    if (mib_s && !g_ascii_string_to_unsigned(mib_s, 10, 1, KMR_VERIFY_MAX_MIB_S,
                                             NULL, NULL)) {
        return kmr_ctl_fail(-EINVAL,
                            "--bandwidth must be between 1 and 100000 MiB/s");
    }
    op->locking = keep ? KMR_CTL_LOCK_VM : KMR_CTL_LOCK_NONE;
    return 0;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *keep = kmr_ctl_command_value(op->args, "--keep");
    const struct kmr_ctl_vm *vm = &op->vm;

    if (!vm->replicated) {
        return kmr_ctl_fail(
            -EINVAL, "%s has shared disks: there are no replicas to compare",
            vm->name);
    }
    if (keep) {
        return *vm->pair->verify.mismatch ? plan_repair(vm, keep, &op->plan)
                                          : 0;
    }
    if (vm->is_protected || kmr_ctl_command_flag(op->args, "--cancel")) {
        return 0;
    }
    return kmr_ctl_fail(
        -EAGAIN,
        "%s is %s, but only a protected VM can be verified; run "
        "kemarictl protect %s",
        vm->name, kmr_ctl_pair_status_state(vm->pair), vm->name);
}

static kmr_err verify(struct kmr_ctl_operation *op)
{
    const char *keep = kmr_ctl_command_value(op->args, "--keep");

    if (kmr_ctl_command_flag(op->args, "--cancel")) {
        return request(op, "cancel");
    }
    if (keep) {
        return repair(op, keep);
    }
    TRY(run_job(op, "compare"));
    printf("%s: the replicas are equal\n", op->vm.name);
    return 0;
}

static bool selects(const struct kmr_ctl_args *args,
                    const struct kmr_ctl_vm *vm)
{
    return vm->replicated && vm->primary[0] &&
           kmr_ctl_pacemaker_target_of(&vm->cluster, vm->pair) !=
               KMR_CTL_TARGET_NONPROMOTABLE &&
           (vm->runs_here || !kmr_ctl_command_flag(args, "--here"));
}

static const struct kmr_ctl_option options[] = {
    { "--all", NULL, "Verify all running VMs with replicated disks", false },
    { "--here", NULL, "With --all: only VMs that run on this node", false },
    { "--bandwidth", "MIB_S", "Limit the rate (1 to 100000 MiB/s)", false },
    { "--cancel", NULL, "Cancel a running verification", false },
    { "--keep", "NODE", "Repair mismatches with the data of NODE", false },
    { 0 },
};

KMR_CTL_COMMAND(verify) = {
    .name = "verify",
    .operands = "VM|--all",
    .options = options,
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Compare or repair the disk replicas of a running VM",
    .unprivileged = true,
    .needs = KMR_CTL_NEEDS_GUEST,
    .destructive = true,
    .moves_guests = true,
    .selects = selects,
    .parse = parse,
    .check = check,
    .run = verify,
};
