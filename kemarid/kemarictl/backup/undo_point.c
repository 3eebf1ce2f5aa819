/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Makes and finds the undo points of restores; see undo_point.h. */
#include "kemarictl/backup/undo_point.h"

#include <errno.h>

#include "kemarictl/backup/backup.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/restore_image.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/vm/nvram.h"

#define LAST "undo" /* This file in a store has a point's name. */
#define OPTION " --from="

static kmr_err fill(const struct kmr_ctl_vm *vm, const char *path,
                    const char *parent, const GPtrArray *images,
                    uint64_t *bytes)
{
    int err = kmr_ctl_nvram_fetch(vm);

    err = err ? err : kmr_ctl_backup_save_domain(vm, path);
    for (unsigned i = 0; !err && i < images->len; i++) {
        err = kmr_ctl_restore_image_compare(images->pdata[i], path, parent,
                                            bytes);
    }
    return err;
}

kmr_err kmr_ctl_undo_point_make(const struct kmr_ctl_vm *vm, const char *store,
                                const char *parent, const GPtrArray *images,
                                char **ret_name, uint64_t *ret_bytes)
{
    g_autofree char *path = NULL, *final = NULL;
    uint64_t bytes = 0;
    int err = kmr_ctl_backup_store_begin(store, &path);

    err = err ? err : fill(vm, path, parent, images, &bytes);
    err = err ? err
              : kmr_ctl_backup_store_commit(path, KMR_CTL_BACKUP_UNDO, parent,
                                            &final);
    if (err) {
        kmr_ctl_backup_store_clean(store);
        return err;
    }
    *ret_name = g_path_get_basename(final);
    *ret_bytes = bytes;
    return 0;
}

bool kmr_ctl_undo_point_matches(const char *store, const char *name,
                                const GPtrArray *images)
{
    g_autofree char *path = g_build_filename(store, name, NULL);
    g_auto(GStrv) files = kmr_ctl_root_dir_list(path);
    unsigned count = 0;

    for (char **file = files; *file; file++) {
        count += g_str_has_suffix(*file, KMR_CTL_BACKUP_IMAGE_SUFFIX) ||
                 g_str_equal(*file, KMR_CTL_BACKUP_NVRAM);
    }
    for (unsigned i = 0; i < images->len; i++) {
        if (!g_strv_contains((const char *const *)files,
                             kmr_ctl_restore_image_file(images->pdata[i]))) {
            return false;
        }
    }
    return count == images->len;
}

static bool is_point(const char *store, const char *name)
{
    return kmr_ctl_backup_store_kind(name) == KMR_CTL_BACKUP_UNDO &&
           kmr_ctl_backup_store_has(store, name);
}

kmr_err kmr_ctl_undo_point_last(const char *store, char **ret_name)
{
    g_autofree char *name = NULL;

    TRY(kmr_ctl_root_dir_check(store, NULL));
    name = QUIETLY(kmr_ctl_root_dir_read(store, LAST));
    if (!name || !is_point(store, g_strchomp(name))) {
        return kmr_ctl_fail(
            -ENOENT,
            "%s has no undo point of a last restore; for other backups, use "
            "`kemarictl backup --list`",
            store);
    }
    *ret_name = g_steal_pointer(&name);
    return 0;
}

kmr_err kmr_ctl_undo_point_set_last(const char *store, const char *name)
{
    g_autofree char *line = NULL;

    /* A read-only store must not prevent a restore. */
    if (!name) {
        kmr_ctl_root_dir_remove(store, LAST);
        return 0;
    }
    line = g_strconcat(name, "\n", NULL);
    return kmr_ctl_root_dir_write(store, LAST, line);
}

void kmr_ctl_undo_point_advise(struct kmr_ctl_operation *op, const char *name)
{
    struct kmr_ctl_args args = *op->args;
    char *advice = op->record.undo;
    const size_t size = sizeof(op->record.undo);
    g_autofree char *line = NULL;

    args.options[0] = NULL;
    line = kmr_ctl_command_line(&args);
    advice[0] = '\0';
    KMR_CTL_OPERAND_SET(&op->record, undo_point, name);
    /* The name must fit, because release 0.3 reads it there. */
    if (name && (size_t)g_snprintf(advice, size, "%s" OPTION "%s", line,
                                   name) >= size) {
        g_snprintf(advice, size, "the same command, with" OPTION "%s", name);
    }
}

char *kmr_ctl_undo_point_of(const struct kmr_ctl_unfinished *record,
                            const char *store)
{
    const char *name = record->operands.undo_point;

    return *name && is_point(store, name) ? g_strdup(name) : NULL;
}
