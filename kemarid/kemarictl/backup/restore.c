/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Replaces the disks of a VM with a backup (backup_store.h), and boots it.
 *
 * The backup is checked before the guest is shut down. Then all old data is
 * kept before any is replaced. From then until the end, the resource's
 * parameter `restoring` prevents a boot. Each step may be repeated.
 *
 * The other replicas follow by a resync, which sends only what differs.
 */
#include "kemarictl/backup/restore.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/backup/backup_label.h"
#include "kemarictl/backup/restore_replicas.h"
#include "kemarictl/backup/undo_point.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/replica_history.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/disk/restore_image.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/nvram.h"

/* ---- The disks of the VM and of the backup ---- */

/* Returns the writable disk of `domain` that has the target of `other`, or NULL. */
static const struct kmr_ctl_disk *counterpart(
    const struct kmr_ctl_domain *domain, const struct kmr_ctl_disk *other)
{
    const struct kmr_ctl_disk *disk =
        kmr_ctl_domain_disk(domain, other->target);

    return disk && disk->writable ? disk : NULL;
}

static bool has_disks_of(const struct kmr_ctl_domain *other,
                         const struct kmr_ctl_domain *domain)
{
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        if (!counterpart(other, disk) ||
            kmr_xml_child(disk->element, "shareable")) {
            return false;
        }
    }
    return true;
}

static bool is_foreign(const struct kmr_ctl_restore *restore)
{
    return strcmp(restore->domain->uuid, restore->saved->uuid) != 0;
}

static kmr_err read_vm(const struct kmr_ctl_vm *vm,
                       struct kmr_ctl_domain **ret_domain)
{
    /* The next start would resume that memory on the restored disks. */
    if (kmr_saved_state_exists(vm->name)) {
        return kmr_ctl_fail(-EBUSY,
                            "%s has a saved state; repeat the interrupted "
                            "`kemarictl adopt` or `release` first",
                            vm->name);
    }
    *ret_domain = kmr_ctl_domain_copy(vm->definition->domain);
    return 0;
}

kmr_err kmr_ctl_restore_check_vm(const struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_domain *domain = NULL;

    if (vm->definition->storage == KMR_CTL_STORAGE_RESERVED) {
        return kmr_ctl_fail(-ENOTSUP,
                            "%s has reserved disks, and so can have no "
                            "second site",
                            vm->name);
    }
    TRY(read_vm(vm, &domain));
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        const char *path = kmr_ctl_chain_location(disk);

        if (!path || kmr_xml_child(disk->element, "shareable")) {
            return kmr_ctl_fail(
                -ENOTSUP,
                "disk %s of %s could not be restored, because it is %s",
                disk->target, vm->name,
                path ? "shareable"
                     : "not a file, a block device or an NBD export");
        }
    }
    return 0;
}

kmr_err kmr_ctl_restore_match(const struct kmr_ctl_vm *vm,
                              struct kmr_ctl_restore *restore)
{
    g_autofree char *path =
        g_build_filename(restore->store, restore->name, NULL);

    if (!restore->domain) {
        TRY(read_vm(vm, &restore->domain));
        TRY(kmr_ctl_backup_store_domain(path, &restore->saved));
    }
    if (is_foreign(restore)) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s has another UUID than in %s; undefine it, and define it again",
            vm->name, path);
    }
    if (!has_disks_of(restore->domain, restore->saved) ||
        !has_disks_of(restore->saved, restore->domain)) {
        return kmr_ctl_fail(
            -EINVAL, "%s has other disks than in %s; run: kemarictl edit %s",
            vm->name, path, vm->name);
    }
    return 0;
}

/* ---- The plan ---- */

/* The interrupted attempt has kept the disks, and may have changed them. */
static bool is_kept(const struct kmr_ctl_vm *vm,
                    const struct kmr_ctl_restore *restore)
{
    return restore->earlier && vm->resource.restoring[0];
}

