/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_LABEL_H
#define KMR_KEMARICTL_BACKUP_BACKUP_LABEL_H

/*
 * A label is a user's name for one backup of a store (backup_store.h), and
 * protects it from pruning. It is only ever the content of a file, so it can be
 * any line of text. The functions block. The names that they yield are scratch
 * values.
 */

#include "kemarictl/util/command.h"

#define KMR_CTL_BACKUP_FROM_OPTION                                          \
    {                                                                       \
        "--from", "BACKUP", "Use the backup with this name or label", false \
    }

/* Checks that `text` can be a label. */
kmr_err kmr_ctl_backup_label_check_text(const char *text);

/* Checks that no backup but the optional `name` has the label. */
kmr_err kmr_ctl_backup_label_check_free(const char *store, const char *text,
                                        const char *name);

/* Gets the name of the backup whose name or label is `text`. */
kmr_err kmr_ctl_backup_label_resolve(const char *store, const char *text,
                                     const char **ret_name);

/* Gets the backup that --from selects, or else the newest one. */
kmr_err kmr_ctl_backup_label_choose(const struct kmr_ctl_args *args,
                                    const char *store, const char **ret_name);

/* Checks that the chosen backup exists, and verifies it (backup_store.h). */
kmr_err kmr_ctl_backup_label_verify(const char *store, const char *name,
                                    bool quick);

/* Replaces the label of the backup `name`, or removes it for NULL. */
kmr_err kmr_ctl_backup_label_set(const char *store, const char *name,
                                 const char *text);

#endif
