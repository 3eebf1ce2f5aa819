/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_RESTORE_H
#define KMR_KEMARICTL_BACKUP_RESTORE_H

/*
 * The steps of `kemarictl restore`, which a site's promotion shares. The VM
 * needs a definition. They block, print their progress, and follow error.h.
 */

#include "kemarictl/disk/domain.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/error.h"

#define KMR_CTL_RESTORE_FROM_OPTION                                         \
    {                                                                       \
        "--from", "BACKUP", "Use the backup with this name or label", false \
    }

/* The caller zeroes this, and sets the backup's `store` and `name`. */
struct kmr_ctl_restore {
    char *store, *name;
    const char *disk; /* the only target to restore, or NULL */
    struct kmr_ctl_domain *domain, *saved; /* the VM's, and the backup's */
    GPtrArray *images;                     /* of struct kmr_ctl_restore_image */
    struct kmr_ctl_replica own; /* this node's replica, before it is replaced */
    bool partial;               /* A writable disk keeps its data. */
    /* The caller may set the first two; see undo_point.h. */
    bool rolls_back; /* An undo point keeps the old data, if it can. */
    char *earlier;   /* the undo point of an interrupted attempt, or NULL */
    char *undo;      /* the undo point that has the old data, or NULL */
    long long generation; /* of the ownership record, when that was made */
    GString *named;       /* the preview's lines about other replicas */
};

/*
 * Gets the name of the backup that --from selects in `store`, or else of the
 * newest one, to g_free().
 */
kmr_err kmr_ctl_restore_choose(const struct kmr_ctl_args *args,
                               const char *store, char **ret_name);

/* Checks that the backup exists, and is intact. */
kmr_err kmr_ctl_restore_verify(const char *store, const char *name);

/* Checks that the VM's configuration allows a restore of all its disks. */
kmr_err kmr_ctl_restore_check_vm(const struct kmr_ctl_vm *vm);

/* Checks that the backup has the VM's UUID, and exactly its disks. */
kmr_err kmr_ctl_restore_match(const struct kmr_ctl_vm *vm,
                              struct kmr_ctl_restore *restore);

/* Verifies the backup, and prints the plan with its losses of replicas. */
kmr_err kmr_ctl_restore_plan(struct kmr_ctl_operation *op,
                             struct kmr_ctl_restore *restore);

/* Stops the VM, and keeps its data. No disk is changed. */
kmr_err kmr_ctl_restore_stage(struct kmr_ctl_vm *vm,
                              struct kmr_ctl_restore *restore);

/* Then replaces the disks. The VM stays disabled. */
kmr_err kmr_ctl_restore_replace(struct kmr_ctl_vm *vm,
                                const struct kmr_ctl_restore *restore);

/* Frees the members of a struct kmr_ctl_restore. */
void kmr_ctl_restore_clear(void *state);

#endif
