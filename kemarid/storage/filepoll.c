/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Examines a file without waiting for its storage; see filepoll.h. */
#include "storage/filepoll.h"

#include <errno.h>
#include <sys/statfs.h>

#include <glib.h>

#include "common/file.h"
#include "common/job.h"

struct result {
    struct kmr_imagestat status;
    unsigned used_percent;
    uint64_t free_bytes;
    bool failed;
};

struct examination {
    struct result result;
    char path[];
};

struct kmr_filepoll {
    struct kmr_job *job;
    struct result last;
};

static void examine(void *data)
{
    struct examination *file = data;
    struct result *result = &file->result;
    struct statfs fs;

    /* No client answers this call from its cache. */
    result->failed = statfs(file->path, &fs) != 0 &&
                     (errno == EIO || errno == ESTALE || errno == ETIMEDOUT ||
                      errno == ENOTCONN);
    if (!result->failed) {
        result->status = kmr_imagewatch_stat(file->path);
        result->free_bytes = UINT64_MAX;
        result->used_percent =
            result->status.device
                ? 0
                : kmr_file_used_percent(file->path, &result->free_bytes);
    }
}

struct kmr_filepoll *kmr_filepoll_new(const char *path,
                                      struct kmr_imagestat known)
{
    static const struct kmr_job_ops ops = { .run = examine };
    struct kmr_filepoll *poll = g_new0(struct kmr_filepoll, 1);
    struct examination *file;

    poll->last = (struct result){ .status = known, .free_bytes = UINT64_MAX };
    poll->job = kmr_job_new(&ops, sizeof(*file) + strlen(path) + 1, NULL);
    file = kmr_job_data(poll->job);
    file->result = poll->last;
    strcpy(file->path, path);
    return poll;
}

void kmr_filepoll_free(struct kmr_filepoll *poll)
{
    if (poll) {
        kmr_job_free(poll->job);
        g_free(poll);
    }
}

/* Takes the result, and returns true, unless an examination runs. */
static bool collect(struct kmr_filepoll *poll)
{
    const struct examination *file = kmr_job_data(poll->job);

    if (file) {
        poll->last = file->result;
    }
    return file != NULL;
}

void kmr_filepoll_next(struct kmr_filepoll *poll)
{
    if (collect(poll)) {
        kmr_job_start(poll->job);
    }
}

bool kmr_filepoll_wait(struct kmr_filepoll *poll, uint32_t timeout_ms)
{
    return kmr_job_wait(poll->job, timeout_ms) && collect(poll);
}

struct kmr_imagestat kmr_filepoll_status(struct kmr_filepoll *poll)
{
    collect(poll);
    return poll->last.status;
}

unsigned kmr_filepoll_used_percent(const struct kmr_filepoll *poll,
                                   uint64_t *ret_free_bytes)
{
    *ret_free_bytes = poll->last.free_bytes;
    return poll->last.used_percent;
}

bool kmr_filepoll_is_unreachable(const struct kmr_filepoll *poll)
{
    return poll->last.failed ||
           kmr_job_running_ms(poll->job) >= KMR_FILEPOLL_TIMEOUT_MS;
}
