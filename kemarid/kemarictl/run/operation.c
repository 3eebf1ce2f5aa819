/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs the phases of a command that changes something. See operation.h. */
#include "kemarictl/run/operation.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>

#include "core/text.h"
#include "kemarictl/run/approval.h"
#include "kemarictl/run/gate.h"
#include "kemarictl/run/last_words.h"
#include "kemarictl/util/cleanup.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/command_log.h"
#include "kemarictl/vm/drained.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/protection.h"
#include "kemarictl/vm/undo_space.h"
#include "kemarictl/vm/uptime.h"

/* This is the name of the lock for KMR_CTL_LOCK_CLUSTER. */
#define CLUSTER_LOCK "standby-mode"

/* ---- The lock and the view ---- */

kmr_err kmr_ctl_operation_refuse(const struct kmr_ctl_operation *op)
{
    g_autofree char *text = kmr_ctl_unfinished_describe(&op->vm.unfinished);

    return kmr_ctl_fail(-EBUSY, "%s", text);
}

/* A dry run takes no lock, so that it cannot make another command fail. */
static kmr_err take_lock(struct kmr_ctl_operation *op, const char *name)
{
    const struct kmr_ctl_command *command = op->args->command;

    return op->dry_run ? 0
                       : kmr_ctl_lock_acquire(name, command->name,
                                              command->waits_for, &op->lock);
}

void kmr_ctl_operation_unlock(struct kmr_ctl_operation *op)
{
    g_clear_pointer(&op->lock, kmr_ctl_lock_release);
}

kmr_err kmr_ctl_operation_lock(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_command *command = op->args->command;
    struct kmr_ctl_unfinished *unfinished = &op->vm.unfinished;

    TRY(take_lock(op, op->vm.name));
    TRY(kmr_ctl_vm_update(&op->vm));
    /* Without quorum, the real command would fail to get the lock. */
    if (op->dry_run && !op->vm.status->quorate) {
        return kmr_ctl_fail(
            -ENOLINK,
            "this node has no quorum; start more nodes, and try again");
    }
    /* While this command has the lock, the recorded one cannot be running. */
    if (op->lock) {
        unfinished->running = false;
    }
    if (unfinished->running ||
        unfinished->kind & ~(command->finishes | command->tolerates)) {
        return kmr_ctl_operation_refuse(op);
    }
    /*
     * An operation that was canceled on another node may have left its reserved
     * space on this one.
     */
    if (op->lock && !unfinished->kind) {
        kmr_ctl_undo_space_free(op->vm.name);
    }
    op->resuming = unfinished->kind & command->finishes;
    return kmr_ctl_vm_require(&op->vm, command->needs);
}

static kmr_err lock_and_load(struct kmr_ctl_operation *op)
{
    const char *name = op->vm.name;

    if (!name) {
        return op->locking == KMR_CTL_LOCK_CLUSTER ? take_lock(op, CLUSTER_LOCK)
                                                   : 0;
    }
    /* The name becomes part of XPaths, IDs and paths. */
    if (!kmr_text_is_name(name) || strlen(name) >= KMR_VM_MAX) {
        return kmr_ctl_fail(-EINVAL, "invalid VM name: %s", name);
    }
    if (op->locking == KMR_CTL_LOCK_VM) {
        return kmr_ctl_operation_lock(op);
    }
    TRY(kmr_ctl_vm_refresh(&op->vm));
    return kmr_ctl_vm_require(&op->vm, op->args->command->needs);
}

/* ---- The phases ---- */

static kmr_err call(kmr_ctl_phase *phase, struct kmr_ctl_operation *op)
{
    return phase ? phase(op) : 0;
}

static kmr_err check_not_drained(struct kmr_ctl_operation *op)
{
    return op->needs_node ? kmr_ctl_drained_check(op->vm.name, op->vm.node) : 0;
}

/*
 * Returns the occasion whose preconditions apply, or 0 for none. Unless the
 * command has set one, it follows from how the plan boots the VM.
 */
static enum kmr_ctl_occasion occasion_of(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_plan *plan = &op->plan;
    const struct kmr_ctl_vm *vm = &op->vm;

    if (op->occasion || !vm->name) {
        return op->occasion;
    }
    if (kmr_ctl_plan_find(plan, KMR_CTL_RESTART, vm->name)) {
        return KMR_CTL_OCCASION_BOOT;
    }
    if (!kmr_ctl_plan_find(plan, KMR_CTL_BOOT, vm->name) ||
        (vm->resource.running &&
         !kmr_ctl_plan_find(plan, KMR_CTL_STOPS, vm->name))) {
        return 0;
    }
    return vm->has_resource ? KMR_CTL_OCCASION_START
                            : KMR_CTL_OCCASION_FIRST_START;
}

