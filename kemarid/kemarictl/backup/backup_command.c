/* SPDX-License-Identifier: GPL-2.0-or-later */
/* `kemarictl backup` makes backups, and lists, labels and reads them. */
#include <errno.h>
#include <stdio.h>

#include "common/throwaway.h"
#include "kemarictl/backup/backup.h"
#include "kemarictl/backup/backup_export.h"
#include "kemarictl/backup/backup_label.h"
#include "kemarictl/backup/backup_list.h"
#include "kemarictl/backup/restore.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/forward.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define CHAIN_MAX 14u /* backups in a chain */
#define KEEP_MAX 10000u
#define FORWARDED "--forwarded" /* The VM may have moved again. */

struct request {
    guint64 keep; /* the number of chains to keep, or 0 */
    char *target; /* the existing backup whose label changes, or NULL */
};

static char *store_of(const struct kmr_ctl_operation *op)
{
    return kmr_ctl_backup_store_path(
        op->args->operands[op->args->operand_count - 1], op->vm.name);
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

/* The first of these that is given excludes all options but its companions. */
static const struct {
    const char *option, *companions[3];
} modes[] = {
    { "--list", { NULL } },
    { "--run", { "--from" } },
    { "--unlabel", { "--dry-run" } },
    { "--from", { "--label", "--dry-run" } },
};

static kmr_err check_options(const struct kmr_ctl_args *args)
{
    const char *label = kmr_ctl_command_value(args, "--label");
    size_t mode = 0;

    while (mode < G_N_ELEMENTS(modes) && !has(args, modes[mode].option)) {
        mode++;
    }
    for (int i = 0; mode < G_N_ELEMENTS(modes) && args->options[i]; i++) {
        g_autofree char *name =
            g_strndup(args->options[i], strcspn(args->options[i], "="));

        if (!g_strv_contains(KMR_ARGV(modes[mode].option, "--output-as"),
                             name) &&
            !g_strv_contains(modes[mode].companions, name)) {
            return kmr_ctl_fail(-EINVAL, "%s and %s exclude each other",
                                modes[mode].option, name);
        }
    }
    if (has(args, "--from") && !label && !has(args, "--run")) {
        return kmr_ctl_fail(-EINVAL, "--from needs --label or --run");
    }
    return label ? kmr_ctl_backup_label_check_text(label) : 0;
}

/* ---- The operation ---- */

/* A VM that is between two hosts is selected too, so that a node reports it. */
static bool selects(G_GNUC_UNUSED const struct kmr_ctl_args *args,
                    const struct kmr_ctl_vm *vm)
{
    const char *node = kmr_ctl_vm_data_node(vm);

    if (kmr_throwaway_is(vm->name) ||
        (!vm->primary[0] &&
         (kmr_ctl_pacemaker_target_of(&vm->cluster, vm->pair) ==
              KMR_CTL_TARGET_NONE ||
          (vm->has_site && !kmr_ctl_site_record_is_primary(&vm->site))))) {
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
    if (vm->has_site && !kmr_ctl_site_record_is_primary(&vm->site)) {
        return kmr_ctl_fail(-ESTALE,
                            "the other site has the newest data of %s; "
                            "back it up there",
                            vm->name);
    }
    return vm->resource.enabled || vm->resource.active
               ? kmr_ctl_fail(-EBUSY,
                              "%s is neither running nor disabled; see: "
                              "kemarictl status %s",
                              vm->name, vm->name)
               : 0;
}

static kmr_err check_relabel(struct kmr_ctl_operation *op, const char *store)
{
    const char *label = kmr_ctl_command_value(op->args, "--label");
    struct request *request = op->state;
    g_autofree char *old = NULL;

    TRY(kmr_ctl_backup_check_store(store));
    TRY(kmr_ctl_backup_label_resolve(
        store, kmr_ctl_command_value(op->args, label ? "--from" : "--unlabel"),
        &request->target));
    if (label) {
        TRY(kmr_ctl_backup_label_check_free(store, label, request->target));
    }
    if (label) {
        printf("Plan: %s gets the label '%s'.\n", request->target, label);
        return 0;
    }
    if (!(old = kmr_ctl_backup_store_label(store, request->target))) {
        return kmr_ctl_fail(-ENOENT, "%s has no label", request->target);
    }
    printf("Plan: %s loses its label, so that --keep can remove it.\n",
           request->target);
    return 0;
}

/* An undo point has the only copy of the writes that its restore replaced. */
static void preview_pruning(const char *store, unsigned keep)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list_expiring(store, keep);

    printf("Then all chains but the newest %u are removed, except what a label "
           "or a newer undo point needs.\n",
           keep);
    for (char **name = names; *name; name++) {
        if (kmr_ctl_backup_store_kind(*name) == KMR_CTL_BACKUP_UNDO) {
            printf("  the undo point %s may be removed\n", *name);
        }
    }
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *keep = kmr_ctl_command_value(op->args, "--keep");
    const char *label = kmr_ctl_command_value(op->args, "--label");
    g_autofree char *store = store_of(op);
    struct request *request = op->state;
    int err;

    if (changes_label(op->args)) {
        return check_relabel(op, store);
    }
    err = op->vm.unfinished.enforced ? kmr_ctl_operation_refuse(op)
          : op->vm.primary[0]        ? 0
                                     : check_stopped(op);
    err = err ? err : kmr_ctl_backup_check(op, store);
    if (!err && label) {
        err = kmr_ctl_backup_label_check_free(store, label, NULL);
    }
    if (!err && keep && op->vm.unfinished.kind == KMR_CTL_UNFINISHED_RESTORE) {
        puts(
            "No chain is removed, because the unfinished restore may need it.");
        request->keep = 0;
    } else if (!err && keep) {
        preview_pruning(store, (unsigned)request->keep);
    }
    return err;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    unsigned chain_max =
        kmr_ctl_command_flag(op->args, "--full") ? 1 : CHAIN_MAX;
    g_autofree char *store = store_of(op), *name = NULL;
    const char *label = kmr_ctl_command_value(op->args, "--label");
    const struct request *request = op->state;

    if (request->target) {
        return kmr_ctl_backup_label_set(store, request->target, label);
    }
    TRY(kmr_ctl_backup_make(op, store, chain_max, false, &name));
    if (label) {
        TRY(kmr_ctl_backup_label_set(store, name, label));
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_last_backup_set,
                               op->vm.name,
                               kmr_ctl_backup_store_time(store, name)));
    return request->keep
               ? kmr_ctl_backup_store_prune(store, (unsigned)request->keep)
               : 0;
}

