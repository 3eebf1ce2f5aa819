/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_JOB_H
#define KMR_KEMARICTL_BACKUP_BACKUP_JOB_H

/*
 * Runs libvirt's backup job in pull mode, which exports one state of a running
 * VM's writable disks over NBD. Each export is named for its disk's target.
 *
 * The job belongs to a separate process, `kemarictl backup-job`. It outlives a
 * killed `kemarictl backup`, thaws the guest, and ends the job.
 */

#include <glib.h>

#include "kemarictl/util/error.h"

/* An export has this bitmap if QEMU knows what changed since the parent. */
#define KMR_CTL_BACKUP_JOB_BITMAP "changed"

struct kmr_ctl_backup_job {
    GPid pid;
    int input;        /* The job ends when this pipe is closed. */
    char socket[128]; /* the path of the NBD server's socket */
};

/*
 * Starts the job for the backup in the directory `path`, and writes its XML
 * files there (backup_store.h). `parent` is the previous backup's directory, or
 * NULL. Data that the guest overwrites meanwhile is kept in the directory
 * `scratch`.
 */
kmr_err kmr_ctl_backup_job_start(const char *vm, const char *scratch,
                                 const char *path, const char *parent,
                                 struct kmr_ctl_backup_job *ret_job);

/* Ends a started job, and waits for its process. */
void kmr_ctl_backup_job_end(struct kmr_ctl_backup_job *job);

#endif
