/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Examines a file without waiting for its server; see filepoll.h. */
#include "storage/filepoll.h"

#include <errno.h>
#include <stdatomic.h>
#include <sys/statfs.h>

#include <glib.h>

#include "common/clock.h"
#include "common/loop.h"
#include "storage/sharedfs.h"

struct result {
    struct kmr_imagestat status;
    bool local, failed;
};

/* The thread has a reference of its own, because it may never end. */
struct kmr_filepoll {
    atomic_bool busy; /* The thread runs, and owns `next`. */
    uint64_t began_ms;
    struct result last, next;
    char path[];
};

struct kmr_filepoll *kmr_filepoll_new(const char *path,
                                      struct kmr_imagestat known)
{
    struct kmr_filepoll *poll =
        g_atomic_rc_box_alloc0(sizeof(*poll) + strlen(path) + 1);

    strcpy(poll->path, path);
    poll->next.status = known;
    return poll;
}

void kmr_filepoll_free(struct kmr_filepoll *poll)
{
    if (poll) {
        g_atomic_rc_box_release(poll);
    }
}

static void *examine(void *data)
{
    struct kmr_filepoll *poll = data;
    struct kmr_sharedfs type;
    struct statfs fs;

    /* No client answers this call from its cache. */
    poll->next.failed = statfs(poll->path, &fs) != 0 &&
                        (errno == EIO || errno == ESTALE ||
                         errno == ETIMEDOUT || errno == ENOTCONN);
    if (!poll->next.failed) {
        poll->next.status = kmr_imagewatch_stat(poll->path);
        poll->next.local = kmr_sharedfs_find(poll->path, NULL, &type) == 0 &&
                           type.shared == KMR_SHARED_NO;
    }
    poll->busy = false;
    kmr_filepoll_free(poll);
    return NULL;
}

struct kmr_imagestat kmr_filepoll_next(struct kmr_filepoll *poll)
{
    if (poll->busy) {
        return poll->last.status;
    }
    poll->last = poll->next;
    if (!poll->last.local) {
        poll->began_ms = kmr_now_ms();
        poll->busy = true;
        if (kmr_loop_thread(examine, g_atomic_rc_box_acquire(poll)) != 0) {
            poll->busy = false;
            kmr_filepoll_free(poll);
        }
    }
    return poll->last.status;
}

bool kmr_filepoll_is_unreachable(const struct kmr_filepoll *poll)
{
    return poll->last.failed || (poll->busy && kmr_now_ms() - poll->began_ms >=
                                                   KMR_FILEPOLL_TIMEOUT_MS);
}
