/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Matches the disks of a VM with those of a backup; see restore_plan.h. */
#include "kemarictl/backup/restore_plan.h"

#include <errno.h>
#include <unistd.h>

#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/backup/backup_label.h"
#include "kemarictl/backup/restore_replicas.h"
#include "kemarictl/backup/undo_point.h"
#include "kemarictl/disk/backup_image.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/vm/genid.h"
#include "kemarictl/vm/task.h"

#define RECENT_S (24 * 60 * 60)

const struct kmr_ctl_disk *kmr_ctl_restore_plan_counterpart(
    const struct kmr_ctl_domain *domain, const struct kmr_ctl_disk *other)
{
    const struct kmr_ctl_disk *disk =
        kmr_ctl_domain_disk(domain, other->target);

    return disk && disk->writable ? disk : NULL;
}

bool kmr_ctl_restore_plan_wants(const struct kmr_ctl_restore *restore,
                                const struct kmr_ctl_disk *disk)
{
    return !restore->disk || g_str_equal(restore->disk, disk->target);
}

kmr_err kmr_ctl_restore_plan_check_no_state(const char *vm)
{
    if (kmr_saved_state_exists(vm)) {
        return kmr_ctl_fail(-EBUSY,
                            "%s has a saved state; repeat the interrupted "
                            "`kemarictl adopt` or `release` first",
                            vm);
    }
    return 0;
}

/* ---- The old data ---- */

bool kmr_ctl_restore_plan_is_kept(const struct kmr_ctl_vm *vm,
                                  const struct kmr_ctl_restore *restore)
{
    return restore->earlier && vm->resource.restoring[0];
}

struct kmr_ctl_replica kmr_ctl_restore_plan_own_replica(
    const struct kmr_ctl_vm *vm, const struct kmr_ctl_restore *restore)
{
    const struct kmr_ctl_replica *found = kmr_ctl_vm_replica(vm, vm->node);
    struct kmr_ctl_replica own = found ? *found : (struct kmr_ctl_replica){};

    /* An attempt that was interrupted here has kept all that it has changed. */
    own.intact |= kmr_ctl_restore_plan_is_kept(vm, restore) && !own.unusable &&
                  g_str_equal(vm->resource.restoring, vm->node);
    return own;
}

/*
 * An undo point can be booted, so it must be a state that the guest has had.
 * It cannot mark a lost sector. Any other data is kept as whole images.
 */
bool kmr_ctl_restore_plan_can_roll_back(const struct kmr_ctl_vm *vm,
                                        const struct kmr_ctl_restore *restore)
{
    bool is_newest = !vm->definition->domain->replicated ||
                     (restore->own.current && restore->own.intact);

    KMR_INFO_EACH(image, restore->images) {
        if (!kmr_ctl_restore_image_is_usable(image)) {
            return false;
        }
    }
    if (kmr_ctl_restore_plan_is_kept(vm, restore)) {
        return is_newest || g_str_equal(vm->resource.restoring, vm->node);
    }
    return is_newest && !vm->resource.restoring[0] &&
           vm->pair->verify.lost_bytes == 0 &&
           access(restore->store, W_OK) == 0;
}

/* ---- The disks ---- */

/* The local copy of a disk that is not restored replaces all its replicas. */
static kmr_err plan_local_copy(struct kmr_ctl_operation *op,
                               const struct kmr_ctl_replica *own,
                               const struct kmr_ctl_disk *disk)
{
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain = NULL;
    const struct kmr_ctl_vm *vm = &op->vm;

    if (!disk->replicated || (own->current && own->intact)) {
        return 0;
    }
    /* While the marker is set, force-boot is refused. */
    if (!own->current && vm->generation != 0 && !vm->unfinished.enforced) {
        return kmr_ctl_fail(
            -ESTALE,
            "it is stale; start the node with the newest data, or see: "
            "kemarictl force-boot %s",
            vm->name);
    }
    TRY(kmr_ctl_chain_open(disk, &chain));
    KMR_CTL_PLAN(&op->plan, KMR_CTL_GIVE_UP, .vm = vm->name,
                 .text = kmr_ctl_text("  %s may be stale or changed on %s",
                                      disk->target, vm->node));
    return 0;
}

