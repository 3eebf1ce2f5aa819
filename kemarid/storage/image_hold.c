/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Holds a file that another process has open. See image_hold.h. */
#include "storage/image_hold.h"

#include <fcntl.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "common/job.h"
#include "storage/imagewatch.h"

struct search {
    pid_t pid;
    uint64_t id;
    int fd; /* the result, or -1 */
};

struct kmr_image_hold {
    struct kmr_job *job; /* Its buffer is a struct search. */
};

/* Returns a descriptor of `path` if that is the file `id`, or else -1. */
static int open_if_same(const char *path, uint64_t id)
{
    int fd = open(path, O_PATH | O_CLOEXEC);
    g_autofree char *opened = g_strdup_printf("/proc/self/fd/%d", fd);
    struct kmr_imagestat status = kmr_imagewatch_stat(opened);

    if (fd >= 0 && (status.id != id || status.device)) {
        close(fd);
        return -1;
    }
    return fd;
}

static void run_search(void *data)
{
    struct search *search = data;
    g_auto(GStrv) numbers = kmr_file_list("/proc/%d/fd", (int)search->pid);

    for (char **number = numbers; *number && search->fd < 0; number++) {
        g_autofree char *path =
            g_strdup_printf("/proc/%d/fd/%s", (int)search->pid, *number);

        search->fd = open_if_same(path, search->id);
    }
}

static void *close_file(void *fd)
{
    close(GPOINTER_TO_INT(fd));
    return NULL;
}

/* The last close of a deleted file frees its blocks, which can take minutes. */
static void clear_search(void *data)
{
    const struct search *search = data;
    GThread *thread;

    if (search->fd < 0) {
        return;
    }
    thread = g_thread_try_new("close", close_file, GINT_TO_POINTER(search->fd),
                              NULL);
    if (thread) {
        g_thread_unref(thread);
    } else {
        close(search->fd);
    }
}

struct kmr_image_hold *kmr_image_hold_new(pid_t pid, uint64_t id)
{
    static const struct kmr_job_ops ops = { .run = run_search,
                                            .clear = clear_search };
    struct kmr_image_hold *hold = g_new(struct kmr_image_hold, 1);
    struct search *search;

    hold->job = kmr_job_new(&ops, sizeof(*search), NULL);
    search = kmr_job_data(hold->job);
    *search = (struct search){ .pid = pid, .id = id, .fd = -1 };
    kmr_job_start(hold->job);
    return hold;
}

int kmr_image_hold_fd(struct kmr_image_hold *hold)
{
    const struct search *search = kmr_job_data(hold->job);

    return search ? search->fd : -1;
}

void kmr_image_hold_free(struct kmr_image_hold *hold)
{
    if (hold) {
        kmr_job_free(hold->job);
        g_free(hold);
    }
}
