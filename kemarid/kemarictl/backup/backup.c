/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Backs up a VM into a chain of qcow2 images (backup_store.h).
 *
 * An increment holds the blocks in which a disk differs from the previous
 * backup. A dirty bitmap only saves reading the others. So a chain continues
 * without one, as after a failover or a boot, and for a raw disk.
 */
#include "kemarictl/backup/backup.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>

#include "kemarictl/backup/backup_job.h"
#include "kemarictl/disk/backup_image.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nvram.h"

#define SCRATCH_DEFAULT "/var/lib/libvirt/images"
#define TOOL_TIMEOUT_MS 60000u
/* One night's backup may be after midnight, and the next one's before. */
#define PAUSE_MAX_S (12 * 60 * 60)

/* ---- The checks ---- */

/* A missing parent is not created, because it may be an unmounted share. */
kmr_err kmr_ctl_backup_check_store(const char *store)
{
    g_autofree char *parent = g_path_get_dirname(store);

    kmr_ctl_backup_store_watch(store);
    if (!g_file_test(parent, G_FILE_TEST_IS_DIR)) {
        return kmr_ctl_fail(-ENOENT,
                            "%s is not a directory; create or mount it",
                            parent);
    }
    return g_file_test(store, G_FILE_TEST_EXISTS)
               ? kmr_ctl_root_dir_check(store, NULL)
               : 0;
}

/* libvirt creates the scratch files by name, and gives them to QEMU. */
static kmr_err find_scratch(const struct kmr_ctl_args *args, char **ret_path)
{
    const char *wanted = kmr_ctl_command_value(args, "--scratch");
    int err =
        kmr_ctl_root_dir_check(wanted ? wanted : SCRATCH_DEFAULT, ret_path);

    return kmr_ctl_error_prefix(
        err, "the scratch directory (--scratch) is refused: ");
}

static kmr_err check_directories(const struct kmr_ctl_operation *op,
                                 const char *store, const char *uuid)
{
    TRY(kmr_ctl_backup_check_store(store));
    /* --keep would remove that VM's backups. */
    if (kmr_ctl_backup_store_is_foreign(store, uuid)) {
        return kmr_ctl_fail(
            -EEXIST,
            "%s has the backups of a VM with another UUID; rename it, or use "
            "another directory",
            store);
    }
    return op->vm.runs_here ? find_scratch(op->args, NULL) : 0;
}

kmr_err kmr_ctl_backup_check(struct kmr_ctl_operation *op, const char *store)
{
    struct kmr_ctl_vm *vm = &op->vm;

    /* Only QEMU knows that the image has old data in place of a lost sector. */
    if (!vm->primary[0] && vm->pair->verify.lost_bytes > 0) {
        return kmr_ctl_fail(-EIO, "%s is not backed up: %s", vm->name,
                            vm->pair->verify.mismatch);
    }
    TRY(kmr_ctl_vm_check_data(vm));
    struct kmr_ctl_domain *domain = NULL;

    if (vm->runs_here) {
        TRY(kmr_ctl_local_domain_read(vm->name, KMR_CTL_VIEW_FULL, &domain));
    } else {
        domain = vm->definition->domain;
    }
    if (!kmr_ctl_domain_writable(domain->disks)) {
        return kmr_ctl_fail(-ENOENT, "%s has no writable disk", vm->name);
    }
    /* The user may be on another node. */
    TRY(kmr_ctl_error_prefix(check_directories(op, store, domain->uuid),
                             "on %s, ", vm->node));
    kmr_ctl_plan_summarize(&op->plan, "%s is copied to %s on %s.", vm->name,
                           store, vm->node);
    KMR_CTL_EACH_DISK(disk, domain) {
        if (!disk->writable && disk->kind != KMR_CTL_DISK_EMPTY) {
            kmr_ctl_plan_note(
                &op->plan,
                "  %s is NOT backed up: it is read-only or removable",
                disk->target);
        }
    }
    return 0;
}

/* ---- The copy ---- */

/* A time that is unknown, or ahead of this node's clock, is not of today. */
static bool is_of_today(time_t then)
{
    time_t now = time(NULL);
    struct tm today, day;

    return then <= now && now - then < PAUSE_MAX_S &&
           localtime_r(&now, &today) && localtime_r(&then, &day) &&
           day.tm_yday == today.tm_yday;
}

