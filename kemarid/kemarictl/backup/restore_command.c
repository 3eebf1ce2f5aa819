/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * `kemarictl restore` chooses a backup or an undo point, replaces the disks of
 * a VM with it (restore.h), and boots the guest.
 */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/backup/backup_label.h"
#include "kemarictl/backup/restore.h"
#include "kemarictl/backup/restore_replicas.h"
#include "kemarictl/backup/undo_point.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/task.h"

static bool is_undo(const struct kmr_ctl_operation *op)
{
    return kmr_ctl_command_flag(op->args, "--undo");
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    if (is_undo(op) && kmr_ctl_command_value(op->args, "--from")) {
        return kmr_ctl_fail(-EINVAL, "--undo and --from exclude each other");
    }
    return 0;
}

/* ---- Signs that the backup is the wrong one ---- */

/* A running guest's reserved NBD export is named NAME@INSTANCE (domxml.h). */
static const char *source_of(const struct kmr_ctl_vm *vm,
                             const struct kmr_ctl_disk *disk)
{
    const char *name =
        kmr_ctl_xml_str(disk->element, "source/@file|source/@dev|source/@name");

    if (vm->definition->storage == KMR_CTL_STORAGE_RESERVED &&
        disk->kind == KMR_CTL_DISK_NBD) {
        return kmr_ctl_text("%.*s", (int)strcspn(name, "@"), name);
    }
    return name;
}

static void compare_disks(const struct kmr_ctl_vm *vm,
                          const struct kmr_ctl_disk *disk,
                          const struct kmr_ctl_disk *saved,
                          const char ***doubts)
{
    const struct {
        const char *name, *now, *then;
    } traits[] = {
        { "source", source_of(vm, disk), source_of(vm, saved) },
        { "server", kmr_ctl_xml_str(disk->element, "source/host/@name"),
          kmr_ctl_xml_str(saved->element, "source/host/@name") },
        { "serial", kmr_ctl_xml_str(disk->element, "serial"),
          kmr_ctl_xml_str(saved->element, "serial") },
    };

    for (size_t i = 0; i < G_N_ELEMENTS(traits); i++) {
        if (!g_str_equal(traits[i].now, traits[i].then)) {
            KMR_CTL_APPEND(*doubts,
                           kmr_ctl_text("  %s may be ANOTHER DISK: it has the "
                                        "%s '%s', but '%s' in the backup",
                                        disk->target, traits[i].name,
                                        traits[i].now, traits[i].then));
        }
    }
}

static const char **list_doubts(const struct kmr_ctl_vm *vm,
                                const struct kmr_ctl_restore *restore)
{
    const struct kmr_ctl_domain *domain = vm->definition->domain;
    auto last = kmr_ctl_last_backup_made(vm->cluster.config, vm->name);
    const char **doubts = NULL;

    if (last.began > kmr_ctl_backup_store_time(restore->store, restore->name)) {
        const char *when = kmr_ctl_timestamp_rfc3339((double)last.began);

        KMR_CTL_APPEND(doubts,
                       kmr_ctl_text("  a newer backup was made at %s%s", when,
                                    kmr_ctl_last_backup_place(&last)));
    }
    if (!g_str_equal(domain->uuid, restore->saved->uuid)) {
        KMR_CTL_APPEND(doubts,
                       kmr_ctl_text("  the backup is of a VM with another "
                                    "UUID, %s",
                                    restore->saved->uuid));
    }
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        auto saved = kmr_ctl_restore_plan_counterpart(restore->saved, disk);

        if (saved && kmr_ctl_restore_plan_wants(restore, disk)) {
            compare_disks(vm, disk, saved, &doubts);
        }
    }
    return doubts;
}