static struct kmr_ctl_replica own_replica(const struct kmr_ctl_vm *vm,
                                          const struct kmr_ctl_restore *restore)
{
    const struct kmr_ctl_replica *found = kmr_ctl_vm_replica(vm, vm->node);
    struct kmr_ctl_replica own = found ? *found : (struct kmr_ctl_replica){ 0 };

    /* Its changes are that attempt's, and lose nothing that the others have. */
    own.intact |= is_kept(vm, restore) && !own.unusable &&
                  strcmp(vm->resource.restoring, vm->node) == 0;
    return own;
}

/* The local copy of a disk that is not restored replaces all its replicas. */
static kmr_err skip_disk(struct kmr_ctl_operation *op,
                         const struct kmr_ctl_replica *own,
                         const struct kmr_ctl_disk *disk)
{
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain = NULL;
    const struct kmr_ctl_vm *vm = &op->vm;
    int err;

    if (own->current && own->intact) {
        return 0;
    }
    /* While the marker is set, force-boot is refused. */
    if (!own->current && vm->generation != 0 && !vm->unfinished.enforced) {
        err = kmr_ctl_fail(
            -ESTALE,
            "it is stale; start the node with the newest data, or see: "
            "kemarictl force-boot %s",
            vm->name);
    } else if (!(err = kmr_ctl_chain_open(disk, &chain))) {
        kmr_ctl_operation_loses(op, "  %s may be stale or changed on %s",
                                disk->target, vm->node);
    }
    return kmr_ctl_error_prefix(
        err, "%s is not restored, so %s needs its image on %s: ", disk->target,
        vm->name, vm->node);
}

static bool is_wanted(const struct kmr_ctl_restore *restore,
                      const struct kmr_ctl_disk *disk)
{
    return !restore->disk || strcmp(restore->disk, disk->target) == 0;
}

/* An undo point has only the disks that its restore has replaced. */
static bool is_saved(const struct kmr_ctl_restore *restore,
                     const struct kmr_ctl_disk *disk)
{
    g_autofree char *image =
        g_strdup_printf("%s/%s/%s" KMR_CTL_BACKUP_IMAGE_SUFFIX, restore->store,
                        restore->name, disk->target);

    return counterpart(restore->saved, disk) &&
           (kmr_ctl_backup_store_kind(restore->name) != KMR_CTL_BACKUP_UNDO ||
            access(image, F_OK) == 0 || errno != ENOENT);
}

static kmr_err plan_disks(struct kmr_ctl_operation *op,
                          struct kmr_ctl_restore *restore, const char *path)
{
    g_autofree char *saved = g_build_filename(path, KMR_CTL_BACKUP_NVRAM, NULL);
    const char *nvram = restore->domain->nvram;
    bool replicated = op->vm.definition->storage == KMR_CTL_STORAGE_REPLICATED;

    printf("%s: the backup %s is intact\n", op->vm.name, restore->name);
    KMR_CTL_EACH_WRITABLE(disk, restore->domain) {
        const char *target = disk->target;
        struct kmr_ctl_restore_image *image;
        int err = 0;

        if (!is_wanted(restore, disk) || !is_saved(restore, disk)) {
            printf("  %s is NOT %s, and keeps its data\n", target,
                   is_wanted(restore, disk) ? "in the backup" : "selected");
            restore->partial = true;
            err = replicated ? skip_disk(op, &restore->own, disk) : 0;
        } else if (kmr_xml_child(disk->element, "shareable")) {
            printf("  %s is NOT restored: other VMs may be using it\n", target);
            restore->partial = true;
        } else if (!(err = kmr_ctl_restore_image_disk(disk, replicated, path,
                                                      &image))) {
            printf("  %s replaces %s\n", target,
                   kmr_ctl_restore_image_path(image));
            g_ptr_array_add(restore->images, image);
        }
        if (err) {
            return err;
        }
    }
    KMR_CTL_EACH_WRITABLE(disk, restore->saved) {
        if (!counterpart(restore->domain, disk)) {
            printf("  %s is NOT restored: the VM has no such writable disk\n",
                   disk->target);
        }
    }
    if (restore->images->len == 0 && restore->disk) {
        return kmr_ctl_fail(-ENOENT,
                            "--disk: %s has no disk %s that %s can restore",
                            op->vm.name, restore->disk, path);
    }
    if (restore->images->len == 0) {
        return kmr_ctl_fail(-ENOENT, "%s has none of the disks in %s",
                            op->vm.name, path);
    }
    if (nvram && !restore->disk && access(saved, F_OK) == 0) {
        printf("  the UEFI variables replace %s\n", nvram);
        g_ptr_array_add(restore->images,
                        kmr_ctl_restore_image_nvram(nvram, saved));
    }
    return 0;
}