static void clear(void *state)
{
    g_free(((struct request *)state)->target);
}

/* ---- The command ---- */

/* Returns the node that has to make the backup, or NULL for this one. */
static char *other_node(const char *name)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = name };
    const struct kmr_ctl_replica *own;
    const char *node;

    /* In each of these cases, the operation says what to do. */
    if (QUIETLY(kmr_ctl_vm_refresh(&vm)) != 0) {
        return NULL;
    }
    node = kmr_ctl_vm_data_node(&vm);
    own = kmr_ctl_vm_replica(&vm, vm.node);
    return vm.runs_here ||
                   (!vm.primary[0] && own && own->current && own->intact)
               ? NULL
               : g_strdup(node);
}

/* The other node has another working directory. */
static int forward(const struct kmr_ctl_args *args, const char *node)
{
    g_autoptr(GPtrArray) words = g_ptr_array_new_with_free_func(g_free);
    const char *scratch = kmr_ctl_command_value(args, "--scratch");

    g_ptr_array_add(words, g_strdup(args->operands[0]));
    g_ptr_array_add(words, g_canonicalize_filename(args->operands[1], NULL));
    g_ptr_array_add(words, g_strdup(FORWARDED));
    if (scratch) {
        /* The first of two equal options counts. */
        g_ptr_array_add(words, g_strdup("--scratch"));
        g_ptr_array_add(words, g_canonicalize_filename(scratch, NULL));
    }
    for (int i = 0; args->options[i]; i++) {
        g_ptr_array_add(words, g_strdup(args->options[i]));
    }
    g_ptr_array_add(words, NULL);
    printf("%s: the backup runs on %s, and goes on if this command ends\n",
           args->operands[0], node);
    return kmr_ctl_forward_backup(node, (const char *const *)words->pdata);
}

/* These need neither the cluster nor the VM, which may be lost. */
static int read_store(const struct kmr_ctl_args *args)
{
    const char *command = kmr_ctl_command_value(args, "--run");
    g_autofree char *store =
        kmr_ctl_backup_store_path(args->operands[1], args->operands[0]);
    g_autofree char *name = NULL;
    int status = KMR_CTL_SUCCESS;

    if (!command) {
        return kmr_ctl_error_report(
            kmr_ctl_backup_list(args->operands[0], store, args->format));
    }
    TRY(kmr_ctl_error_report(kmr_ctl_restore_choose(args, store, &name)));
    TRY(kmr_ctl_error_report(
        kmr_ctl_backup_export(store, name, command, &status)));
    return status;
}

static int backup_main(const struct kmr_ctl_args *args)
{
    g_autofree char *node = NULL;

    TRY(kmr_ctl_error_usage(check_options(args)));
    if (has(args, "--list") || has(args, "--run")) {
        return read_store(args);
    }
    if (!has(args, "--all") && !has(args, FORWARDED) && !changes_label(args)) {
        node = other_node(args->operands[0]);
    }
    return node ? forward(args, node) : kmr_ctl_operation_main(args);
}

static const struct kmr_ctl_option options[] = {
    { "--all", NULL, "Back up this node's share of all VMs", false },
    { "--full", NULL, "Begin a new chain with a full backup", false },
    { "--keep", "COUNT", "Then remove all but the newest COUNT chains", false },
    KMR_CTL_BACKUP_SCRATCH_OPTION,
    { "--label", "TEXT", "Name the backup, and protect it from --keep", false },
    { "--unlabel", "TEXT", "Only remove this label", false },
    { "--list", NULL, "Only list the backups", false },
    { "--run", "COMMAND", "Only let COMMAND read a backup's disks", false },
    { "--from", "BACKUP", "Apply --label or --run to this backup", false },
    { FORWARDED, NULL, NULL, false },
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
    .clear = clear,
};