/* Only a backup that the user has named may be doubtful. */
static kmr_err plan_doubts(struct kmr_ctl_operation *op, bool is_named)
{
    const struct kmr_ctl_restore *restore = op->state;
    const char **doubts = list_doubts(&op->vm, restore);

    if (doubts && !is_named) {
        g_autofree char *lines = g_strjoinv("\n", (char **)doubts);

        return kmr_ctl_fail(-EEXIST,
                            "this may be the wrong backup of %s; to use it "
                            "anyway, add --from=%s\n%s",
                            op->vm.name, restore->name, lines);
    }
    KMR_INFO_EACH(doubt, doubts) {
        KMR_CTL_PLAN(&op->plan, KMR_CTL_GIVE_UP, .vm = op->vm.name,
                     .text = doubt);
    }
    return 0;
}

/* ---- The plan ---- */

static kmr_err choose_backup(const struct kmr_ctl_operation *op)
{
    struct kmr_ctl_restore *restore = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;

    if (!is_undo(op)) {
        return kmr_ctl_backup_label_choose(op->args, restore->store,
                                           &restore->name);
    }
    kmr_ctl_backup_store_watch(restore->store);
    /* If the interrupted restore made no undo point, the last is too old. */
    if (op->resuming && !restore->earlier &&
        !vm->unfinished.operands.undoes[0]) {
        return kmr_ctl_error_prefix(kmr_ctl_operation_refuse(op),
                                    "there is no undo point: ");
    }
    return kmr_ctl_undo_point_last(op, restore->store, &restore->name);
}

/* If only another host has the last backup, adds its name to the error. */
static kmr_err add_host_hint(const struct kmr_ctl_vm *vm, int err)
{
    auto last = kmr_ctl_last_backup_made(vm->cluster.config, vm->name);

    if (err && last.node && !g_str_equal(last.node, vm->node)) {
        return kmr_ctl_fail(err, "%s; the last backup is only on %s",
                            kmr_ctl_last_error(), last.node);
    }
    return err;
}

/*
 * The guard refuses to stop a guest that could not boot again. But a VM that is
 * off anyway gets its disks, and stays off.
 */
static kmr_err plan_boot(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan boot = {};
    int err = kmr_ctl_site_record_check_boot(&vm->cluster, vm->name);

    KMR_CTL_PLAN(&boot, KMR_CTL_BOOT, .vm = vm->name, .node = vm->node);
    if (vm->primary[0]) {
        TRY(kmr_ctl_error_prefix(err, "%s could not boot again: ", vm->name));
    } else if (err ||
               kmr_ctl_judge_plan(&vm->cluster, &boot, false, NULL) != 0) {
        kmr_ctl_plan_note(&op->plan, "It stays off: %s", kmr_ctl_last_error());
        return 0;
    }
    kmr_ctl_plan_add(&op->plan, boot.effects[0]);
    return 0;
}

static bool boots(const struct kmr_ctl_operation *op)
{
    return kmr_ctl_plan_find(&op->plan, KMR_CTL_BOOT, op->vm.name);
}

static void summarize(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_restore *restore = op->state;
    const char *disk =
        restore->disk ? kmr_ctl_text(" to %s", restore->disk) : "";
    const char *kept =
        restore->rolls_back
            ? kmr_ctl_text("What is overwritten is kept in %s", restore->store)
            : "Its old images are kept";

    kmr_ctl_plan_summarize(
        &op->plan, "%s shuts down, loses its writes%s after %s, and %s. %s.",
        op->vm.name, disk, restore->name, boots(op) ? "boots" : "stays off",
        kept);
}