kmr_err kmr_ctl_restore_choose(const struct kmr_ctl_args *args,
                               const char *store, char **ret_name)
{
    const char *from = kmr_ctl_command_value(args, "--from");

    kmr_ctl_backup_store_watch(store);
    TRY(kmr_ctl_root_dir_check(store, NULL));
    if (from) {
        return kmr_ctl_backup_label_resolve(store, from, ret_name);
    }
    *ret_name = kmr_ctl_backup_store_newest(store);
    return *ret_name ? 0 : kmr_ctl_fail(-ENOENT, "%s has no backup", store);
}

kmr_err kmr_ctl_restore_verify(const char *store, const char *name)
{
    g_autofree char *damage = NULL;
    int err;

    if (!kmr_ctl_backup_store_has(store, name)) {
        return kmr_ctl_fail(-ENOENT,
                            "there is no backup %s; for the names, run: ls %s",
                            name, store);
    }
    err = CATCH(&damage, kmr_ctl_backup_store_verify(store, name));
    return err ? kmr_ctl_fail(err, "%s; choose another backup with --from",
                              damage)
               : 0;
}

/*
 * An undo point can be booted, so it must be a state that the guest has had.
 * It cannot mark a lost sector. Any other data is kept as whole images.
 */
static bool can_roll_back(const struct kmr_ctl_vm *vm,
                          const struct kmr_ctl_restore *restore)
{
    bool shared = vm->definition->storage != KMR_CTL_STORAGE_REPLICATED;
    bool good = shared || (restore->own.current && restore->own.intact);

    for (unsigned i = 0; i < restore->images->len; i++) {
        if (!kmr_ctl_restore_image_is_usable(restore->images->pdata[i])) {
            return false;
        }
    }
    if (is_kept(vm, restore)) {
        return good || strcmp(vm->resource.restoring, vm->node) == 0;
    }
    return good && !vm->resource.restoring[0] &&
           vm->pair->verify.lost_bytes == 0 &&
           access(restore->store, W_OK) == 0;
}

kmr_err kmr_ctl_restore_plan(struct kmr_ctl_operation *op,
                             struct kmr_ctl_restore *restore)
{
    g_autofree char *path =
        g_build_filename(restore->store, restore->name, NULL);
    GString *named = restore->named = g_string_new(NULL);

    restore->images =
        g_ptr_array_new_with_free_func(kmr_ctl_restore_image_free);
    restore->own = own_replica(&op->vm, restore);
    op->needs_node = op->vm.definition->storage == KMR_CTL_STORAGE_REPLICATED;
    TRY(read_vm(&op->vm, &restore->domain));
    TRY(kmr_ctl_restore_replicas_check_node(&op->vm));
    TRY(kmr_ctl_restore_replicas_judge(&op->vm, &restore->own, named));
    TRY(kmr_ctl_restore_verify(restore->store, restore->name));
    TRY(kmr_ctl_backup_store_domain(path, &restore->saved));
    TRY(plan_disks(op, restore, path));
    /* Other disks would either stay partly written, or not be undone. */
    if (is_kept(&op->vm, restore) &&
        !kmr_ctl_undo_point_matches(restore->store, restore->earlier,
                                    restore->images)) {
        return kmr_ctl_operation_refuse(op);
    }
    restore->rolls_back &= can_roll_back(&op->vm, restore);
    if (named->len > 0) {
        kmr_ctl_operation_loses(op, "%.*s", (int)named->len - 1, named->str);
    }
    return 0;
}

