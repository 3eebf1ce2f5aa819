/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Replaces the disks of a VM with a backup; see restore.h.
 *
 * All old data is kept before any is replaced. From then until the end, the
 * resource's parameter `restoring` prevents a boot. Each step may be repeated.
 * The other replicas follow by a resync, which sends only what differs.
 */
#include "kemarictl/backup/restore.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/backup/restore_replicas.h"
#include "kemarictl/backup/undo_point.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/replica_history.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/genid.h"
#include "kemarictl/vm/nvram.h"

/*
 * Each step can take hours. Meanwhile the guest may run again, and a node may
 * return with data of its own. The guard knows of neither comparison.
 */
static kmr_err check_again(struct kmr_ctl_vm *vm,
                           const struct kmr_ctl_restore *restore)
{
    const char **losses = NULL;

    TRY(kmr_ctl_vm_update_resource(vm));
    TRY(kmr_ctl_vm_refresh(vm));
    /*
     * Each boot changes the record, and outdates the undo point. But so does a
     * vote on the voters, as after the forced selection of an earlier attempt.
     */
    bool may_have_booted = restore->undo && !restore->is_barred &&
                           vm->generation != restore->generation;

    if (vm->resource.enabled || vm->resource.active || may_have_booted) {
        return kmr_ctl_fail(
            -EBUSY, "%s was enabled during the restore; repeat the command",
            vm->name);
    }
    TRY(kmr_ctl_restore_replicas_judge(vm, &restore->own, &losses));
    KMR_INFO_EACH(loss, losses) {
        if (!kmr_info_contains(restore->losses, loss)) {
            return kmr_ctl_fail(-EAGAIN,
                                "the plan for %s did not say this; to accept "
                                "it, repeat the command:\n%s",
                                vm->name, loss);
        }
    }
    return 0;
}

/* ---- Keeping the old data ---- */

/* No image is replaced without this, which verifies all that is used. */
static kmr_err unpack(struct kmr_ctl_restore *restore)
{
    KMR_INFO_EACH(image, restore->images) {
        if (kmr_ctl_restore_image_needs_all(image)) {
            TRY(kmr_ctl_restore_plan_verify(restore));
        }
    }
    KMR_INFO_EACH(image, restore->images) {
        if (!restore->is_verified) {
            TRY(kmr_ctl_backup_store_note_damage(
                restore->store, kmr_ctl_restore_image_verify(image)));
        }
        TRY(kmr_ctl_restore_image_unpack(image));
    }
    return 0;
}

static kmr_err keep_differences(struct kmr_ctl_vm *vm,
                                struct kmr_ctl_restore *restore)
{
    uint64_t bytes = 0;

    /* This waits until the record shows the stop. */
    QUIETLY(kmr_ctl_vm_check_images(vm));
    TRY(kmr_ctl_vm_refresh(vm));
    restore->generation = vm->generation;
    restore->is_barred = vm->resource.restoring[0] != '\0';
    if (!kmr_ctl_restore_plan_can_roll_back(vm, restore)) {
        return kmr_ctl_fail(-ESTALE, "this node lacks the guest's last state");
    }
    KMR_INFO_EACH(image, restore->images) {
        TRY(kmr_ctl_restore_image_check(image));
    }
    if (kmr_ctl_restore_plan_is_kept(vm, restore)) {
        KMR_INFO_EACH(image, restore->images) {
            kmr_ctl_restore_image_find_rest(image);
        }
    } else {
        TRY(kmr_ctl_undo_point_make(vm, restore->store, restore->name,
                                    restore->images, &restore->undo, &bytes));
    }
    /* An attempt without its marker has either changed nothing, or all. */
    if (restore->earlier && bytes == 0) {
        restore->undo = restore->earlier;
    }
    printf("the old data is kept in %s/%s\n", restore->store, restore->undo);
    KMR_INFO_EACH(image, restore->images) {
        kmr_ctl_restore_image_roll_back(image);
    }
    return 0;
}

/* This skips the images that an undo point has. */
static kmr_err keep_whole_images(const struct kmr_ctl_restore *restore)
{
    g_autoptr(GDateTime) now = g_date_time_new_now_utc();
    g_autofree char *suffix =
        g_date_time_format(now, ".before-restore-%Y%m%dT%H%M%S.%fZ");

    KMR_INFO_EACH(image, restore->images) {
        TRY(kmr_ctl_restore_image_keep(image, restore->store, suffix));
    }
    return 0;
}

