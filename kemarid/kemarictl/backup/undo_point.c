/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Makes and finds the undo points of restores; see undo_point.h.
 *
 * A note of the VM's resource names the last one. A store cannot, because it
 * misses a restore from another directory, or while it is read-only. But
 * release 0.3 keeps the name only in the store, so the two must agree.
 */
#include "kemarictl/backup/undo_point.h"

#include <errno.h>

#include "kemarictl/backup/backup.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/nvram.h"

#define LAST_NOTE "kemari-undo-point"
#define LAST_FILE "undo"

static kmr_err write_point(const struct kmr_ctl_vm *vm, const char *store,
                           const char *parent,
                           struct kmr_ctl_restore_image **images,
                           char **ret_path, uint64_t *bytes)
{
    g_autofree char *path = NULL;

    TRY(kmr_ctl_backup_store_begin(store, &path));
    TRY(kmr_ctl_nvram_fetch(vm));
    TRY(kmr_ctl_backup_save_domain(vm, path));
    KMR_INFO_EACH(image, images) {
        TRY(kmr_ctl_restore_image_compare(image, path, parent, bytes));
    }
    return kmr_ctl_backup_store_commit(path, KMR_CTL_BACKUP_UNDO, parent,
                                       ret_path);
}

kmr_err kmr_ctl_undo_point_make(const struct kmr_ctl_vm *vm, const char *store,
                                const char *parent,
                                struct kmr_ctl_restore_image **images,
                                const char **ret_name, uint64_t *ret_bytes)
{
    g_autofree char *path = NULL;
    uint64_t bytes = 0;
    int err = write_point(vm, store, parent, images, &path, &bytes);

    if (err) {
        kmr_ctl_backup_store_clean(store);
        return err;
    }
    *ret_name = kmr_ctl_keep(g_path_get_basename(path), g_free);
    *ret_bytes = bytes;
    return 0;
}

bool kmr_ctl_undo_point_matches(const char *store, const char *name,
                                struct kmr_ctl_restore_image **images)
{
    g_auto(GStrv) files =
        kmr_ctl_root_dir_list(kmr_ctl_text("%s/%s", store, name));
    size_t count = 0;

    KMR_INFO_EACH(file, files) {
        count += g_str_has_suffix(file, KMR_CTL_BACKUP_IMAGE_SUFFIX) ||
                 g_str_equal(file, KMR_CTL_BACKUP_NVRAM);
    }
    KMR_INFO_EACH(image, images) {
        if (!kmr_info_contains((const char **)files,
                               kmr_ctl_restore_image_file(image))) {
            return false;
        }
    }
    return count == kmr_info_count(images);
}

static bool is_point(const char *store, const char *name)
{
    return kmr_ctl_backup_store_kind(name) == KMR_CTL_BACKUP_UNDO &&
           kmr_ctl_backup_store_has(store, name);
}

kmr_err kmr_ctl_undo_point_last(const struct kmr_ctl_operation *op,
                                const char *store, const char **ret_name)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    const char *name =
        kmr_ctl_vm_resource_note(vm->cluster.config, vm->name, LAST_NOTE);
    /* This very undo has chosen the store's point, even without the note. */
    bool repeats = g_str_equal(vm->unfinished.finish, op->record.finish) &&
                   g_str_equal(vm->unfinished.node, vm->node);

    TRY(kmr_ctl_root_dir_check(store, NULL));
    g_autofree char *line = QUIETLY(kmr_ctl_root_dir_read(store, LAST_FILE));

    if (!line || !is_point(store, g_strchomp(line)) ||
        !(repeats || g_str_equal(line, name))) {
        return kmr_ctl_fail(
            -ENOENT,
            "%s has no undo point of the last restore; that may have used "
            "another directory, or kept whole images as *.before-restore-*; "
            "for --from, see the names with `kemarictl backup --list`",
            store);
    }
    *ret_name = kmr_ctl_text("%s", line);
    return 0;
}

kmr_err kmr_ctl_undo_point_set_last(xmlNode *config, const char *vm,
                                    const char *store, const char *name)
{
    if (name) {
        TRY(kmr_ctl_root_dir_write(store, LAST_FILE,
                                   kmr_ctl_text("%s\n", name)));
    } else {
        /* A read-only store must not prevent a restore. */
        kmr_ctl_root_dir_remove(store, LAST_FILE);
    }
    return kmr_ctl_vm_resource_set_note(config, vm, LAST_NOTE, name);
}

kmr_err kmr_ctl_undo_point_forget(xmlNode *config, const char *vm)
{
    return kmr_ctl_vm_resource_set_note(config, vm, LAST_NOTE, NULL);
}

const char *kmr_ctl_undo_point_command(const struct kmr_ctl_args *args,
                                       const char *name)
{
    struct kmr_ctl_args undo = *args;

    undo.options[0] = name ? kmr_ctl_text("--from=%s", name) : "--undo";
    undo.options[1] = NULL;
    return kmr_ctl_keep(kmr_ctl_command_line(&undo), g_free);
}

void kmr_ctl_undo_point_advise(struct kmr_ctl_operation *op, const char *name)
{
    const char *line = name ? kmr_ctl_undo_point_command(op->args, name) : "";

    /* The name must fit, because release 0.3 reads it there. */
    if (strlen(line) >= sizeof(op->record.undo)) {
        line = kmr_ctl_text("the same command, with --from=%s", name);
    }
    g_strlcpy(op->record.undo, line, sizeof(op->record.undo));
    KMR_CTL_OPERAND_SET(&op->record, undo_point, name);
}

const char *kmr_ctl_undo_point_of(const struct kmr_ctl_unfinished *record,
                                  const char *store)
{
    const char *name = record->operands.undo_point;

    return *name && is_point(store, name) ? kmr_ctl_text("%s", name) : NULL;
}