/* ---- The changes ---- */

/*
 * Each step can take hours. Meanwhile the guest may move, a node may return,
 * and someone may start the VM.
 */
static kmr_err check_again(struct kmr_ctl_vm *vm,
                           const struct kmr_ctl_restore *restore)
{
    g_autoptr(GString) losses = g_string_new(NULL);

    g_auto(GStrv) lines = NULL;
    int err;

    TRY(kmr_ctl_vm_update_resource(vm));
    TRY(kmr_ctl_vm_refresh(vm));
    /* Each boot changes the record, and outdates the comparison. */
    if (vm->resource.enabled || vm->resource.active ||
        (restore->undo && vm->generation != restore->generation)) {
        return kmr_ctl_fail(
            -EBUSY, "%s was enabled during the restore; repeat the command",
            vm->name);
    }
    err = kmr_ctl_restore_replicas_judge(vm, &restore->own, losses);
    lines = g_strsplit(losses->str, "\n", -1);
    for (char **line = lines; !err && *line; line++) {
        if (!strstr(restore->named->str, *line)) {
            err = kmr_ctl_fail(
                -EAGAIN,
                "the plan for %s did not say this; to accept it, repeat the "
                "command:\n%s",
                vm->name, *line);
        }
    }
    return err;
}

static kmr_err unpack(const struct kmr_ctl_restore *restore)
{
    int err = 0;

    for (unsigned i = 0; !err && i < restore->images->len; i++) {
        err = kmr_ctl_restore_image_unpack(restore->images->pdata[i]);
    }
    return err;
}

static kmr_err keep_differences(struct kmr_ctl_vm *vm,
                                struct kmr_ctl_restore *restore)
{
    uint64_t bytes = 0;
    int err = 0;

    /* This waits until the record shows the stop. */
    QUIETLY(kmr_ctl_vm_check_images(vm));
    TRY(kmr_ctl_vm_refresh(vm));
    restore->generation = vm->generation;
    if (!can_roll_back(vm, restore)) {
        return kmr_ctl_fail(-ESTALE, "this node lacks the guest's last state");
    }
    for (unsigned i = 0; !err && i < restore->images->len; i++) {
        err = kmr_ctl_restore_image_check(restore->images->pdata[i]);
    }
    if (err) {
        return err;
    }
    if (!is_kept(vm, restore)) {
        TRY(kmr_ctl_undo_point_make(vm, restore->store, restore->name,
                                    restore->images, &restore->undo, &bytes));
    }
    /* An attempt without its marker has either changed nothing, or all. */
    if (restore->earlier && bytes == 0) {
        g_free(restore->undo);
        restore->undo = g_strdup(restore->earlier);
    }
    printf("the old data is kept in %s/%s\n", restore->store, restore->undo);
    for (unsigned i = 0; i < restore->images->len; i++) {
        kmr_ctl_restore_image_roll_back(restore->images->pdata[i]);
    }
    return 0;
}

static kmr_err stop_and_keep(struct kmr_ctl_vm *vm,
                             struct kmr_ctl_restore *restore)
{
    g_autoptr(GDateTime) now = g_date_time_new_now_utc();
    g_autofree char *suffix =
        g_date_time_format(now, ".before-restore-%Y%m%dT%H%M%S.%fZ");
    g_autofree char *obstacle = NULL;
    int err = kmr_ctl_vm_stop(vm);