static kmr_err verify_parent(const char *store, const char *name,
                             bool may_be_quick)
{
    time_t began = kmr_ctl_backup_store_time(store, name);

    if (may_be_quick && is_of_today(began)) {
        TRY(kmr_ctl_backup_store_verify(store, name, true));
        /* After midnight, the new backup is the first one of its day. */
        if (is_of_today(began)) {
            return 0;
        }
    }
    return kmr_ctl_backup_store_verify(store, name, false);
}

/* Returns the name of the backup to build on, or NULL to begin a chain. */
static const char *choose_parent(const char *vm, const char *store,
                                 unsigned chain_max,
                                 enum kmr_ctl_backup_check check,
                                 bool has_damage)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list(store);
    unsigned count = g_strv_length(names), length = 0;
    bool is_daily = check == KMR_CTL_BACKUP_CHECK_DAILY;

    for (unsigned i = 0; i < count; i++) {
        length = kmr_ctl_backup_store_is_full(names[i]) ? 1 : length + 1;
    }
    /* By the note of damage, another site asks for a new chain. */
    if (count == 0 || length >= chain_max || (has_damage && !is_daily)) {
        return NULL;
    }
    if (check != KMR_CTL_BACKUP_CHECK_NEVER &&
        verify_parent(store, names[count - 1], is_daily && !has_damage) != 0) {
        fprintf(stderr, "%s: WARNING: %s; beginning a new chain\n", vm,
                kmr_ctl_last_error());
        return NULL;
    }
    return kmr_ctl_text("%s", names[count - 1]);
}

/* `image` has the backup's path and its parent, and is completed here. */
static kmr_err copy_disk(const char *vm, struct kmr_ctl_copy_end source,
                         const char *target, struct kmr_ctl_backup_image image)
{
    struct kmr_ctl_copy copy = { .label = kmr_ctl_text("%s: copying %s", vm,
                                                       target) };
    g_autofree char *below =
        image.parent ? g_canonicalize_filename(image.parent, image.path) : NULL;
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *backing = NULL;
    uint64_t old_bytes;

    TRY(kmr_ctl_disk_copy_size(&source, &image.bytes));
    /* The parent lacks a disk that was attached later. */
    if (below && QUIETLY(kmr_ctl_backup_store_chain(below, target, &backing,
                                                    &old_bytes)) == 0) {
        /* A resize sets no bits, although it may uncover data. */
        source.bitmap =
            old_bytes == image.bytes ? KMR_CTL_BACKUP_JOB_BITMAP : NULL;
    }
    image.target = target;
    image.backing = backing;
    return kmr_ctl_backup_image_write(&image, &source, &copy);
}

/* Copies the UEFI variables and the disks. A stopped VM has no `socket`. */
static kmr_err copy_all(const char *vm, const char *socket,
                        const struct kmr_ctl_backup_image *image)
{
    const char *path = image->path;
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_backup_store_domain(path, &domain));
    if (domain->nvram) {
        KMR_CTL_FD_AUTO int fd =
            kmr_ctl_root_dir_create(path, KMR_CTL_BACKUP_NVRAM);

        TRY(fd < 0 ? fd : kmr_ctl_disk_copy_nvram(domain->nvram, fd));
    }
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain = NULL;
        const struct kmr_ctl_copy_end export = { .socket = socket,
                                                 .export = disk->target };

        if (!socket) {
            TRY(kmr_ctl_chain_open(disk, &chain));
        }
        TRY(copy_disk(vm, chain ? *KMR_CTL_COPY_END(chain) : export,
                      disk->target, *image));
    }
    return 0;
}

kmr_err kmr_ctl_backup_save_domain(const struct kmr_ctl_vm *vm,
                                   const char *path)
{
    g_autofree char *xml = NULL;

    TRY(kmr_ctl_program_run(KMR_ARGV("kemarictl", "check-files", "/dev/stdin"),
                            vm->definition->xml, TOOL_TIMEOUT_MS, &xml));
    return kmr_ctl_root_dir_write(path, KMR_CTL_BACKUP_DOMAIN, xml);
}