static kmr_err stop_and_keep(struct kmr_ctl_vm *vm,
                             struct kmr_ctl_restore *restore)
{
    TRY(kmr_ctl_vm_stop(vm));
    restore->own = kmr_ctl_restore_plan_own_replica(vm, restore);
    TRY(kmr_ctl_vm_check_no_writer(vm));
    TRY(check_again(vm, restore));
    if (restore->rolls_back) {
        /* Damage is a reason for a restore, so it must not prevent one. */
        if (keep_differences(vm, restore) != 0) {
            printf("%s: %s; keeping its whole images instead, without an undo "
                   "point\n",
                   vm->name, kmr_ctl_last_error());
        }
        TRY(check_again(vm, restore));
        TRY(unpack(restore));
    }
    TRY(keep_whole_images(restore));
    if (vm->resource.restoring[0] && !restore->undo) {
        printf("%s: its data may be partly restored; the original of each "
               "disk is the first that was kept\n",
               vm->name);
    }
    return check_again(vm, restore);
}

static kmr_err stage(struct kmr_ctl_vm *vm, struct kmr_ctl_restore *restore)
{
    bool was_enabled = vm->resource.enabled;

    if (!restore->rolls_back) {
        TRY(unpack(restore));
    }
    /* A node may have been lost since the plan. */
    TRY(kmr_ctl_vm_refresh(vm));
    TRY(kmr_ctl_restore_replicas_check_writer(vm));
    int err = stop_and_keep(vm, restore);

    if (err && was_enabled && QUIETLY(kmr_ctl_vm_enable(vm, true)) == 0) {
        printf("%s: the resource is enabled again\n", vm->name);
    }
    return err;
}

kmr_err kmr_ctl_restore_stage(struct kmr_ctl_vm *vm,
                              struct kmr_ctl_restore *restore)
{
    return kmr_ctl_error_prefix(stage(vm, restore), "no disk was changed: ");
}

/* ---- Replacing it ---- */

/* In one commit, no guest can see the old generation ID on the new disks. */
static kmr_err set_marker(xmlNode *config, const struct kmr_ctl_vm *vm)
{
    TRY(kmr_ctl_vm_resource_set_restoring(config, vm->name, vm->node));
    return kmr_ctl_genid_renew(config, vm->name);
}

static kmr_err replace_images(const struct kmr_ctl_vm *vm,
                              const struct kmr_ctl_restore *restore,
                              bool resumes)
{
    g_autoptr(GHashTable) written = g_hash_table_new(g_str_hash, g_str_equal);
    /* Nothing tells what an earlier attempt has written. */
    struct kmr_ctl_rollback rollback = { .written = resumes ? NULL : written };

    /* The guard judges once for all images, while they are still whole. */
    TRY(kmr_ctl_effect_begin(KMR_CTL_LOSES, vm->name));
    /* Each former owner is stopped or fenced, and the boot reserves again. */
    if (vm->definition->storage == KMR_CTL_STORAGE_RESERVED) {
        TRY(kmr_ctl_reservation_run("release", vm->definition->xml));
    }
    /* The parameter ends if another node finishes, but the mark stays here. */
    TRY(kmr_ctl_replica_history_begin_restore(vm->name, !restore->partial,
                                              &rollback));
    KMR_INFO_EACH(image, restore->images) {
        TRY(kmr_ctl_restore_image_replace(image));
        if (!kmr_ctl_restore_image_list_writes(image, written)) {
            rollback.written = NULL;
        }
    }
    return kmr_ctl_replica_history_end_restore(vm->name, &rollback);
}

kmr_err kmr_ctl_restore_replace(struct kmr_ctl_vm *vm,
                                struct kmr_ctl_restore *restore)
{
    bool resumes = restore->is_barred;

    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, set_marker, vm));
    /* A start may have come just before the parameter. */
    TRY(check_again(vm, restore));
    restore->is_barred = true;
    TRY(replace_images(vm, restore, resumes));
    if (vm->replicated) {
        TRY(check_again(vm, restore));
    }
    if (restore->has_nvram) {
        TRY(kmr_ctl_nvram_replaced(vm));
    }
    TRY(kmr_ctl_restore_replicas_select(vm, restore->partial));
    return KMR_CTL_CLUSTER_CHANGE(&vm->cluster,
                                  kmr_ctl_vm_resource_set_restoring, vm->name,
                                  NULL);
}
