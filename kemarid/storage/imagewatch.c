/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Identifies images, and collects the processes that write to them. */
#include "storage/imagewatch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <glib.h>

#include "common/job.h"
#include "core/text.h"
#include "storage/shareddisk.h"

#define READ_BYTES 2048 /* Each event of one read may take a descriptor. */
#define READS_MAX 16    /* Busy guests refill the queue while it is read. */
#ifndef AT_HANDLE_FID
#define AT_HANDLE_FID 0x200 /* since Linux 6.5 */
#endif

/* A fanotify group identifies files by handle or by descriptor. Only the first
 * kind reports truncations, but not every file system has handles. */
enum naming { BY_HANDLE, BY_DESCRIPTOR, NAMINGS };

/* This is the buffer of the job that adds the mark, and later removes it. */
struct kmr_imagewatch {
    struct kmr_job *job;
    _Atomic enum naming naming;
    _Atomic uint64_t key; /* a hash of the file's handle or inode */
    atomic_int err;
    unsigned writers; /* 0, 1, or 2 for more than one */
    pid_t writer;     /* the first writer */
    char path[];
};

/* All watches share these groups, because a user may have only 128. */
static atomic_int groups[NAMINGS] = { -1, -1 }; /* or -errno */
/* Only the main thread changes the list, so it reads it without the lock. */
static GList *watches;
static GMutex watches_lock;

static uint64_t nanoseconds(struct statx_timestamp time)
{
    return (uint64_t)time.tv_sec * 1000000000 + time.tv_nsec;
}

static uint64_t hash_u64(uint64_t hash, uint64_t value)
{
    return kmr_fnv1a(hash, &value, sizeof(value));
}

static int stat_cached(int fd, const char *path, struct statx *ret_status)
{
    return statx(fd, path, AT_STATX_DONT_SYNC | (fd >= 0 ? AT_EMPTY_PATH : 0),
                 STATX_BASIC_STATS | STATX_BTIME, ret_status);
}

/*
 * `id` tells which image this is: a device's identifier or path, or a file's
 * inode and birth time. `stamp` adds the size and a file's mtime.
 */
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

        /* Read the device's identifier and size from sysfs (NULL is /sys). */
        kmr_shareddisk_find_by_number(status.stx_rdev_major,
                                      status.stx_rdev_minor, NULL, &disk);
        name = disk.id[0] ? disk.id : path;
        image.device = true;
        image.bytes = disk.sectors * 512;
        image.id = kmr_fnv1a(KMR_FNV1A_INIT, name, strlen(name));
        image.stamp = hash_u64(image.id, disk.sectors);
        return image;
    }
    image.bytes = status.stx_blocks * 512;
    image.mtime_ns = nanoseconds(status.stx_mtime);
    image.ctime_ns = nanoseconds(status.stx_ctime);
    image.id = hash_u64(hash_u64(KMR_FNV1A_INIT, status.stx_ino),
                        nanoseconds(status.stx_btime));
    image.stamp = hash_u64(hash_u64(image.id, status.stx_size), image.mtime_ns);
    return image;
}

char *kmr_imagewatch_identity(const char *path)
{
    struct kmr_shareddisk disk = { 0 };
    struct statx status = { 0 };
    g_autoptr(GDateTime) birth = NULL;
    g_autofree char *when = NULL;

    if (stat_cached(AT_FDCWD, path, &status) != 0) {
        return g_strdup("");
    }
    if (S_ISBLK(status.stx_mode)) {
        kmr_shareddisk_find_by_number(status.stx_rdev_major,
                                      status.stx_rdev_minor, NULL, &disk);
        return g_strconcat("the device ", disk.id[0] ? disk.id : path, NULL);
    }
    /* A new file often gets the inode number of a deleted one. */
    if (status.stx_mask & STATX_BTIME) {
        birth = g_date_time_new_from_unix_utc(status.stx_btime.tv_sec);
    }
    when = birth ? g_date_time_format(birth, " of %F %T UTC") : g_strdup("");
    return g_strdup_printf("inode %llu%s", status.stx_ino, when);
}

static uint64_t inode_key(int fd, const char *path)
{
    struct statx status = { 0 };

    stat_cached(fd, path, &status);
    return hash_u64(hash_u64(KMR_FNV1A_INIT, status.stx_ino),
                    makedev(status.stx_dev_major, status.stx_dev_minor));
}

static uint64_t handle_key(const void *fsid, const struct file_handle *handle)
{
    return kmr_fnv1a(kmr_fnv1a(KMR_FNV1A_INIT, fsid, sizeof(fsid_t)),
                     handle->f_handle, handle->handle_bytes);
}

/* Returns the key that events for `path` will have, or 0 without a handle. */
static uint64_t path_key(enum naming naming, const char *path)
{
    g_autofree struct file_handle *handle =
        g_malloc(sizeof(*handle) + MAX_HANDLE_SZ);
    struct statfs fs;
    int mount;

    if (naming == BY_DESCRIPTOR) {
        return inode_key(AT_FDCWD, path);
    }
    handle->handle_bytes = MAX_HANDLE_SZ;
    /* Older kernels reject AT_HANDLE_FID, hence the second attempt. */
    if (statfs(path, &fs) != 0 ||
        (name_to_handle_at(AT_FDCWD, path, handle, &mount,
                           AT_SYMLINK_FOLLOW | AT_HANDLE_FID) != 0 &&
         name_to_handle_at(AT_FDCWD, path, handle, &mount, AT_SYMLINK_FOLLOW) !=
             0)) {
        return 0;
    }
    return handle_key(&fs.f_fsid, handle);
}