static kmr_err copy_stopped(const struct kmr_ctl_vm *vm,
                            const struct kmr_ctl_backup_image *image)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm before = { .name = vm->name };
    KMR_CTL_VM_AUTO struct kmr_ctl_vm after = { .name = vm->name };

    /* The check waits until the record shows the last stop. */
    TRY(kmr_ctl_vm_refresh(&before));
    TRY(kmr_ctl_vm_check_images(&before));
    TRY(kmr_ctl_vm_refresh(&before));
    TRY(kmr_ctl_nvram_fetch(vm));
    TRY(kmr_ctl_backup_save_domain(vm, image->path));
    TRY(copy_all(vm->name, NULL, image));
    TRY(kmr_ctl_vm_refresh(&after));
    /* Pacemaker does not know of our lock. Each boot changes the record. */
    if (after.generation != before.generation || after.primary[0] ||
        after.unmanaged[0]) {
        return kmr_ctl_fail(-EAGAIN, "it was started meanwhile");
    }
    return 0;
}

static kmr_err copy_running(const struct kmr_ctl_operation *op,
                            const struct kmr_ctl_backup_image *image)
{
    const char *path = image->path, *link = image->parent;
    const char *below = link ? kmr_ctl_text("%s/%s", path, link) : NULL;
    g_autofree char *scratch = NULL;
    struct kmr_ctl_backup_job job;

    TRY(find_scratch(op->args, &scratch));
    /* After Ctrl-Z, a drain in QEMU would wait for us to read its reply. */
    signal(SIGTSTP, SIG_IGN);
    TRY(kmr_ctl_backup_job_start(op->vm.name, scratch, path, below, &job));
    int err = copy_all(op->vm.name, job.socket, image);

    kmr_ctl_backup_job_end(&job);
    if (err == -ECONNRESET) {
        return kmr_ctl_error_prefix(
            err,
            "the VM has moved or stopped, or the scratch directory %s is full "
            "(see --scratch): ",
            scratch);
    }
    return err;
}

static kmr_err write_backup(const struct kmr_ctl_operation *op,
                            const char *store, const char *parent,
                            bool is_remote, char **ret_path)
{
    g_autofree char *path = NULL;

    TRY(kmr_ctl_backup_store_begin(store, &path));
    const struct kmr_ctl_backup_image image = {
        .path = path,
        .parent = parent ? kmr_ctl_text("../%s", parent) : NULL,
        .is_remote = is_remote,
    };

    TRY(op->vm.runs_here ? copy_running(op, &image)
                         : copy_stopped(&op->vm, &image));
    return kmr_ctl_backup_store_commit(path,
                                       parent ? KMR_CTL_BACKUP_INCREMENT
                                              : KMR_CTL_BACKUP_FULL,
                                       parent, ret_path);
}

kmr_err kmr_ctl_backup_make(const struct kmr_ctl_operation *op,
                            const char *store, unsigned chain_max,
                            enum kmr_ctl_backup_check check,
                            const char **ret_name)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    bool has_damage = kmr_ctl_backup_store_has_damage(store);
    const char *parent =
        choose_parent(vm->name, store, chain_max, check, has_damage);
    g_autofree char *path = NULL;

    printf("%s: starting %s backup\n", vm->name,
           parent ? "an incremental" : "a full");
    int err = write_backup(op, store, parent,
                           check == KMR_CTL_BACKUP_CHECK_NEVER, &path);

    if (err) {
        kmr_ctl_backup_store_clean(store);
        if (vm->pair->verify.lost_bytes > 0) {
            err = kmr_ctl_error_prefix(err, "%s; ", vm->pair->verify.mismatch);
        }
        return kmr_ctl_error_prefix(err,
                                    "%s was not backed up on %s: ", vm->name,
                                    vm->node);
    }
    if (has_damage) {
        kmr_ctl_backup_store_forget_damage(store);
    }
    printf("%s: backed up to %s on %s\n", vm->name, path, vm->node);
    *ret_name = kmr_ctl_keep(g_path_get_basename(path), g_free);
    return 0;
}