    restore->own = own_replica(vm, restore);
    err = err ? err : kmr_ctl_vm_check_no_writer(vm);
    err = err ? err : check_again(vm, restore);
    if (!err && restore->rolls_back) {
        /* Damage is a reason for a restore, so it must not prevent one. */
        if (CATCH(&obstacle, keep_differences(vm, restore)) != 0) {
            printf("%s: %s; keeping its whole images instead, without an undo "
                   "point\n",
                   vm->name, obstacle);
        }
        err = check_again(vm, restore);
        err = err ? err : unpack(restore);
    }
    for (unsigned i = 0; !err && i < restore->images->len; i++) {
        err = kmr_ctl_restore_image_keep(restore->images->pdata[i],
                                         restore->store, suffix);
    }
    if (!err && vm->resource.restoring[0] && !restore->undo) {
        printf("%s: its data may be partly restored; the original of each "
               "disk is the first that was kept\n",
               vm->name);
    }
    if (err) {
        return err;
    }
    return check_again(vm, restore);
}

/* This spares the guest a shutdown after which its disks would be refused. */
static kmr_err check_no_lost_writer(struct kmr_ctl_vm *vm)
{
    int err = kmr_ctl_vm_refresh(vm);
    const char *node = vm->pair->lost_writer;

    return err || !*node
               ? err
               : kmr_ctl_fail(
                     -EBUSY,
                     "%s ran %s, and is not confirmed dead; bring it back, or "
                     "turn it off and run: pcs stonith confirm %s",
                     node, vm->name, node);
}

kmr_err kmr_ctl_restore_stage(struct kmr_ctl_vm *vm,
                              struct kmr_ctl_restore *restore)
{
    bool enabled = vm->resource.enabled;
    int err = restore->rolls_back ? 0 : unpack(restore);

    /* A node may have been lost since the plan. */
    err = err ? err : check_no_lost_writer(vm);
    if (!err && (err = stop_and_keep(vm, restore)) && enabled &&
        QUIETLY(kmr_ctl_vm_enable(vm, true)) == 0) {
        printf("%s: the resource is enabled again\n", vm->name);
    }
    return kmr_ctl_error_prefix(err, "no disk was changed: ");
}

static bool replaces_nvram(const struct kmr_ctl_restore *restore)
{
    const char *nvram = restore->domain->nvram;

    for (unsigned i = 0; i < restore->images->len; i++) {
        if (g_strcmp0(kmr_ctl_restore_image_path(restore->images->pdata[i]),
                      nvram) == 0) {
            return true;
        }
    }
    return false;
}

kmr_err kmr_ctl_restore_replace(struct kmr_ctl_vm *vm,
                                const struct kmr_ctl_restore *restore)
{
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_vm_resource_set_restoring,
                               vm->name, vm->node));
    /* A start may have come just before the parameter. */
    TRY(check_again(vm, restore));
    /* Each former owner is stopped or fenced, and the boot reserves again. */
    if (vm->definition->storage == KMR_CTL_STORAGE_RESERVED) {
        TRY(kmr_ctl_reservation_run("release", vm->definition->xml));
    }
    /* The parameter ends if another node finishes, but the mark stays here. */
    TRY(kmr_ctl_replica_history_begin_restore(vm->name, !restore->partial));
    for (unsigned i = 0; i < restore->images->len; i++) {
        TRY(kmr_ctl_restore_image_replace(restore->images->pdata[i]));
    }
    TRY(kmr_ctl_replica_history_end_restore(vm->name));
    if (vm->replicated) {
        TRY(check_again(vm, restore));
    }
    if (replaces_nvram(restore)) {
        TRY(kmr_ctl_nvram_replaced(vm));
    }
    TRY(kmr_ctl_restore_replicas_select(vm, restore->partial));
    return KMR_CTL_CLUSTER_CHANGE(&vm->cluster,
                                  kmr_ctl_vm_resource_set_restoring, vm->name,
                                  NULL);
}

