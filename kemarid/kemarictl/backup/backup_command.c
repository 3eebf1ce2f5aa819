/* SPDX-License-Identifier: GPL-2.0-or-later */
/* `kemarictl backup` makes backups, and lists, labels and reads them. */
#include <errno.h>
#include <stdio.h>

#include "common/throwaway.h"
#include "kemarictl/backup/backup.h"
#include "kemarictl/backup/backup_export.h"
#include "kemarictl/backup/backup_label.h"
#include "kemarictl/backup/backup_list.h"
#include "kemarictl/backup/backup_reach.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/run/selection.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/command_log.h"
#include "kemarictl/vm/forward.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/task.h"

#define CHAIN_MAX 14u /* backups in a chain */
#define KEEP_MAX 10000u
#define FORWARDED "--forwarded" /* The VM may have moved again. */

struct request {
    const char *store;
    const char *label;  /* or NULL */
    const char *target; /* the existing backup whose label changes, or NULL */
    guint64 keep;       /* the number of chains to keep, or 0 */
    bool is_shared;     /* Another node sees the store. */
};

static const char *store_of(const struct kmr_ctl_args *args, const char *vm)
{
    const char *directory = args->operands[args->operand_count - 1];

    return kmr_ctl_keep(kmr_ctl_backup_store_path(directory, vm), g_free);
}

/* ---- The options ---- */

static bool has(const struct kmr_ctl_args *args, const char *option)
{
    return kmr_ctl_command_flag(args, option) ||
           kmr_ctl_command_value(args, option);
}

static bool changes_label(const struct kmr_ctl_args *args)
{
    return has(args, "--unlabel") || has(args, "--from");
}

/* The first of `allowed` excludes all options but the rest, and --output-as. */
static kmr_err allow_only(const struct kmr_ctl_args *args,
                          const char *const *allowed)
{
    for (int i = 0; args->options[i]; i++) {
        g_autofree char *name =
            g_strndup(args->options[i], strcspn(args->options[i], "="));

        if (!g_strv_contains(allowed, name) &&
            !g_str_equal(name, "--output-as")) {
            return kmr_ctl_fail(-EINVAL, "%s and %s exclude each other",
                                allowed[0], name);
        }
    }
    return 0;
}

static kmr_err check_options(const struct kmr_ctl_args *args)
{
    const char *label = kmr_ctl_command_value(args, "--label");

    if (has(args, "--list")) {
        TRY(allow_only(args, KMR_ARGV("--list")));
    } else if (has(args, "--run")) {
        TRY(allow_only(args, KMR_ARGV("--run", "--from")));
    } else if (has(args, "--unlabel")) {
        TRY(allow_only(args, KMR_ARGV("--unlabel", "--dry-run")));
    } else if (has(args, "--from")) {
        TRY(allow_only(args, KMR_ARGV("--from", "--label", "--dry-run")));
    }
    if (has(args, "--from") && !label && !has(args, "--run")) {
        return kmr_ctl_fail(-EINVAL, "--from needs --label or --run");
    }
    return label ? kmr_ctl_backup_label_check_text(label) : 0;
}

/* ---- The operation ---- */

static bool is_at_other_site(const struct kmr_ctl_vm *vm)
{
    return vm->has_site && !kmr_ctl_site_record_is_primary(&vm->site);
}

/* --all also selects a VM that should run but does not, to report that. */
static bool selects(G_GNUC_UNUSED const struct kmr_ctl_args *args,
                    const struct kmr_ctl_vm *vm)
{
    const char *node = kmr_ctl_vm_data_node(vm);
    bool is_wanted_here = kmr_ctl_pacemaker_target_of(&vm->cluster, vm->pair) !=
                              KMR_CTL_TARGET_NONE &&
                          !is_at_other_site(vm);

    if (kmr_throwaway_is(vm->name) || (!vm->primary[0] && !is_wanted_here)) {
        return false;
    }
    return node ? strcmp(node, vm->node) == 0
                : kmr_ctl_nodes_is_first_host(&vm->cluster, vm->name);
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    const char *keep = kmr_ctl_command_value(op->args, "--keep");
    struct request *request = op->state;

    if (keep && !g_ascii_string_to_unsigned(keep, 10, 1, KEEP_MAX,
                                            &request->keep, NULL)) {
        return kmr_ctl_fail(-EINVAL, "--keep must be 1 to %u", KEEP_MAX);
    }
    request->store = store_of(op->args, op->vm.name);
    request->label = kmr_ctl_command_value(op->args, "--label");
    return 0;
}

