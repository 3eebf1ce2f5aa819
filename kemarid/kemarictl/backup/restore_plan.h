/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_RESTORE_PLAN_H
#define KMR_KEMARICTL_BACKUP_RESTORE_PLAN_H

/*
 * Decides what a restore replaces. The VM needs a definition. The "marker" is
 * the resource's parameter `restoring`, which names the node that restores.
 */

#include "kemarictl/disk/restore_image.h"
#include "kemarictl/run/operation.h"

/* All that this points to is a scratch value (scratch.h). */
struct kmr_ctl_restore {
    /* The caller sets these, of which the first two are required. */
    const char *store, *name; /* the backup (backup_store.h) */
    const char *disk;         /* the only target to restore */
    const char *earlier;      /* the undo point of an interrupted attempt */
    bool rolls_back;          /* An undo point keeps the old data, if it can. */
    bool lossless;            /* The backup has all writes of the VM's disks. */

    /* The plan sets these. */
    struct kmr_ctl_domain *saved; /* the backup's domain */
    struct kmr_ctl_restore_image **images;
    struct kmr_ctl_replica own; /* this node's replica, before it is replaced */
    const char **losses; /* the preview's lines about the other replicas */
    bool partial;        /* A writable disk keeps its data. */
    bool has_nvram;      /* The UEFI variables are among the images. */
    bool is_verified;    /* All of the backup has been read. */

    /* The steps set these. */
    const char *undo;     /* the undo point that has the old data, or NULL */
    long long generation; /* of the ownership record, when that was made */
    bool is_barred; /* The marker is set, so the guest cannot boot any more. */
};

/* Checks the backup, and declares the effects from the stop to the boot. */
kmr_err kmr_ctl_restore_plan(struct kmr_ctl_operation *op,
                             struct kmr_ctl_restore *restore);

/* Verifies all of the backup, unless the plan has done so. */
kmr_err kmr_ctl_restore_plan_verify(struct kmr_ctl_restore *restore);

/* Returns the writable disk of `domain` with the target of `other`, or NULL. */
const struct kmr_ctl_disk *kmr_ctl_restore_plan_counterpart(
    const struct kmr_ctl_domain *domain, const struct kmr_ctl_disk *other);

/* Returns true unless the caller has selected another disk. */
bool kmr_ctl_restore_plan_wants(const struct kmr_ctl_restore *restore,
                                const struct kmr_ctl_disk *disk);

/* Fails if the next start would resume a saved memory on the new disks. */
kmr_err kmr_ctl_restore_plan_check_no_state(const char *vm);

/* The steps ask these three again, once the guest has stopped. */

/* Returns true if an interrupted attempt left an undo point and the marker. */
bool kmr_ctl_restore_plan_is_kept(const struct kmr_ctl_vm *vm,
                                  const struct kmr_ctl_restore *restore);

/* Returns this node's replica, without the changes of such an attempt. */
struct kmr_ctl_replica kmr_ctl_restore_plan_own_replica(
    const struct kmr_ctl_vm *vm, const struct kmr_ctl_restore *restore);

/* Returns true if an undo point can keep the old data. */
bool kmr_ctl_restore_plan_can_roll_back(const struct kmr_ctl_vm *vm,
                                        const struct kmr_ctl_restore *restore);

#endif
