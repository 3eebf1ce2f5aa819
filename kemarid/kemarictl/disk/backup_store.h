/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_BACKUP_STORE_H
#define KMR_KEMARICTL_DISK_BACKUP_STORE_H

/*
 * A store is the directory DIRECTORY/VM with the backups of one VM. Each backup
 * is a subdirectory named TIME-full or TIME-inc, with an image TARGET.qcow2 for
 * each disk. The images of an increment are overlays on those of the previous
 * backup, its parent. A full backup and its increments form a chain.
 *
 * An undo point, TIME-undo, is an increment that a restore has made of the
 * disks that it was about to overwrite. Its parent is the restored backup, and
 * no chain continues from it.
 *
 * A backup gets its name only when it is complete and durable. Its file
 * SHA256SUMS covers its other files except the label, and the parent's
 * SHA256SUMS. Among them is a list of digests for each image (backup_image.h).
 *
 * All access goes through root_dir.h. A store that it refuses lists no backup.
 *
 * The functions block. They follow error.h, and the strings that they return
 * are freed with g_free().
 */

#include <time.h>

#include <glib.h>

#include "kemarictl/disk/chain.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/error.h"

/* These are the files of a backup. */
#define KMR_CTL_BACKUP_IMAGE_SUFFIX ".qcow2"
#define KMR_CTL_BACKUP_DOMAIN "domain.xml"
#define KMR_CTL_BACKUP_CHECKPOINT "checkpoint.xml" /* only with qcow2 disks */
#define KMR_CTL_BACKUP_NVRAM "nvram.fd"            /* only with UEFI */
#define KMR_CTL_BACKUP_LABEL "label"               /* optional, one line */

enum kmr_ctl_backup_kind {
    KMR_CTL_BACKUP_FULL,
    KMR_CTL_BACKUP_INCREMENT,
    KMR_CTL_BACKUP_UNDO,
};

/* Returns the absolute path of the VM's store. */
char *kmr_ctl_backup_store_path(const char *directory, const char *vm);

/*
 * Until the operation ends (cleanup.h), tells the user whenever the store's
 * file server hangs. After three minutes, the process fails, and leaves what a
 * kill would leave.
 */
void kmr_ctl_backup_store_watch(const char *store);

/*
 * Opens the disk `target` of the backup `path`, with its images in the earlier
 * backups, and gets its virtual size.
 */
kmr_err kmr_ctl_backup_store_chain(const char *path, const char *target,
                                   struct kmr_ctl_chain **ret_chain,
                                   uint64_t *ret_bytes);

/* Reads the domain of the backup `path`. */
kmr_err kmr_ctl_backup_store_domain(const char *path,
                                    struct kmr_ctl_domain **ret_domain);

/*
 * These list the complete backups, oldest first, for g_strfreev(). Only the
 * second includes the undo points.
 */
GStrv kmr_ctl_backup_store_list(const char *store);
GStrv kmr_ctl_backup_store_list_all(const char *store);

/* Returns true if the store has a backup or an undo point of this name. */
bool kmr_ctl_backup_store_has(const char *store, const char *name);

/* Returns true if `text` has the form of such a name. */
bool kmr_ctl_backup_store_is_name(const char *text);

/* These return a backup's label, and the name of its parent, or NULL. */
char *kmr_ctl_backup_store_label(const char *store, const char *name);
char *kmr_ctl_backup_store_parent(const char *store, const char *name);

/* Returns the name of the newest backup that is no undo point, or NULL. */
char *kmr_ctl_backup_store_newest(const char *store);

/* Returns a time up to which the backup has all writes, or 0 if unknown. */
time_t kmr_ctl_backup_store_time(const char *store, const char *name);

/* Returns true if `name` is that of a full backup. */
bool kmr_ctl_backup_store_is_full(const char *name);

enum kmr_ctl_backup_kind kmr_ctl_backup_store_kind(const char *name);

/* Returns true if the newest backup is of a VM with another UUID. */
bool kmr_ctl_backup_store_is_foreign(const char *store, const char *uuid);

/*
 * Checks each file that the backup `name` needs, and prints the progress. With
 * `quick`, an image is read only if its times show a change, so that bit rot
 * goes unnoticed.
 */
kmr_err kmr_ctl_backup_store_verify(const char *store, const char *name,
                                    bool quick);

/*
 * Returns `err`, the result of a verification. A failure is noted in the store,
 * so that the next backup does not rely on a quick verification, or on none.
 */
kmr_err kmr_ctl_backup_store_note_damage(const char *store, kmr_err err);

/* These test and remove that note. */
bool kmr_ctl_backup_store_has_damage(const char *store);
void kmr_ctl_backup_store_forget_damage(const char *store);

/* Creates the directory for a new backup, and removes any incomplete ones. */
kmr_err kmr_ctl_backup_store_begin(const char *store, char **ret_path);

/*
 * Completes the backup in `path`, and gets its final path. `parent` is a name,
 * or NULL for a full backup.
 */
kmr_err kmr_ctl_backup_store_commit(const char *path,
                                    enum kmr_ctl_backup_kind kind,
                                    const char *parent, char **ret_path);

/* Removes the incomplete backups. */
void kmr_ctl_backup_store_clean(const char *store);

/*
 * Removes all but the newest `keep` chains, and prints each backup's name. A
 * chain whose full backup is damaged does not count, and nor does the newest
 * one with any damage. What stays besides are the labeled backups, the undo
 * points that are younger than a kept chain, and all that these depend on.
 */
kmr_err kmr_ctl_backup_store_prune(const char *store, unsigned keep);

/*
 * Returns the most that such a pruning removes after one more backup, which may
 * begin a chain. `keep` is not 0.
 */
GStrv kmr_ctl_backup_store_list_expiring(const char *store, unsigned keep);

#endif
