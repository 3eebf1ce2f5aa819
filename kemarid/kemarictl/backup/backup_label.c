/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds and changes the labels of backups; see backup_label.h. */
#include "kemarictl/backup/backup_label.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"

#define LABEL_MAX_BYTES 128u

kmr_err kmr_ctl_backup_label_check_text(const char *text)
{
    if (!*text || strlen(text) > LABEL_MAX_BYTES) {
        return kmr_ctl_fail(-EINVAL, "a label must have 1 to %u bytes",
                            LABEL_MAX_BYTES);
    }
    /* A byte order mark would not be read back. */
    if (!g_utf8_validate(text, -1, NULL) ||
        g_regex_match_simple("\\p{Cc}|^\\x{feff}", text, 0, 0)) {
        return kmr_ctl_fail(
            -EINVAL,
            "a label must be one line of UTF-8, without control characters");
    }
    if (kmr_ctl_backup_store_is_name(text)) {
        return kmr_ctl_fail(-EINVAL,
                            "a label must not look like a backup's name");
    }
    return 0;
}

/* Returns the name of the newest backup with this label, or NULL. */
static const char *find(const char *store, const char *text)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list_all(store);

    for (unsigned i = g_strv_length(names); i-- > 0;) {
        g_autofree char *label = kmr_ctl_backup_store_label(store, names[i]);

        if (g_strcmp0(label, text) == 0) {
            return kmr_ctl_text("%s", names[i]);
        }
    }
    return NULL;
}

kmr_err kmr_ctl_backup_label_check_free(const char *store, const char *text,
                                        const char *name)
{
    const char *owner = find(store, text);

    if (owner && g_strcmp0(owner, name) != 0) {
        return kmr_ctl_fail(-EEXIST,
                            "%s has the label '%s' already; choose "
                            "another, or remove it with --unlabel",
                            owner, text);
    }
    return 0;
}

kmr_err kmr_ctl_backup_label_resolve(const char *store, const char *text,
                                     const char **ret_name)
{
    const char *name =
        kmr_ctl_backup_store_has(store, text) ? text : find(store, text);

    if (!name) {
        return kmr_ctl_fail(-ENOENT,
                            "there is no backup '%s' in %s; for the names "
                            "and labels, use `kemarictl backup --list`",
                            text, store);
    }
    *ret_name = name;
    return 0;
}

kmr_err kmr_ctl_backup_label_choose(const struct kmr_ctl_args *args,
                                    const char *store, const char **ret_name)
{
    const char *from = kmr_ctl_command_value(args, "--from");

    kmr_ctl_backup_store_watch(store);
    TRY(kmr_ctl_root_dir_check(store, NULL));
    if (from) {
        return kmr_ctl_backup_label_resolve(store, from, ret_name);
    }
    *ret_name = kmr_ctl_keep(kmr_ctl_backup_store_newest(store), g_free);
    return *ret_name ? 0 : kmr_ctl_fail(-ENOENT, "%s has no backup", store);
}

kmr_err kmr_ctl_backup_label_verify(const char *store, const char *name,
                                    bool quick)
{
    if (!kmr_ctl_backup_store_has(store, name)) {
        return kmr_ctl_fail(-ENOENT,
                            "there is no backup %s; for the names, run: ls %s",
                            name, store);
    }
    int err = kmr_ctl_backup_store_note_damage(
        store, kmr_ctl_backup_store_verify(store, name, quick));

    if (err) {
        return kmr_ctl_fail(err, "%s; choose another backup with --from",
                            kmr_ctl_last_error());
    }
    return 0;
}

kmr_err kmr_ctl_backup_label_set(const char *store, const char *name,
                                 const char *text)
{
    const char *path = kmr_ctl_text("%s/%s", store, name);
    const char *file = kmr_ctl_text("%s/" KMR_CTL_BACKUP_LABEL, path);

    if (text) {
        return kmr_ctl_root_dir_write(path, KMR_CTL_BACKUP_LABEL,
                                      kmr_ctl_text("%s\n", text));
    }
    kmr_ctl_root_dir_remove(path, KMR_CTL_BACKUP_LABEL);
    if (access(file, F_OK) == 0) {
        return kmr_ctl_fail(-EIO, "cannot remove %s", file);
    }
    return 0;
}
