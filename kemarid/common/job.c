/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs functions that may hang in threads. See job.h. */
#include "common/job.h"

#include <stdatomic.h>

#include <glib.h>

#include "common/loop.h"

struct kmr_job {
    const struct kmr_job_ops *ops;
    void *owner, *data;
    gint64 began_us;
    atomic_bool running;
    GMutex lock;
    GCond ended;
};

struct kmr_job *kmr_job_new(const struct kmr_job_ops *ops, size_t size,
                            void *owner)
{
    struct kmr_job *job = g_atomic_rc_box_new0(struct kmr_job);

    job->ops = ops;
    job->owner = owner;
    job->data = g_malloc0(size);
    g_mutex_init(&job->lock);
    g_cond_init(&job->ended);
    return job;
}

static void clear(void *data)
{
    struct kmr_job *job = data;

    if (job->ops->clear) {
        job->ops->clear(job->data);
    }
    g_free(job->data);
    g_mutex_clear(&job->lock);
    g_cond_clear(&job->ended);
}

void kmr_job_free(struct kmr_job *job)
{
    if (job) {
        g_atomic_rc_box_release_full(job, clear);
    }
}

void *kmr_job_data(struct kmr_job *job)
{
    return job->running ? NULL : job->data;
}

static void *run(void *data)
{
    struct kmr_job *job = data;

    job->ops->run(job->data);
    g_mutex_lock(&job->lock);
    job->running = false;
    g_cond_signal(&job->ended);
    g_mutex_unlock(&job->lock);
    if (job->ops->done) {
        kmr_loop_post(job->owner, job->ops->done, NULL);
    }
    kmr_job_free(job);
    return NULL;
}

void kmr_job_start(struct kmr_job *job)
{
    job->began_us = g_get_monotonic_time();
    job->running = true;
    if (kmr_loop_thread(run, g_atomic_rc_box_acquire(job)) != 0) {
        job->running = false;
        kmr_job_free(job);
    }
}

bool kmr_job_wait(struct kmr_job *job, uint32_t timeout_ms)
{
    gint64 end_us = job->began_us + (gint64)timeout_ms * 1000;
    bool in_time = true;

    g_mutex_lock(&job->lock);
    while (job->running && in_time) {
        in_time = g_cond_wait_until(&job->ended, &job->lock, end_us);
    }
    g_mutex_unlock(&job->lock);
    return !job->running;
}

uint64_t kmr_job_running_ms(const struct kmr_job *job)
{
    return job->running
               ? (uint64_t)(g_get_monotonic_time() - job->began_us) / 1000
               : 0;
}