static void fill_record(struct kmr_ctl_operation *op, bool is_named)
{
    const struct kmr_ctl_restore *restore = op->state;
    const struct kmr_ctl_unfinished *earlier = &op->vm.unfinished;
    struct kmr_ctl_unfinished *record = &op->record;

    g_strlcpy(record->undo, earlier->undo, sizeof(record->undo));
    KMR_CTL_OPERAND_SET(record, undo_point, earlier->operands.undo_point);
    KMR_CTL_OPERAND_SET(record, device, restore->disk);
    KMR_CTL_OPERAND_SET(record, undoes, is_undo(op) ? "true" : NULL);
    /* A newer backup may be made before an interrupted restore is repeated. */
    if (!is_named) {
        g_strlcat(record->finish, kmr_ctl_text(" --from=%s", restore->name),
                  sizeof(record->finish));
    }
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    bool is_named = is_undo(op) || kmr_ctl_command_value(op->args, "--from");
    struct kmr_ctl_restore *restore = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;

    restore->store =
        kmr_ctl_keep(kmr_ctl_backup_store_path(op->args->operands[1], vm->name),
                     g_free);
    restore->disk = kmr_ctl_command_value(op->args, "--disk");
    restore->earlier = kmr_ctl_undo_point_of(&vm->unfinished, restore->store);
    restore->rolls_back = true;
    /* The other disks of an interrupted restore may be partly written. */
    if (restore->disk && vm->unfinished.enforced &&
        !g_str_equal(vm->unfinished.operands.device, restore->disk)) {
        return kmr_ctl_operation_refuse(op);
    }
    TRY(kmr_ctl_restore_replicas_check_writer(vm));
    TRY(add_host_hint(vm, choose_backup(op)));
    TRY(kmr_ctl_restore_plan(op, restore));
    TRY(plan_doubts(op, is_named));
    TRY(plan_boot(op));
    summarize(op);
    fill_record(op, is_named);
    return 0;
}

/* ---- The restore ---- */

/*
 * Says how to go back, before a disk changes. An undo leaves the last undo
 * point as it is, or a second --undo would revert the first.
 */
static kmr_err announce_undo(xmlNode *config, struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_restore *restore = op->state;

    if (!is_undo(op)) {
        TRY(kmr_ctl_undo_point_set_last(config, op->vm.name, restore->store,
                                        restore->undo));
    }
    kmr_ctl_undo_point_advise(op, restore->undo);
    return kmr_ctl_unfinished_record(config, &op->record);
}

static kmr_err finish(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_restore *restore = op->state;
    const char *vm = op->vm.name;

    if (!boots(op)) {
        printf("%s: restored from %s; it stays off\n", vm, restore->name);
        return 0;
    }
    /* The other site may have taken over during the restore. */
    if (kmr_ctl_site_record_check_boot(&op->vm.cluster, vm) != 0) {
        printf("%s: restored from %s; it stays off: %s\n", vm, restore->name,
               kmr_ctl_last_error());
        return 0;
    }
    TRY(kmr_ctl_operation_boot(op));
    printf("%s: restored from %s; to follow its synchronization: kemarictl "
           "protect %s\n",
           vm, restore->name, vm);
    return 0;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_restore *restore = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    /* The earlier attempt may have stopped the guest. */
    op->unfinished = op->resuming;
    TRY(kmr_ctl_restore_stage(vm, restore));
    op->unfinished = true;
    if (!vm->resource.restoring[0]) {
        TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, announce_undo, op));
    }
    TRY(kmr_ctl_restore_replace(vm, restore));
    int err = finish(op);

    /* A guest that does not boot needs the way back most. */
    if (restore->undo) {
        printf("To undo this restore, run: %s\n",
               kmr_ctl_undo_point_command(op->args,
                                          is_undo(op) ? restore->undo : NULL));
    }
    return err;
}

static const struct kmr_ctl_option options[] = {
    KMR_CTL_BACKUP_FROM_OPTION,
    { "--undo", NULL, "Return to the disks before the last restore", false },
    { "--disk", "TARGET", "Restore only this disk, such as vdb", false },
    { 0 },
};

KMR_CTL_COMMAND(restore) = {
    .name = "restore",
    .operands = "VM DIRECTORY",
    .options = options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Roll a VM back to a backup, or undo that",
    .needs = KMR_CTL_NEEDS_DEFINITION | KMR_CTL_NEEDS_RESOURCE,
    .destructive = true,
    .leaves = KMR_CTL_UNFINISHED_RESTORE,
    .finishes = KMR_CTL_UNFINISHED_RESTORE,
    .state_size = sizeof(struct kmr_ctl_restore),
    .parse = parse,
    .check = check,
    .run = run,
};
