/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints `kemarictl backup --list`. */
#include "kemarictl/backup/backup_list.h"

#include <stdio.h>
#include <sys/stat.h>

#include "kemarictl/backup/backup.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"

#define ROW "%-21s  %-14s  %10s%s%s\n"

static json_int_t bytes_of(const char *store, const char *name)
{
    g_auto(GStrv) files =
        kmr_ctl_root_dir_list(kmr_ctl_text("%s/%s", store, name));
    json_int_t bytes = 0;

    KMR_INFO_EACH(file, files) {
        const char *each = kmr_ctl_text("%s/%s/%s", store, name, file);
        struct stat status;

        bytes += lstat(each, &status) == 0 ? status.st_size : 0;
    }
    return bytes;
}

static json_t *describe(const char *store, const char *name)
{
    static const char *const kinds[] = {
        [KMR_CTL_BACKUP_FULL] = "full",
        [KMR_CTL_BACKUP_INCREMENT] = "increment",
        [KMR_CTL_BACKUP_UNDO] = "undo",
    };
    time_t began = kmr_ctl_backup_store_time(store, name);
    const char *time = began ? kmr_ctl_timestamp_rfc3339((double)began) : NULL;
    g_autofree char *label = kmr_ctl_backup_store_label(store, name);
    g_autofree char *parent = kmr_ctl_backup_store_parent(store, name);

    return json_pack("{s:s, s:s, s:s?, s:s?, s:s?, s:I}", "name", name, "kind",
                     kinds[kmr_ctl_backup_store_kind(name)], "time", time,
                     "label", label, "parent", parent, "bytes",
                     bytes_of(store, name));
}

static void print_row(const char *store, const char *name)
{
    time_t began = kmr_ctl_backup_store_time(store, name);
    g_autofree char *label = kmr_ctl_backup_store_label(store, name);
    double mib = (double)bytes_of(store, name) / (1 << 20);
    const char *age = began > 0 ? kmr_ctl_timestamp_age(began) : "unknown";

    printf(ROW, name, age, kmr_ctl_text("%.1f MiB", mib),
           label && *label ? "  " : "", label ? label : "");
}

kmr_err kmr_ctl_backup_list(const char *vm, const char *store,
                            enum kmr_ctl_format format)
{
    g_autofree char *directory = g_utf8_make_valid(store, -1);

    TRY(kmr_ctl_backup_check_store(store));
    /* A script must not take a mistyped name for a VM without backups. */
    if (!g_file_test(store, G_FILE_TEST_EXISTS)) {
        return kmr_ctl_fail(-ENOENT,
                            "%s has no backup there: %s does not exist", vm,
                            directory);
    }
    g_auto(GStrv) names = kmr_ctl_backup_store_list_all(store);

    if (format != KMR_CTL_TEXT) {
        json_auto_t *backups = json_array();

        KMR_INFO_EACH(name, names) {
            json_array_append_new(backups, describe(store, name));
        }
        json_auto_t *root = json_pack("{s:s, s:s, s:O}", "vm", vm, "directory",
                                      directory, "backups", backups);

        kmr_ctl_output_print(root, format);
    } else if (!names[0]) {
        printf("%s has no backup.\n", store);
    } else {
        printf(ROW, "NAME", "MADE", "SIZE", "  ", "LABEL");
        KMR_INFO_EACH(name, names) {
            print_row(store, name);
        }
    }
    return 0;
}