static kmr_err check_stopped(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_RESOURCE));
    /* Its definition may not name the disks that the guest has last used. */
    if (vm->unfinished.kind == KMR_CTL_UNFINISHED_DEVICE) {
        return kmr_ctl_operation_refuse(op);
    }
    if (is_at_other_site(vm)) {
        return kmr_ctl_fail(-ESTALE,
                            "the other site has the newest data of %s; "
                            "back it up there",
                            vm->name);
    }
    if (vm->resource.enabled || vm->resource.active) {
        return kmr_ctl_fail(-EBUSY,
                            "%s is neither running nor disabled; see: "
                            "kemarictl status %s",
                            vm->name, vm->name);
    }
    return 0;
}

static kmr_err check_relabel(struct kmr_ctl_operation *op)
{
    struct request *request = op->state;
    const char *store = request->store, *label = request->label;

    TRY(kmr_ctl_backup_check_store(store));
    TRY(kmr_ctl_backup_label_resolve(
        store, kmr_ctl_command_value(op->args, label ? "--from" : "--unlabel"),
        &request->target));
    if (label) {
        kmr_ctl_plan_summarize(&op->plan, "%s gets the label '%s'.",
                               request->target, label);
        return kmr_ctl_backup_label_check_free(store, label, request->target);
    }
    g_autofree char *old = kmr_ctl_backup_store_label(store, request->target);

    kmr_ctl_plan_summarize(&op->plan,
                           "%s loses its label, so that --keep can remove it.",
                           request->target);
    return old ? 0 : kmr_ctl_fail(-ENOENT, "%s has no label", request->target);
}

static void plan_pruning(struct kmr_ctl_operation *op)
{
    struct request *request = op->state;
    unsigned keep = (unsigned)request->keep;

    if (op->vm.unfinished.kind == KMR_CTL_UNFINISHED_RESTORE) {
        kmr_ctl_plan_note(
            &op->plan,
            "No chain is removed, because the unfinished restore may need it.");
        request->keep = 0;
        return;
    }
    g_auto(GStrv) names =
        kmr_ctl_backup_store_list_expiring(request->store, keep);

    kmr_ctl_plan_note(
        &op->plan,
        "Then all chains but the newest %u are removed, except what a label "
        "or a newer undo point needs.",
        keep);
    /* Only an undo point has the writes that its restore has replaced. */
    KMR_INFO_EACH(name, names) {
        if (kmr_ctl_backup_store_kind(name) == KMR_CTL_BACKUP_UNDO) {
            kmr_ctl_plan_note(&op->plan, "  the undo point %s may be removed",
                              name);
        }
    }
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct request *request = op->state;

    if (changes_label(op->args)) {
        return check_relabel(op);
    }
    if (op->vm.unfinished.enforced) {
        return kmr_ctl_operation_refuse(op);
    }
    if (!op->vm.primary[0]) {
        TRY(check_stopped(op));
    }
    TRY(kmr_ctl_backup_check(op, request->store));
    if (request->label) {
        TRY(kmr_ctl_backup_label_check_free(request->store, request->label,
                                            NULL));
    }
    TRY(kmr_ctl_backup_reach_plan(op, request->store, &request->is_shared));
    /* The resource gets a note of the backup's time. */
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = op->vm.name);
    if (request->keep) {
        plan_pruning(op);
    }
    return 0;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    unsigned chain_max =
        kmr_ctl_command_flag(op->args, "--full") ? 1 : CHAIN_MAX;
    const struct request *request = op->state;
    const char *store = request->store, *name = NULL;

    if (request->target) {
        return kmr_ctl_backup_label_set(store, request->target, request->label);
    }
    TRY(kmr_ctl_backup_make(op, store, chain_max, KMR_CTL_BACKUP_CHECK_DAILY,
                            &name));
    if (request->label) {
        TRY(kmr_ctl_backup_label_set(store, name, request->label));
    }
    struct kmr_ctl_last_backup last = {
        .began = kmr_ctl_backup_store_time(store, name),
        .node = request->is_shared ? NULL : op->vm.node,
    };

    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_last_backup_set,
                               op->vm.name, &last));
    return request->keep
               ? kmr_ctl_backup_store_prune(store, (unsigned)request->keep)
               : 0;
}

