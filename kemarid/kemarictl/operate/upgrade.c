/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl upgrade`. A guest changes its QEMU process only by a
 * handover to its standby, so the steps are:
 *
 * 1. Check that the new emulator runs on each node.
 * 2. Replace the standby by one that runs the new emulator.
 * 3. Replace the primary, by a handover.
 *
 * Both are moves (vm/move.h), so a third host keeps the VM protected meanwhile.
 *
 * The command keeps no state, and skips the steps that the VM's status (its
 * `pair`, see pair_status.h) shows as done. It has nothing to undo either: if
 * it dies, or if step 2 fails, kemarid starts a standby with the old emulator
 * again.
 */
#include <errno.h>
#include <stdio.h>

#include "core/release.h"
#include "kemarictl/operate/upgrade_node.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/move.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/protection.h"

/* The emulator to which the guest moves. */
struct target {
    struct probe_emulator_answer **nodes; /* those that are online */
    const char *version;                  /* such as "10.2.1" */
    uint16_t release;
};

/* ---- Checks ---- */

/* Completes `target`, if all nodes agree. `wanted` is a release, or "". */
static kmr_err find_target(struct target *target, const char *wanted)
{
    struct probe_emulator_request request = { .release = wanted };
    const char *first = NULL;

    TRY(KMR_CTL_CALL_ALL(probe_emulator, kmr_ctl_online_nodes, &request,
                         &target->nodes));
    KMR_INFO_EACH(answer, target->nodes) {
        const char *node = answer->node, *version = answer->reply.version;

        if (*version && !first) {
            first = node;
            target->version = version;
            target->release = kmr_release_parse(version, NULL);
        } else if (*version && strcmp(version, target->version) != 0) {
            return kmr_ctl_fail(
                -EINVAL,
                "%s has QEMU %s, but %s has %s; install the same emulator "
                "on each host",
                first, target->version, node, version);
        }
    }
    if (!first) {
        return kmr_ctl_fail(
            -ENOENT,
            "no node has an emulator; install one, or set 'emulator' in "
            "kemari.conf");
    }
    if (*wanted && kmr_release_parse(wanted, NULL) != target->release) {
        return kmr_ctl_fail(
            -EINVAL, "%s can start only QEMU %s; see 'emulator' in kemari.conf",
            first, target->version);
    }
    return 0;
}

static bool runs_target(const struct kmr_ctl_operation *op,
                        enum kmr_ctl_role role)
{
    const struct target *target = op->state;
    const struct kmr_info_instance *qemu =
        kmr_ctl_pair_status_qemu(op->vm.pair, role);

    return g_str_equal(qemu->qemu, target->version) && !qemu->replaced;
}

static uint16_t release_of(const struct kmr_ctl_vm *vm)
{
    return kmr_release_parse(vm->pair->primary.qemu, NULL);
}

/* A guest cannot leave a new release again, so each host has to have it. */
static kmr_err check_release(const struct kmr_ctl_vm *vm,
                             const struct target *target)
{
    if (release_of(vm) == target->release) {
        return 0;
    }
    if (release_of(vm) > target->release) {
        return kmr_ctl_fail(
            -EINVAL,
            "it runs on QEMU %s, and cannot go back to %s without a restart",
            vm->pair->primary.qemu, target->version);
    }
    KMR_INFO_EACH(node, kmr_ctl_nodes_hosts(vm->cluster.config, vm->name)) {
        const struct probe_emulator_answer *answer =
            KMR_INFO_FIND(target->nodes, node, node);

        if (!answer || !*answer->reply.version) {
            return kmr_ctl_fail(-EHOSTDOWN,
                                "%s %s, and each host needs QEMU %s", node,
                                answer ? "has no emulator" : "is offline",
                                target->version);
        }
    }
    return 0;
}

/* The new standby would take the place of a replica that may be right. */
static kmr_err check_standby(const struct kmr_ctl_vm *vm)
{
    const char *mismatch = vm->pair->verify.mismatch;

    return *mismatch ? kmr_ctl_fail(-EIO, "%s", mismatch) : 0;
}

/* The guard would refuse this, too, but its advice upgrades only one QEMU. */
static kmr_err check_primary(const struct kmr_ctl_vm *vm)
{
    if (!kmr_ctl_pair_status_network_is(vm->pair, "host-only")) {
        return 0;
    }
    return kmr_ctl_fail(
        -EIO,
        "%s; to get the new build of its QEMU release anyway, run this "
        "twice: kemarictl handover %s && kemarictl protect %s",
        vm->pair->network.reason, vm->name, vm->name);
}

static kmr_err check_pair(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    if (vm->suspended_s || kmr_ctl_pair_status_is(vm->pair, "unprotected") ||
        kmr_ctl_pair_status_is(vm->pair, "failed")) {
        return kmr_ctl_fail(-EAGAIN, "it has no standby: %s",
                            kmr_ctl_pair_status_reason(vm->pair));
    }
    /* The node of each QEMU that is replaced has to admit a new standby. */
    if (!runs_target(op, KMR_CTL_STANDBY)) {
        TRY(check_standby(vm));
        TRY(kmr_ctl_protection_check_memory(vm, vm->standby));
    }
    if (!runs_target(op, KMR_CTL_PRIMARY)) {
        TRY(check_primary(vm));
        TRY(kmr_ctl_protection_check_memory(vm, vm->primary));
    }
    return check_release(vm, op->state);
}

/* The guard can judge a move only once the standby is in sync. */
static void plan_move(const struct kmr_ctl_operation *op,
                      struct kmr_ctl_plan *plan)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    if (vm->is_protected && !runs_target(op, KMR_CTL_PRIMARY) &&
        !kmr_ctl_plan_find(&op->plan, KMR_CTL_MOVE, vm->name)) {
        KMR_CTL_PLAN(plan, KMR_CTL_MOVE, .vm = vm->name,
                     .text = kmr_ctl_text("%s leaves %s by a handover.",
                                          vm->name, vm->primary));
    }
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    const char *release = kmr_ctl_command_value(op->args, "--release"),
               *rest = "";

    if (release && (kmr_release_parse(release, &rest) == 0 || *rest)) {
        return kmr_ctl_fail(-EINVAL,
                            "'%s' is not a release of QEMU, such as 10.0",
                            release);
    }
    return 0;
}

static bool is_running(const struct kmr_ctl_args *, const struct kmr_ctl_vm *vm)
{
    return vm->pair->present && !kmr_ctl_pair_status_is(vm->pair, "stopped") &&
           !kmr_ctl_pacemaker_is_deleted(&vm->cluster, vm->pair);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *release = kmr_ctl_command_value(op->args, "--release");
    struct target *target = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    puts("Checking the emulator on each node");
    /* The probes make each kemarid reread what is installed. */
    if (find_target(target, release ? release : "") != 0 ||
        kmr_ctl_vm_refresh(vm) != 0) {
        op->halt = true;
        return -EIO;
    }
    if (!is_running(op->args, vm)) {
        kmr_ctl_plan_note(&op->plan, "%s is stopped, and needs no upgrade",
                          vm->name);
        return 0;
    }
    if (vm->resource.clone[0]) {
        kmr_ctl_plan_summarize(&op->plan, "%s and its standby run QEMU %s.",
                               vm->name, target->version);
        plan_move(op, &op->plan);
        return kmr_ctl_error_prefix(check_pair(op),
                                    "%s is not upgraded: ", vm->name);
    }
    if (runs_target(op, KMR_CTL_PRIMARY)) {
        kmr_ctl_plan_note(&op->plan, "%s is up to date: QEMU %s", vm->name,
                          target->version);
        return 0;
    }
    return kmr_ctl_fail(
        -ENOTSUP,
        "%s is not promotable; to upgrade it, run: pcs resource %s %s",
        vm->name, release_of(vm) == target->release ? "move" : "restart",
        vm->resource.id);
}

/* ---- Steps ---- */

#define EVENT(X, OPTIONAL) \
    X(from, TEXT)          \
    X(to, TEXT)            \
    X(reason, TEXT)        \
    X(reason_code, TEXT)
KMR_INFO_TYPE(transition, EVENT);

/* Reports why the first standby since the last move has failed. */
static kmr_err explain(const char *vm, const char *fallback)
{
    json_auto_t *events = NULL;
    const char *cause = NULL;

    QUIETLY(kmr_ctl_client_call(KMR_ARGV("events", vm), KMR_CTL_CLIENT_WAIT_MS,
                                &events));
    KMR_INFO_EACH(event,
                  kmr_info_transition_read_list(kmr_ctl_list_pool(), events)) {
        if (g_str_equal(event->reason_code, "standby-stopped")) {
            cause = NULL;
        } else if (!cause && g_str_equal(event->to, "DEGRADED") &&
                   (g_str_equal(event->from, "INVITING") ||
                    g_str_equal(event->from, "SYNCING"))) {
            cause = event->reason;
        }
    }
    return kmr_ctl_fail(-EIO, "%s", cause ? cause : fallback);
}

static kmr_err replace(struct kmr_ctl_operation *op, enum kmr_ctl_role role)
{
    const struct target *target = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    struct select_emulator_request request = { .vm = vm->name,
                                               .release = target->version };

    /* After an error here, the next QEMU simply has the old emulator. */
    QUIETLY(KMR_CTL_CALL_EACH(select_emulator, kmr_ctl_online_nodes, &request,
                              NULL));
    printf("Replacing the %s of %s by QEMU %s\n",
           kmr_ctl_pair_status_role_text(role), vm->name, target->version);

    int err = kmr_ctl_move_replace(vm, role, "");

    op->halt = err && (!vm->is_protected || err == -ENETDOWN);
    return err;
}

static kmr_err replace_standby(struct kmr_ctl_operation *op)
{
    g_autofree char *error = NULL;
    int err = CATCH(&error, replace(op, KMR_CTL_STANDBY));

    if (!err && runs_target(op, KMR_CTL_STANDBY)) {
        return 0;
    }
    if (op->vm.is_protected) {
        printf("%s is protected with the old emulator\n", op->vm.name);
    }
    if (err && op->vm.is_protected) {
        return kmr_ctl_fail(err, "%s", error);
    }
    return explain(op->vm.name,
                   err ? error
                       : "its new standby has the old emulator; try again");
}

static kmr_err declare_move(struct kmr_ctl_operation *op)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan move = {};

    plan_move(op, &move);
    return kmr_ctl_operation_amend(op, &move);
}

static kmr_err replace_primary(struct kmr_ctl_operation *op)
{
    /* A takeover may have brought the guest back to the old emulator. */
    TRY(declare_move(op));
    TRY(replace(op, KMR_CTL_PRIMARY));
    if (!runs_target(op, KMR_CTL_PRIMARY) ||
        !runs_target(op, KMR_CTL_STANDBY)) {
        return kmr_ctl_fail(
            -EAGAIN,
            "it is protected, but still uses an old emulator; run the upgrade "
            "again");
    }
    return 0;
}

static kmr_err replace_all(struct kmr_ctl_operation *op)
{
    TRY(kmr_ctl_protection_wait_replaced(&op->vm, 0));
    /* The pair is checked again, because its standby may be a new one. */
    TRY(check_pair(op));
    TRY(declare_move(op));
    if (*op->vm.pair->spare.node && !runs_target(op, KMR_CTL_SPARE)) {
        TRY(replace(op, KMR_CTL_SPARE));
    }
    if (!runs_target(op, KMR_CTL_STANDBY)) {
        /* A verification may have ended while the spare was replaced. */
        TRY(check_standby(&op->vm));
        TRY(replace_standby(op));
    }
    return runs_target(op, KMR_CTL_PRIMARY) ? 0 : replace_primary(op);
}

static kmr_err upgrade(struct kmr_ctl_operation *op)
{
    const struct target *target = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    if (!is_running(op->args, vm) || !vm->resource.clone[0]) {
        return 0;
    }
    TRY(kmr_ctl_error_prefix(replace_all(op),
                             "%s is not upgraded: ", vm->name));
    printf("%s is up to date and protected: QEMU %s on %s and %s\n", vm->name,
           target->version, vm->primary, vm->standby);
    return 0;
}

static const struct kmr_ctl_option options[] = {
    { "--all", NULL, "Upgrade all running VMs, one at a time", false },
    { "--release", "X.Y", "Use this release of QEMU, not the newest", false },
    { 0 },
};

KMR_CTL_COMMAND(upgrade) = {
    .name = "upgrade",
    .operands = "VM|--all",
    .options = options,
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Move running guests to the newest installed QEMU",
    .needs = KMR_CTL_NEEDS_RESOURCE,
    .moves_guests = true,
    .state_size = sizeof(struct target),
    .selects = is_running,
    .parse = parse,
    .check = check,
    .run = upgrade,
};