/*
 * The preconditions are the doctor's. They are no rule of the guard, because
 * the doctor itself calls the guard.
 */
static kmr_err check_preconditions(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_definition *definition = op->vm.definition;
    enum kmr_ctl_occasion occasion = occasion_of(op);
    bool shared = op->shared || (!op->occasion && definition &&
                                 definition->storage == KMR_CTL_STORAGE_SHARED);

    return occasion ? kmr_ctl_precondition_check(&op->vm.cluster, occasion,
                                                 op->vm.name, shared)
                    : 0;
}

kmr_err kmr_ctl_operation_amend(struct kmr_ctl_operation *op,
                                const struct kmr_ctl_plan *more)
{
    TRY(kmr_ctl_approval_get(op, more));
    KMR_INFO_EACH(effect, more->effects) {
        kmr_ctl_plan_add(&op->plan, effect);
    }
    return kmr_ctl_approval_lock_definitions(op);
}

static kmr_err delete_record(struct kmr_ctl_operation *op)
{
    kmr_ctl_undo_space_free(op->vm.name);
    return KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_unfinished_forget,
                                  op->vm.name);
}

kmr_err kmr_ctl_operation_boot(struct kmr_ctl_operation *op)
{
    TRY(kmr_ctl_vm_enable(&op->vm, true));
    TRY(delete_record(op));
    op->record.kind = 0; /* So apply() does not report it as unfinished. */
    kmr_ctl_last_words_set(NULL);
    kmr_ctl_interrupt_hold(false);
    /* The guard has assumed that no earlier failure bans a host. */
    QUIETLY(kmr_ctl_vm_clear_failures(&op->vm));
    return kmr_ctl_vm_start(&op->vm);
}

kmr_err kmr_ctl_operation_watch_guests(struct kmr_ctl_operation *op)
{
    json_decref(op->guests);
    return kmr_ctl_uptime_begin(op->vm.name, &op->guests);
}

/* Prints the last error, goes back, and replaces it by the outcome. */
static kmr_err undo(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_command *command = op->args->command;

    fprintf(stderr, "%s\nUndoing the %s of %s\n", kmr_ctl_last_error(),
            command->name, op->vm.name);
    kmr_ctl_gate_allow_undo();
    TRY(kmr_ctl_error_prefix(command->undo(op), "the undo has failed: "));
    op->unfinished = false;
    return kmr_ctl_fail(-ECANCELED, "the %s of %s has failed, and was undone",
                        command->name, op->vm.name);
}

/*
 * Deletes the record after a failure. It stays if its marker is set
 * (`enforced`), or if the command wants that. The message of `err` then also
 * says how to finish the operation.
 */
static kmr_err end_failed(struct kmr_ctl_operation *op, int err)
{
    struct kmr_ctl_unfinished left = op->record;
    g_autofree char *advice = NULL;

    if (QUIETLY(kmr_ctl_cluster_load(&op->vm.cluster, KMR_CTL_CLUSTER_CIB)) ==
        0) {
        left = kmr_ctl_unfinished_of(op->vm.cluster.config,
                                     op->vm.cluster.status, op->vm.name);
        if (!left.enforced && !op->unfinished &&
            QUIETLY(delete_record(op)) == 0) {
            return err;
        }
    }
    left.running = false; /* This command is about to end. */
    advice = kmr_ctl_unfinished_describe(&left);
    return kmr_ctl_fail(err, "%s\nkemarictl: %s", kmr_ctl_last_error(), advice);
}

static kmr_err write_record(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_unfinished *record = &op->record;

    g_strlcpy(record->vm, op->vm.name, sizeof(record->vm));
    g_strlcpy(record->node, op->vm.node, sizeof(record->node));
    g_strlcpy(record->command, op->args->command->name,
              sizeof(record->command));
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_unfinished_record,
                               record));
    kmr_ctl_last_words_set(record);
    return 0;
}

static kmr_err run_or_resume(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_command *command = op->args->command;
    /* A drain may have begun since the check. A later one finds the record. */
    int err = check_not_drained(op);

    if (err) {
        /* Nothing was done, so only earlier work keeps the record. */
        op->unfinished = op->resuming;
        return err;
    }
    return op->resuming && command->resume ? command->resume(op)
                                           : call(command->run, op);
}