/* An undo point has only the disks that its restore has replaced. */
static bool is_saved(const struct kmr_ctl_restore *restore,
                     const struct kmr_ctl_disk *disk)
{
    const char *image =
        kmr_ctl_text("%s/%s/%s" KMR_CTL_BACKUP_IMAGE_SUFFIX, restore->store,
                     restore->name, disk->target);

    return kmr_ctl_restore_plan_counterpart(restore->saved, disk) &&
           (kmr_ctl_backup_store_kind(restore->name) != KMR_CTL_BACKUP_UNDO ||
            access(image, F_OK) == 0 || errno != ENOENT);
}

/* Takes over `image`. Its path ends the preview's line, after `words`. */
static void add_image(struct kmr_ctl_operation *op,
                      struct kmr_ctl_restore *restore,
                      struct kmr_ctl_restore_image *image, const char *words)
{
    const char *path = kmr_ctl_restore_image_path(image);

    kmr_ctl_keep(image, kmr_ctl_restore_image_free);
    KMR_CTL_APPEND(restore->images, image);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_OVERWRITE, .vm = op->vm.name,
                 .node = op->vm.node, .path = path,
                 .text = kmr_ctl_text("  %s %s", words, path),
                 .outdated = restore->lossless);
}

static kmr_err plan_disk(struct kmr_ctl_operation *op,
                         struct kmr_ctl_restore *restore, const char *backup,
                         const struct kmr_ctl_disk *disk)
{
    bool is_wanted = kmr_ctl_restore_plan_wants(restore, disk);
    struct kmr_ctl_restore_image *image;

    if (!is_wanted || !is_saved(restore, disk)) {
        kmr_ctl_plan_note(&op->plan, "  %s is NOT %s, and keeps its data",
                          disk->target,
                          is_wanted ? "in the backup" : "selected");
        restore->partial = true;
        return kmr_ctl_error_prefix(
            plan_local_copy(op, &restore->own, disk),
            "%s is not restored, so %s needs its image on %s: ", disk->target,
            op->vm.name, op->vm.node);
    }
    if (kmr_xml_child(disk->element, "shareable")) {
        kmr_ctl_plan_note(&op->plan,
                          "  %s is NOT restored: other VMs may be using it",
                          disk->target);
        restore->partial = true;
        return 0;
    }
    TRY(kmr_ctl_restore_image_disk(disk, disk->replicated, backup, &image));
    add_image(op, restore, image, kmr_ctl_text("%s replaces", disk->target));
    return 0;
}

static kmr_err plan_images(struct kmr_ctl_operation *op,
                           struct kmr_ctl_restore *restore, const char *backup)
{
    const struct kmr_ctl_domain *domain = op->vm.definition->domain;
    const char *nvram = kmr_ctl_text("%s/" KMR_CTL_BACKUP_NVRAM, backup);

    KMR_CTL_EACH_WRITABLE(disk, domain) {
        TRY(plan_disk(op, restore, backup, disk));
    }
    KMR_CTL_EACH_WRITABLE(disk, restore->saved) {
        if (!kmr_ctl_restore_plan_counterpart(domain, disk)) {
            kmr_ctl_plan_note(
                &op->plan,
                "  %s is NOT restored: the VM has no such writable disk",
                disk->target);
        }
    }
    if (!restore->images && restore->disk) {
        return kmr_ctl_fail(-ENOENT,
                            "--disk: %s has no disk %s that %s can restore",
                            op->vm.name, restore->disk, backup);
    }
    if (!restore->images) {
        return kmr_ctl_fail(-ENOENT, "%s has none of the disks in %s",
                            op->vm.name, backup);
    }
    restore->has_nvram =
        domain->nvram && !restore->disk && access(nvram, F_OK) == 0;
    if (restore->has_nvram) {
        add_image(op, restore,
                  kmr_ctl_restore_image_nvram(domain->nvram, nvram),
                  "the UEFI variables replace");
    }
    return 0;
}

