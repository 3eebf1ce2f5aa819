/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `handover`, `takeover` and `drill`, which move a guest to its
 * standby.
 */
#include <signal.h>
#include <stdio.h>

#include "kemarictl/guard/judge.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/protection.h"

/* A longer downtime indicates that the clocks of the nodes differ. */
#define PLAUSIBLE_DOWNTIME_S 60

/* A real request gets the same answer from kemarid. */
static kmr_err ask_kemarid(const struct kmr_ctl_operation *op)
{
    const char *name = op->args->command->name, *vm = op->vm.name;
    const char *request = g_str_equal(name, "drill") ? "handover" : name;
    int err = kmr_ctl_client_call(KMR_ARGV("check-move", vm, request),
                                  KMR_CTL_CLIENT_WAIT_MS, NULL);

    if (op->dry_run) {
        return err;
    }
    return kmr_ctl_error_prefix(err, "the %s of %s failed: ", request, vm);
}

static kmr_err check_handover(struct kmr_ctl_operation *op)
{
    KMR_CTL_PLAN(&op->plan, KMR_CTL_MOVE, .vm = op->vm.name, .asked = true);
    return ask_kemarid(op);
}

static void warn_if_handover_is_refused(struct kmr_ctl_operation *op)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};
    g_autofree char *objection = NULL;

    KMR_CTL_PLAN(&plan, KMR_CTL_MOVE, .vm = op->vm.name, .asked = true);
    QUIETLY(kmr_ctl_cluster_load(&op->vm.cluster, KMR_CTL_CLUSTER_CIB));
    CATCH(&objection, kmr_ctl_judge_plan(&op->vm.cluster, &plan, false, NULL));
    if (objection && *objection) {
        kmr_ctl_plan_note(&op->plan, "WARNING: a handover is refused: %s",
                          objection);
    }
}

/* A takeover never waits for the guard. Only its dry run asks that. */
static kmr_err check_takeover(struct kmr_ctl_operation *op)
{
    const struct kmr_info_pair *pair = op->vm.pair;
    const char *warning =
        *pair->verify.mismatch ? pair->verify.mismatch : pair->network.reason;

    TRY(ask_kemarid(op));
    KMR_CTL_PLAN(&op->plan, KMR_CTL_MOVE, .vm = op->vm.name, .urgent = true);
    if (*warning) {
        kmr_ctl_plan_note(&op->plan, "WARNING: %s", warning);
    }
    if (op->dry_run && !*pair->network.reason) {
        warn_if_handover_is_refused(op);
    }
    return 0;
}

static kmr_err move(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;
    g_autofree char *from = g_strdup(vm->primary);

    TRY(kmr_ctl_vm_move(vm, op->args->command->name));
    printf("%s has moved from %s to %s\n", vm->name, from, vm->primary);
    if (!vm->is_protected) {
        printf("To wait for its standby, run: kemarictl protect %s\n",
               vm->name);
    }
    return 0;
}

KMR_CTL_COMMAND(handover) = {
    .name = "handover",
    .alias = "switchover",
    .operands = "VM",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Move a VM to its standby node (switchover)",
    .unprivileged = true,
    .lock = KMR_CTL_LOCK_NONE,
    .moves_guests = true,
    .destructive = true, /* The standby's replica may be known to differ. */
    .check = check_handover,
    .run = move,
};

KMR_CTL_COMMAND(takeover) = {
    .name = "takeover",
    .alias = "failover",
    .operands = "VM",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Make the standby take over, if that is safe (failover)",
    .lock = KMR_CTL_LOCK_NONE,
    .moves_guests = true,
    .check = check_takeover,
    .run = move,
};

/*
 * Returns the seconds from the start of the last handover until the guest
 * resumed, or a negative value if unknown or if the guest has booted since. The
 * two timestamps are from different nodes, so the result includes their clock
 * offset.
 */
static double handover_downtime_s(const char *vm)
{
    json_auto_t *root = NULL;
    json_t *event;
    double start_s = 0, seconds = -1;
    size_t i;

    QUIETLY(kmr_ctl_client_call(KMR_ARGV("events", vm), KMR_CTL_CLIENT_WAIT_MS,
                                &root));
    json_array_foreach(root, i, event) {
        double when = kmr_ctl_timestamp_parse(kmr_ctl_json_str(event, "time"));

        if (kmr_ctl_json_is(event, "to", "HANDING_OVER")) {
            start_s = when;
            seconds = -1;
        } else if (kmr_ctl_json_is(event, "to", "BOOTING")) {
            start_s = 0;
            seconds = -1;
        } else if (kmr_ctl_json_is(event, "from", "TAKING_OVER") &&
                   start_s != 0 && seconds < 0) {
            seconds = when - start_s;
        }
    }
    return seconds;
}

/* A test must not cost the VM's protection. */
static kmr_err plan_drill(const struct kmr_ctl_operation *op,
                          struct kmr_ctl_plan *plan)
{
    TRY(kmr_ctl_protection_check_memory(&op->vm, op->vm.primary));
    KMR_CTL_PLAN(plan, KMR_CTL_MOVE, .vm = op->vm.name);
    return ask_kemarid(op);
}

/* A real drill first waits for a standby, and only then has a plan. */
static kmr_err check_drill(struct kmr_ctl_operation *op)
{
    return op->dry_run
               ? plan_drill(op, &op->plan)
               : kmr_ctl_protection_check_memory(&op->vm, op->vm.primary);
}

static kmr_err drill(struct kmr_ctl_operation *op)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};

    /* A forgotten drill must not move the guest hours later. */
    signal(SIGHUP, SIG_DFL);
    /* What happens during the first wait is not part of the test. */
    TRY(kmr_ctl_protection_wait(&op->vm));
    TRY(kmr_ctl_operation_watch_guests(op));
    TRY(plan_drill(op, &plan));
    TRY(kmr_ctl_operation_amend(op, &plan));
    TRY(kmr_ctl_vm_move(&op->vm, "handover"));
    int err = kmr_ctl_protection_wait(&op->vm);
    double seconds = handover_downtime_s(op->vm.name);

    if (seconds >= 0 && seconds < PLAUSIBLE_DOWNTIME_S) {
        printf("The guest was paused for %.0f ms.\n", seconds * 1e3);
    }
    return err;
}

KMR_CTL_COMMAND(drill) = {
    .name = "drill",
    .operands = "VM",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Test a handover, and measure the downtime",
    .unprivileged = true,
    .lock = KMR_CTL_LOCK_NONE,
    .moves_guests = true,
    .check = check_drill,
    .run = drill,
};
