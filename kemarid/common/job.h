/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_JOB_H
#define KMR_COMMON_JOB_H

/*
 * A job is a function that may hang in the kernel, and so runs in a thread. It
 * can be repeated, but has at most one thread. Its input and its result are in
 * a buffer, which the thread keeps alive.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A healthy local file system answers from its cache long before this. */
#define KMR_JOB_WAIT_MS 50u

struct kmr_job;

struct kmr_job_ops {
    void (*run)(void *data);
    void (*clear)(void *data); /* optional; any thread may call it */
    /* This optional work item follows each run. Its owner must outlive it. */
    void (*done)(void *owner, void *unused);
};

/* Returns an idle job with a zeroed buffer. `ops` is not copied. */
struct kmr_job *kmr_job_new(const struct kmr_job_ops *ops, size_t size,
                            void *owner);

/* Does not wait for the thread. NULL is allowed. */
void kmr_job_free(struct kmr_job *job);

/* Returns the buffer, or NULL while the job runs. */
void *kmr_job_data(struct kmr_job *job);

/* Starts an idle job. It stays idle if no thread can be created. */
void kmr_job_start(struct kmr_job *job);

/*
 * Waits for the job, until `timeout_ms` after its start. A hung job thus delays
 * the caller only once. Returns true if the job is idle. The main loop may wait
 * for KMR_JOB_WAIT_MS.
 */
bool kmr_job_wait(struct kmr_job *job, uint32_t timeout_ms);

/* Returns how long the job has been running, or 0 if it is idle. */
uint64_t kmr_job_running_ms(const struct kmr_job *job);

#endif