/* ---- The backup ---- */

/*
 * A rollback verifies what it writes, once it knows that. But its undo point
 * builds on all of the backup, so that must be recent: its chain was verified
 * on the day it was made. A preview verifies all of it.
 *
 * An interrupted rollback has its undo point. Bit rot in clusters that it does
 * not need must not leave the disks partly restored, with no way on or back.
 */
static bool may_verify_later(const struct kmr_ctl_operation *op,
                             const struct kmr_ctl_restore *restore)
{
    time_t age_s =
        time(NULL) - kmr_ctl_backup_store_time(restore->store, restore->name);

    if (kmr_ctl_restore_plan_is_kept(&op->vm, restore)) {
        return restore->rolls_back;
    }
    return restore->rolls_back && !op->dry_run && !op->resuming &&
           kmr_ctl_command_flag(op->args, KMR_CTL_ACCEPT_DATA_LOSS) &&
           age_s >= 0 && age_s < RECENT_S;
}

kmr_err kmr_ctl_restore_plan_verify(struct kmr_ctl_restore *restore)
{
    if (!restore->is_verified) {
        TRY(kmr_ctl_backup_label_verify(restore->store, restore->name, false));
        restore->is_verified = true;
    }
    return 0;
}

/* Without digests, all must be read, which is best done before the stop. */
static bool has_digests(const struct kmr_ctl_restore *restore,
                        const char *backup)
{
    KMR_CTL_EACH_WRITABLE(disk, restore->saved) {
        KMR_CTL_DIGEST_LIST_AUTO struct kmr_ctl_digest_list *list = NULL;

        if (is_saved(restore, disk) &&
            QUIETLY(kmr_ctl_backup_image_digests(backup, disk->target,
                                                 &list)) != 0) {
            return false;
        }
    }
    return true;
}

kmr_err kmr_ctl_restore_plan(struct kmr_ctl_operation *op,
                             struct kmr_ctl_restore *restore)
{
    const char *backup = kmr_ctl_text("%s/%s", restore->store, restore->name);
    const struct kmr_ctl_vm *vm = &op->vm;

    restore->own = kmr_ctl_restore_plan_own_replica(vm, restore);
    op->needs_node = vm->definition->domain->replicated;
    TRY(kmr_ctl_restore_plan_check_no_state(vm->name));
    TRY(kmr_ctl_restore_replicas_check_node(vm));
    TRY(kmr_ctl_restore_replicas_judge(vm, &restore->own, &restore->losses));
    bool quick = may_verify_later(op, restore);

    TRY(kmr_ctl_backup_label_verify(restore->store, restore->name, quick));
    restore->is_verified = !quick;
    TRY(kmr_ctl_backup_store_domain(backup, &restore->saved));
    kmr_ctl_plan_note(&op->plan, "  the backup %s is %s", restore->name,
                      quick ? "verified before a disk changes" : "intact");
    KMR_CTL_PLAN(&op->plan, KMR_CTL_STOP, .vm = vm->name);
    TRY(plan_images(op, restore, backup));
    /* Other disks would either stay partly written, or not be undone. */
    if (kmr_ctl_restore_plan_is_kept(vm, restore) &&
        !kmr_ctl_undo_point_matches(restore->store, restore->earlier,
                                    restore->images)) {
        return kmr_ctl_operation_refuse(op);
    }
    restore->rolls_back &= kmr_ctl_restore_plan_can_roll_back(vm, restore);
    if (quick && !(restore->rolls_back && has_digests(restore, backup))) {
        TRY(kmr_ctl_restore_plan_verify(restore));
    }
    KMR_INFO_EACH(loss, restore->losses) {
        KMR_CTL_PLAN(&op->plan, KMR_CTL_GIVE_UP, .vm = vm->name, .text = loss);
    }
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = vm->name,
                 .text = kmr_ctl_genid_describe(vm->definition));
    return 0;
}