/* Records the writer of the event at `at`, and returns the event's length.
 * Events have only 4-byte alignment. */
static size_t handle_event(const char *at)
{
    struct fanotify_event_metadata event;
    uint64_t key = 0;

    memcpy(&event, at, sizeof(event));
    if (event.fd >= 0) {
        key = inode_key(event.fd, "");
        close(event.fd);
    } else if (event.event_len > event.metadata_len) {
        const struct fanotify_event_info_fid *fid =
            (const void *)(at + event.metadata_len);

        key = handle_key(&fid->fsid, (const void *)fid->handle);
    }
    for (GList *item = watches; key != 0 && item; item = item->next) {
        struct kmr_imagewatch *watch = item->data;

        if (watch->key == key && watch->writers == 0) {
            watch->writers = 1;
            watch->writer = event.pid;
        } else if (watch->key == key && watch->writer != event.pid) {
            watch->writers = 2;
        }
    }
    return event.event_len;
}

/*
 * Handles a group's queued events. A read that fills at most half of the buffer
 * has emptied the queue.
 */
static void drain(enum naming naming)
{
    _Alignas(8) char events[READ_BYTES];
    ssize_t len = READ_BYTES;

    for (unsigned reads = 0; len > READ_BYTES / 2 && reads < READS_MAX;
         reads++) {
        len = read(groups[naming], events, sizeof(events));
        for (ssize_t at = 0; at < len;) {
            at += (ssize_t)handle_event(events + at);
        }
    }
}

static int open_group(enum naming naming)
{
    int fd = fanotify_init(
        /* FAN_UNLIMITED_MARKS makes this fail for an unprivileged caller,
         * whose events would lack the pid. */
        FAN_CLASS_NOTIF | FAN_CLOEXEC | FAN_NONBLOCK | FAN_UNLIMITED_MARKS |
            (naming == BY_HANDLE ? FAN_REPORT_FID : 0),
        O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    return fd < 0 ? -errno : fd;
}

static int change_mark(const struct kmr_imagewatch *watch, unsigned action)
{
    int group = groups[watch->naming];

    if (group < 0) {
        return group;
    }
    return fanotify_mark(group, action, FAN_MODIFY, AT_FDCWD, watch->path) == 0
               ? 0
               : -errno;
}

static int add_mark(struct kmr_imagewatch *watch)
{
    int err;

    watch->key = path_key(watch->naming, watch->path);
    err = watch->key == 0 ? -ENOTSUP : change_mark(watch, FAN_MARK_ADD);
    if (err && watch->naming == BY_HANDLE) {
        watch->naming = BY_DESCRIPTOR;
        return add_mark(watch);
    }
    return err;
}

static bool is_watched(uint64_t key)
{
    bool found = false;

    g_mutex_lock(&watches_lock);
    for (GList *item = watches; item; item = item->next) {
        found |= ((const struct kmr_imagewatch *)item->data)->key == key;
    }
    g_mutex_unlock(&watches_lock);
    return found;
}

/* If the image was moved, its mark stays until its inode is freed. */
static void remove_mark(const struct kmr_imagewatch *watch)
{
    uint64_t key = path_key(watch->naming, watch->path);

    if (is_watched(key)) {
        return;
    }
    change_mark(watch, FAN_MARK_REMOVE);
    /* The thread of a new watch may have overtaken this one. */
    if (is_watched(key)) {
        change_mark(watch, FAN_MARK_ADD);
    }
}

static void toggle_mark(void *data)
{
    struct kmr_imagewatch *watch = data;

    if (watch->err == 0) {
        remove_mark(watch);
    } else {
        watch->err = add_mark(watch);
    }
}

struct kmr_imagewatch *kmr_imagewatch_new(const char *path, bool data_only)
{
    static const struct kmr_job_ops ops = { .run = toggle_mark };
    struct kmr_job *job =
        kmr_job_new(&ops, sizeof(struct kmr_imagewatch) + strlen(path) + 1,
                    NULL);
    struct kmr_imagewatch *watch = kmr_job_data(job);

    watch->job = job;
    watch->naming = data_only ? BY_DESCRIPTOR : BY_HANDLE;
    watch->err = -EINPROGRESS;
    strcpy(watch->path, path);
    for (enum naming naming = watch->naming; naming < NAMINGS; naming++) {
        if (groups[naming] < 0) {
            groups[naming] = open_group(naming);
        }
        drain(naming); /* Earlier writes must not count for the new watch. */
    }
    g_mutex_lock(&watches_lock);
    watches = g_list_prepend(watches, watch);
    g_mutex_unlock(&watches_lock);
    kmr_job_start(job);
    kmr_job_wait(job, KMR_JOB_WAIT_MS);
    return watch;
}

int kmr_imagewatch_error(const struct kmr_imagewatch *watch)
{
    return watch->err;
}

bool kmr_imagewatch_written(struct kmr_imagewatch *watch, pid_t owner)
{
    bool written;

    drain(watch->naming);
    written =
        watch->writers > 1 || (watch->writers == 1 && watch->writer != owner);
    watch->writers = 0;
    return written;
}

void kmr_imagewatch_free(struct kmr_imagewatch *watch)
{
    if (!watch) {
        return;
    }
    g_mutex_lock(&watches_lock);
    watches = g_list_remove(watches, watch);
    g_mutex_unlock(&watches_lock);
    /* A mark that is still being added stays, and its events are ignored. */
    if (kmr_job_data(watch->job) && watch->err == 0) {
        kmr_job_start(watch->job);
        kmr_job_wait(watch->job, KMR_JOB_WAIT_MS);
    }
    drain(watch->naming); /* An unread event keeps its file system busy. */
    kmr_job_free(watch->job);
}
