/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Identifies images, and collects the processes that write to them. */
#include "io/imagewatch.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <glib.h>

#include "core/text.h"
#include "io/shareddisk.h"

#define EVENTS_MAX 64 /* Each event of one read takes a descriptor. */
#define READS_MAX 16  /* Busy guests refill the queue while it is read. */

struct kmr_imagewatch {
    char *path;
    dev_t device;
    uint64_t inode;
    unsigned writers; /* 0, 1, or 2 for more than one. */
    pid_t writer;     /* The first one. */
};

/* All watches share one group, because a user may have only 128. */
static int group = -1;
static GList *watches;

static uint64_t nanoseconds(struct statx_timestamp time)
{
    return (uint64_t)time.tv_sec * 1000000000 + time.tv_nsec;
}

static uint64_t add(uint64_t sum, uint64_t value)
{
    return kmr_sum(sum, &value, sizeof(value));
}

static int stat_cached(int fd, const char *path, struct statx *ret_status)
{
    return statx(fd, path, AT_STATX_DONT_SYNC | (fd >= 0 ? AT_EMPTY_PATH : 0),
                 STATX_BASIC_STATS | STATX_BTIME, ret_status);
}

struct kmr_imagestat kmr_imagewatch_stat(const char *path)
{
    struct kmr_imagestat image = { 0 };
    struct kmr_shareddisk disk = { 0 };
    struct statx status = { 0 };

    if (stat_cached(AT_FDCWD, path, &status) != 0) {
        return image;
    }
    if (S_ISBLK(status.stx_mode)) {
        const char *name;

        kmr_shareddisk_of(status.stx_rdev_major, status.stx_rdev_minor, NULL,
                          &disk);
        name = disk.id[0] ? disk.id : path;
        image.device = true;
        image.id = kmr_sum(KMR_SUM_START, name, strlen(name));
        image.stamp = add(image.id, disk.sectors);
        return image;
    }
    image.mtime_ns = nanoseconds(status.stx_mtime);
    image.ctime_ns = nanoseconds(status.stx_ctime);
    image.id =
        add(add(KMR_SUM_START, status.stx_ino), nanoseconds(status.stx_btime));
    image.stamp = add(add(image.id, status.stx_size), image.mtime_ns);
    return image;
}

static bool is_of(const struct kmr_imagewatch *watch,
                  const struct statx *status)
{
    return watch->inode == status->stx_ino &&
           watch->device ==
               makedev(status->stx_dev_major, status->stx_dev_minor);
}

static void take(const struct fanotify_event_metadata *event)
{
    struct statx status = { 0 };

    if (event->fd < 0) {
        return;
    }
    stat_cached(event->fd, "", &status);
    close(event->fd);
    for (GList *item = watches; item; item = item->next) {
        struct kmr_imagewatch *watch = item->data;

        if (!is_of(watch, &status)) {
            continue;
        }
        if (watch->writers == 0) {
            watch->writers = 1;
            watch->writer = event->pid;
        } else if (watch->writer != event->pid) {
            watch->writers = 2;
        }
    }
}

static void drain(void)
{
    struct fanotify_event_metadata events[EVENTS_MAX];
    ssize_t count = EVENTS_MAX;

    for (unsigned reads = 0; count == EVENTS_MAX && reads < READS_MAX;
         reads++) {
        count =
            read(group, events, sizeof(events)) / (ssize_t)sizeof(events[0]);
        for (ssize_t i = 0; i < count; i++) {
            take(&events[i]);
        }
    }
}

int kmr_imagewatch_new(const char *path, struct kmr_imagewatch **ret_watch)
{
    struct kmr_imagewatch *watch;
    struct statx status = { 0 };

    if (group < 0) {
        group = fanotify_init(FAN_CLASS_NOTIF | FAN_CLOEXEC | FAN_NONBLOCK,
                              O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    }
    if (group < 0) {
        return -errno;
    }
    drain(); /* Earlier writes are not this watch's. */
    if (stat_cached(AT_FDCWD, path, &status) != 0 ||
        fanotify_mark(group, FAN_MARK_ADD, FAN_MODIFY, AT_FDCWD, path) != 0) {
        return -errno;
    }
    watch = g_new0(struct kmr_imagewatch, 1);
    watch->path = g_strdup(path);
    watch->device = makedev(status.stx_dev_major, status.stx_dev_minor);
    watch->inode = status.stx_ino;
    watches = g_list_prepend(watches, watch);
    *ret_watch = watch;
    return 0;
}

bool kmr_imagewatch_written(struct kmr_imagewatch *watch, pid_t owner)
{
    bool written;

    drain();
    written =
        watch->writers > 1 || (watch->writers == 1 && watch->writer != owner);
    watch->writers = 0;
    return written;
}

void kmr_imagewatch_free(struct kmr_imagewatch *watch)
{
    struct statx status = { 0 };
    bool wanted = false;

    if (!watch) {
        return;
    }
    watches = g_list_remove(watches, watch);
    stat_cached(AT_FDCWD, watch->path, &status);
    for (GList *item = watches; item; item = item->next) {
        wanted |= is_of(item->data, &status);
    }
    /* The mark of an image that has left its path ends with its inode. */
    if (!wanted) {
        fanotify_mark(group, FAN_MARK_REMOVE, FAN_MODIFY, AT_FDCWD,
                      watch->path);
    }
    drain(); /* An event in the queue keeps its file system busy. */
    g_free(watch->path);
    g_free(watch);
}
