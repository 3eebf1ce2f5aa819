/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_H
#define KMR_KEMARICTL_BACKUP_BACKUP_H

/*
 * The steps of `kemarictl backup`, which the copies to a second site share.
 * They block, and print their progress. A `store` is as in
 * backup_store.h.
 */

#include "kemarictl/run/operation.h"

/* The steps read this option of their command. */
#define KMR_CTL_BACKUP_SCRATCH_OPTION                                         \
    {                                                                         \
        "--scratch", "DIR", "Buffer overwritten data in DIR meanwhile", false \
    }

/* Checks that `store` can be trusted, or that its parent exists. */
kmr_err kmr_ctl_backup_check_store(const char *store);

/* Checks that this node can back up the VM, and summarizes the plan. */
kmr_err kmr_ctl_backup_check(struct kmr_ctl_operation *op, const char *store);

/* Writes the XML of a stopped VM into the incomplete backup `path`. */
kmr_err kmr_ctl_backup_save_domain(const struct kmr_ctl_vm *vm,
                                   const char *path);

/* This says when a backup verifies the chain that it continues. */
enum kmr_ctl_backup_check {
    KMR_CTL_BACKUP_CHECK_ALWAYS,
    KMR_CTL_BACKUP_CHECK_DAILY, /* A day's later backups verify it quickly. */
    KMR_CTL_BACKUP_CHECK_NEVER, /* It is remote, and its receiver does so. */
};

/*
 * Adds a backup, and gets its name as a scratch value. The VM either runs on
 * this node, or cannot start. A chain of `chain_max` backups is not continued.
 */
kmr_err kmr_ctl_backup_make(const struct kmr_ctl_operation *op,
                            const char *store, unsigned chain_max,
                            enum kmr_ctl_backup_check check,
                            const char **ret_name);

#endif