void kmr_ctl_restore_clear(void *state)
{
    struct kmr_ctl_restore *restore = state;

    if (restore->images) {
        g_ptr_array_unref(restore->images);
        g_string_free(restore->named, true);
    }

    g_free(restore->store);
    g_free(restore->name);
    g_free(restore->earlier);
    g_free(restore->undo);
}

/* ---- The command ---- */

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


static bool differs(struct kmr_ctl_operation *op,
                    const struct kmr_ctl_disk *disk, const char *what,
                    const char *now, const char *then)
{
    bool other = strcmp(now, then) != 0;

    if (other) {
        kmr_ctl_operation_loses(
            op,
            "  %s may be ANOTHER DISK: it has the %s '%s', but '%s' in the "
            "backup",
            disk->target, what, now, then);
    }
    return other;
}

/*
 * Prints each sign that the backup is the wrong one, and returns true if any.
 */
static bool is_doubtful(struct kmr_ctl_operation *op,
                        const struct kmr_ctl_restore *restore)
{
    time_t last = kmr_ctl_last_backup_time(op->vm.cluster.config, op->vm.name);
    g_autofree char *when = kmr_ctl_timestamp_rfc3339((double)last);
    bool found =
        last > kmr_ctl_backup_store_time(restore->store, restore->name);

    if (found) {
        kmr_ctl_operation_loses(op, "  a newer backup was made at %s", when);
    }
    if (is_foreign(restore)) {
        kmr_ctl_operation_loses(op,
                                "  the backup is of a VM with another UUID, %s",
                                restore->saved->uuid);
        found = true;
    }
    KMR_CTL_EACH_WRITABLE(disk, restore->domain) {
        const struct kmr_ctl_disk *saved = counterpart(restore->saved, disk);

        if (saved && is_wanted(restore, disk)) {
            found |= differs(op, disk, "source", source_of(&op->vm, disk),
                             source_of(&op->vm, saved));
            found |=
                differs(op, disk, "server",
                        kmr_ctl_xml_str(disk->element, "source/host/@name"),
                        kmr_ctl_xml_str(saved->element, "source/host/@name"));
            found |= differs(op, disk, "serial",
                             kmr_ctl_xml_str(disk->element, "serial"),
                             kmr_ctl_xml_str(saved->element, "serial"));
        }
    }
    return found;
}


/* The other disks of an interrupted restore may be partly written. */
static kmr_err check_covers_earlier(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_restore *restore = op->state;


    return !restore->disk || !op->vm.unfinished.enforced ||
                   g_str_equal(op->vm.unfinished.operands.device, restore->disk)
               ? 0
               : kmr_ctl_operation_refuse(op);
}

static bool is_undo(const struct kmr_ctl_operation *op)
{
    return kmr_ctl_command_flag(op->args, "--undo");
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    return is_undo(op) && kmr_ctl_command_value(op->args, "--from")
               ? kmr_ctl_fail(-EINVAL, "--undo and --from exclude each other")
               : 0;
}