/* ---- The command ---- */

/* Returns the node that has to make the backup, or NULL for this one. */
static const char *other_node(const char *name)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = name };

    /* If kemarid does not answer, the local operation reports that. */
    if (QUIETLY(kmr_ctl_vm_refresh(&vm)) != 0 || vm.runs_here) {
        return NULL;
    }
    const struct kmr_ctl_replica *own = kmr_ctl_vm_replica(&vm, vm.node);

    if (!vm.primary[0] && own && own->current && own->intact) {
        return NULL;
    }
    return kmr_ctl_keep(g_strdup(kmr_ctl_vm_data_node(&vm)), g_free);
}

/* The other node has another working directory. */
static const char *absolute(const char *path)
{
    return kmr_ctl_keep(g_canonicalize_filename(path, NULL), g_free);
}

static int forward(const struct kmr_ctl_args *args, const char *node)
{
    const char *scratch = kmr_ctl_command_value(args, "--scratch");
    const char **words = NULL;

    KMR_CTL_APPEND(words, args->operands[0]);
    KMR_CTL_APPEND(words, absolute(args->operands[1]));
    KMR_CTL_APPEND(words, FORWARDED);
    if (scratch) {
        /* The first of two equal options counts. */
        KMR_CTL_APPEND(words, kmr_ctl_text("--scratch=%s", absolute(scratch)));
    }
    for (int i = 0; args->options[i]; i++) {
        KMR_CTL_APPEND(words, args->options[i]);
    }
    printf("%s: the backup runs on %s, and goes on if this command ends\n",
           args->operands[0], node);
    return kmr_ctl_forward_backup(node, words);
}

/* These need neither the cluster nor the VM, which may be lost. */
static kmr_err read_store(const struct kmr_ctl_args *args, int *ret_status)
{
    const char *command = kmr_ctl_command_value(args, "--run");
    const char *store = store_of(args, args->operands[0]), *name = NULL;

    if (!command) {
        return kmr_ctl_backup_list(args->operands[0], store, args->format);
    }
    TRY(kmr_ctl_backup_label_choose(args, store, &name));
    return kmr_ctl_backup_export(store, name, command, ret_status);
}

static int backup_main(const struct kmr_ctl_args *args)
{
    const char *node = NULL;
    int status = KMR_CTL_SUCCESS;

    TRY(kmr_ctl_error_usage(check_options(args)));
    if (has(args, "--list") || has(args, "--run")) {
        TRY(kmr_ctl_error_report(read_store(args, &status)));
        return status;
    }
    if (!has(args, "--all") && !has(args, FORWARDED) && !changes_label(args)) {
        node = other_node(args->operands[0]);
    }
    return node ? forward(args, node) : kmr_ctl_selection_run(args);
}

static const struct kmr_ctl_option options[] = {
    { "--all", NULL, "Back up this node's share of all VMs", false },
    { "--full", NULL, "Begin a new chain with a full backup", false },
    { "--keep", "COUNT", "Then remove all but the newest COUNT chains", false },
    { KMR_CTL_BACKUP_LOCAL, NULL, "Accept a directory that no other host sees",
      false },
    KMR_CTL_BACKUP_SCRATCH_OPTION,
    { "--label", "TEXT", "Name the backup, and protect it from --keep", false },
    { "--unlabel", "TEXT", "Only remove this label", false },
    { "--list", NULL, "Only list the backups", false },
    { "--run", "COMMAND", "Only let COMMAND read a backup's disks", false },
    { "--from", "BACKUP", "Apply --label or --run to this backup", false },
    { FORWARDED, NULL, NULL, false },
    { KMR_CTL_FORWARDED_BY, "TEXT", NULL, false },
    { 0 },
};

KMR_CTL_COMMAND(backup) = {
    .name = "backup",
    .operands = "VM|--all DIRECTORY",
    .options = options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Back up the disks of a VM, incrementally",
    .details = "The backup is made on the node that has the VM's data.",
    .main = backup_main,
    .waits_for = "site", /* Its timer must not make a nightly backup fail. */
    .tolerates = KMR_CTL_UNFINISHED_ANY & ~KMR_CTL_UNFINISHED_TRANSFER,
    .state_size = sizeof(struct request),
    .selects = selects,
    .parse = parse,
    .check = check,
    .run = run,
};