/* Carries out the approved plan, which is step 6 of operation.h. */
static kmr_err apply(struct kmr_ctl_operation *op)
{
    /* Its kind is 0 unless the command leaves a record; `run` may reset it. */
    const struct kmr_ctl_unfinished *record = &op->record;

    TRY(kmr_ctl_approval_lock_definitions(op));
    kmr_ctl_gate_open(op);
    if (op->args->command->moves_guests) {
        TRY(kmr_ctl_operation_watch_guests(op));
    }
    if (record->kind) {
        TRY(write_record(op));
    }
    int err = run_or_resume(op);

    if (err && op->wants_undo) {
        err = undo(op);
    }
    if (!err && (record->kind || op->resuming)) {
        err = delete_record(op);
    } else if (record->kind) {
        err = end_failed(op, err);
    }
    kmr_ctl_last_words_set(NULL);
    return err;
}

static int exit_status(int err)
{
    switch (err) {
    case 0:
        return KMR_CTL_SUCCESS;
    case -ENOTCONN:
        return KMR_CTL_NO_KEMARID;
    default:
        return KMR_CTL_FAILED;
    }
}

static kmr_err make_plan(struct kmr_ctl_operation *op)
{
    g_autofree char *error = NULL;

    TRY(lock_and_load(op));
    int err = CATCH(&error, call(op->args->command->check, op));

    /* An unmet precondition explains, for example, why a host did not reply. */
    if (err && op->occasion) {
        TRY(check_preconditions(op));
    }
    if (err) {
        return kmr_ctl_fail(err, "%s", error);
    }
    TRY(check_preconditions(op));
    return check_not_drained(op);
}

/* Does steps 1 to 6 of operation.h, and returns the exit status. */
static int run_phases(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_command *command = op->args->command;
    int err = call(command->parse, op);

    if (err) {
        return err == -EINVAL ? KMR_CTL_USAGE : exit_status(err);
    }
    signal(SIGHUP, SIG_IGN);
    signal(SIGPIPE, SIG_IGN);
    err = make_plan(op);
    if (err) {
        return exit_status(err);
    }
    err = kmr_ctl_approval_get(op, &op->plan);
    if (err) {
        /* A missing --accept-data-loss is a usage error (consent.h). */
        return err == -ENOKEY ? KMR_CTL_USAGE : exit_status(err);
    }
    if (op->dry_run) {
        puts("This was a dry run, which has changed nothing.");
        return KMR_CTL_SUCCESS;
    }
    kmr_ctl_command_log_begin(op->args, op->vm.name,
                              kmr_ctl_approval_headline(op));
    return exit_status(apply(op));
}

int kmr_ctl_operation_run(const struct kmr_ctl_args *args, const char *vm,
                          bool *ret_halt)
{
    KMR_CTL_SCRATCH_SCOPE;
    const struct kmr_ctl_command *command = args->command;
    g_autofree char *line = kmr_ctl_command_line(args), *error = NULL;
    g_autofree void *state = g_malloc0(command->state_size);
    struct kmr_ctl_operation op = {
        .args = args,
        .state = state,
        .dry_run = kmr_ctl_command_flag(args, "--dry-run"),
        .vm = { .name = vm, .pair = kmr_ctl_pair_status_none() },
        .locking = command->lock,
        .record.kind = command->leaves,
        .approval = kmr_ctl_approval_new(),
    };
    int status;

    setlinebuf(stdout);
    g_strlcpy(op.record.finish, line, sizeof(op.record.finish));
    status = CATCH(&error, run_phases(&op));
    kmr_ctl_cleanup_run();
    kmr_ctl_gate_close(status == KMR_CTL_SUCCESS);
    g_clear_pointer(&op.approval, kmr_ctl_approval_free);
    /*
     * The wait for a standby holds no lock. If none comes, another command may
     * have to undo the change.
     */
    kmr_ctl_operation_unlock(&op);
    if (status == KMR_CTL_SUCCESS && op.await_protection) {
        signal(SIGHUP, SIG_DFL);
        kmr_ctl_interrupt_hold(false);
        status = exit_status(CATCH(&error, kmr_ctl_protection_wait(&op.vm)));
    }
    if (status == KMR_CTL_SUCCESS) {
        status = exit_status(CATCH(&error, kmr_ctl_uptime_check(op.guests)));
        op.halt |= status != KMR_CTL_SUCCESS;
    }
    json_decref(op.guests);
    kmr_ctl_command_log_end(args, op.vm.name,
                            status == KMR_CTL_USAGE ? NULL : error);
    if (error) {
        kmr_ctl_error_report(kmr_ctl_fail(-EIO, "%s", error));
    }
    if (command->clear) {
        command->clear(state);
    }
    kmr_ctl_plan_clear(&op.plan);
    kmr_ctl_vm_clear(&op.vm);
    kmr_ctl_interrupt_hold(false);
    if (ret_halt) {
        *ret_halt = op.halt || status == KMR_CTL_USAGE;
    }
    return status;
}