static kmr_err choose(const struct kmr_ctl_operation *op)
{
    struct kmr_ctl_restore *restore = op->state;

    if (!is_undo(op)) {
        return kmr_ctl_restore_choose(op->args, restore->store, &restore->name);
    }
    kmr_ctl_backup_store_watch(restore->store);
    /* The store still names the undo point of the restore before that one. */
    if (op->resuming && !restore->earlier &&
        !op->vm.unfinished.operands.undoes[0]) {
        return kmr_ctl_error_prefix(kmr_ctl_operation_refuse(op),
                                    "there is no undo point: ");
    }
    return kmr_ctl_undo_point_last(restore->store, &restore->name);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    bool chosen = is_undo(op) || kmr_ctl_command_value(op->args, "--from");
    const char *vm = op->vm.name;
    struct kmr_ctl_restore *restore = op->state;
    g_autofree char *obstacle = NULL, *kept = NULL;
    int err;

    restore->store = kmr_ctl_backup_store_path(op->args->operands[1], vm);
    restore->disk = kmr_ctl_command_value(op->args, "--disk");
    restore->earlier =
        kmr_ctl_undo_point_of(&op->vm.unfinished, restore->store);
    restore->rolls_back = true;
    TRY(check_covers_earlier(op));
    TRY(check_no_lost_writer(&op->vm));
    TRY(choose(op));
    g_strlcpy(op->record.undo, op->vm.unfinished.undo, sizeof(op->record.undo));
    KMR_CTL_OPERAND_SET(&op->record, undo_point,
                        op->vm.unfinished.operands.undo_point);
    KMR_CTL_OPERAND_SET(&op->record, device, restore->disk);
    KMR_CTL_OPERAND_SET(&op->record, undoes, is_undo(op) ? "true" : NULL);
    if ((err = CATCH(&obstacle,
                     kmr_ctl_site_record_check_boot(&op->vm.cluster, vm))) &&
        op->vm.primary[0]) {
        return kmr_ctl_fail(err, "%s could not boot again: %s", vm, obstacle);
    }
    TRY(kmr_ctl_restore_plan(op, restore));
    if (is_doubtful(op, restore) && !chosen) {
        return kmr_ctl_fail(
            -EEXIST,
            "this may be the wrong backup of %s; to use it anyway, add "
            "--from=%s",
            vm, restore->name);
    }
    /* A newer backup may be made before an interrupted restore is repeated. */
    if (!chosen) {
        g_strlcat(op->record.finish, " --from=", sizeof(op->record.finish));
        g_strlcat(op->record.finish, restore->name, sizeof(op->record.finish));
    }
    kept = restore->rolls_back ? g_strconcat("What is overwritten is kept in ",
                                             restore->store, NULL)
                               : g_strdup("Its old images are kept");
    kmr_ctl_operation_loses(
        op, "Plan: %s shuts down, loses its writes%s%s after %s, and %s. %s.",
        vm, restore->disk ? " to " : "", restore->disk ? restore->disk : "",
        restore->name, obstacle ? "stays off" : "boots", kept);
    return 0;
}

/*
 * Says how to go back, before a disk changes. An undo leaves the store's choice
 * as it is, so that to repeat it is not to undo it.
 */
static kmr_err announce_undo(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_restore *restore = op->state;
    int err;

    if (op->vm.resource.restoring[0]) {
        return 0;
    }
    if (!is_undo(op) &&
        (err = kmr_ctl_undo_point_set_last(restore->store, restore->undo))) {
        return err;
    }
    kmr_ctl_undo_point_advise(op, restore->undo);
    return KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_unfinished_record,
                                  &op->record);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_restore *restore = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    g_autofree char *obstacle = NULL;
    int err;

    /* The earlier attempt may have stopped the guest. */
    op->unfinished = op->resuming;
    TRY(kmr_ctl_restore_stage(vm, restore));
    op->unfinished = true;
    TRY(announce_undo(op));
    TRY(kmr_ctl_restore_replace(vm, restore));
    if (CATCH(&obstacle,
              kmr_ctl_site_record_check_boot(&op->vm.cluster, vm->name)) != 0) {
        printf("%s: restored from %s; it stays off: %s\n", vm->name,
               restore->name, obstacle);
    } else if (!(err = kmr_ctl_operation_boot(op))) {
        printf("%s: restored from %s; to follow its synchronization: kemarictl "
               "protect %s\n",
               vm->name, restore->name, vm->name);
    }
    return err;
}

static const struct kmr_ctl_option options[] = {
    KMR_CTL_RESTORE_FROM_OPTION,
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
    .clear = kmr_ctl_restore_clear,
};
