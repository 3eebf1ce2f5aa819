/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stamps the read-only images that a QEMU has open. See stamp_poll.h. */
#include "storage/stamp_poll.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include <glib.h>

#include "common/file.h"
#include "common/job.h"
#include "core/text.h"
#include "storage/filepoll.h"
#include "storage/imagewatch.h"

/* The columns of a block device's `stat` in sysfs, from 0. */
#define WRITTEN_SECTORS 6u
#define DISCARDED_SECTORS 13u

struct image {
    struct kmr_stamped result;
    char descriptor[sizeof(((struct kmr_stamped *)0)->elsewhere)]; /* or "" */
    uint64_t id;   /* of the file behind `descriptor` */
    GArray *known; /* see kmr_stamp_poll_add_known() */
};

struct examination {
    GStrv paths;
    pid_t qemu;
    uint64_t salt;
    unsigned runs;
    struct image images[];
};

struct kmr_stamp_poll {
    struct kmr_job *job;
    unsigned count;
    bool known;
    struct kmr_stamped results[];
};

static bool is_known(const struct image *image, const char *link)
{
    uint64_t stamp = image->known->len ? kmr_imagewatch_stat(link).stamp : 0;

    for (unsigned i = 0; stamp != 0 && i < image->known->len; i++) {
        if (g_array_index(image->known, uint64_t, i) == stamp) {
            return true;
        }
    }
    return false;
}

/*
 * Sets `descriptor` to that of the file which QEMU has opened by this path. The
 * name no longer matches if the file was moved, or a link was changed.
 */
static bool find_descriptor(pid_t qemu, struct image *image, bool by_name)
{
    g_auto(GStrv) names = kmr_file_list("/proc/%d/fd", (int)qemu);
    g_autofree char *resolved = realpath(image->result.path, NULL);
    const char *path = resolved ? resolved : image->result.path;
    g_autofree char *deleted = g_strconcat(path, " (deleted)", NULL);

    for (char **name = names; *name; name++) {
        g_autofree char *link =
            g_strdup_printf("/proc/%d/fd/%s", (int)qemu, *name);
        g_autofree char *target = g_file_read_link(link, NULL);
        bool has_name =
            g_strcmp0(target, path) == 0 || g_strcmp0(target, deleted) == 0;

        if (by_name ? has_name : is_known(image, link)) {
            kmr_text_set(image->descriptor, sizeof(image->descriptor), link);
            image->id = kmr_imagewatch_stat(link).id;
            return true;
        }
    }
    return false;
}

/* The kernel also counts the writes through a partition or a mapping. */
static uint64_t add_writes(uint64_t stamp, dev_t device)
{
    char text[512];
    char *at = text;

    kmr_file_line(text, sizeof(text), "/sys/dev/block/%u:%u/stat",
                  major(device), minor(device));
    for (unsigned column = 0; column <= DISCARDED_SECTORS; column++) {
        uint64_t value = g_ascii_strtoull(at, &at, 10);

        if (column == WRITTEN_SECTORS || column == DISCARDED_SECTORS) {
            stamp = kmr_fnv1a(stamp, &value, sizeof(value));
        }
    }
    return stamp;
}

static void stamp_path(struct kmr_stamped *result, uint64_t salt)
{
    struct stat status;

    /* This also refreshes what an NFS client has cached. */
    if (stat(result->path, &status) != 0) {
        int err = -errno;

        /* An outage of the storage is no change. */
        if (err == -ENOENT || result->stamp == 0) {
            result->err = err;
            result->stamp = 0;
        }
        return;
    }
    result->err = 0;
    result->device = S_ISBLK(status.st_mode);
    result->stamp = kmr_imagewatch_stat(result->path).stamp;
    if (result->device) {
        result->stamp =
            add_writes(kmr_fnv1a(result->stamp, &salt, sizeof(salt)),
                       status.st_rdev);
    }
}

static void stamp_image(const struct examination *all, struct image *image)
{
    struct kmr_stamped found = image->result;
    bool was_open = image->descriptor[0] != '\0';
    bool is_open =
        was_open && kmr_imagewatch_stat(image->descriptor).id == image->id;
    uint64_t open_stamp;

    stamp_path(&found, all->salt);
    found.elsewhere[0] = '\0';
    if (!is_open && all->qemu != 0 && !found.device) {
        is_open = find_descriptor(all->qemu, image, true) ||
                  find_descriptor(all->qemu, image, false);
    }
    open_stamp = is_open ? kmr_imagewatch_stat(image->descriptor).stamp : 0;
    /* QEMU exits, so its guest will not see what the path has by now. */
    if (was_open && open_stamp == 0) {
        return;
    }
    if (open_stamp != 0 && open_stamp != found.stamp) {
        found.err = 0;
        found.stamp = open_stamp;
        strcpy(found.elsewhere, image->descriptor);
    }
    found.settled = all->runs == 0 || found.stamp == image->result.stamp;
    image->result = found;
}

static void examine(void *data)
{
    struct examination *all = data;

    for (unsigned i = 0; all->paths[i]; i++) {
        stamp_image(all, &all->images[i]);
    }
    all->runs++;
}

static void clear(void *data)
{
    const struct examination *all = data;

    for (unsigned i = 0; all->paths[i]; i++) {
        g_array_unref(all->images[i].known);
    }
    g_strfreev(all->paths);
}

struct kmr_stamp_poll *kmr_stamp_poll_new(const char *const *paths, pid_t qemu,
                                          uint64_t salt)
{
    static const struct kmr_job_ops ops = { .run = examine, .clear = clear };
    unsigned count = g_strv_length((GStrv)paths);
    struct kmr_stamp_poll *poll =
        g_malloc0(sizeof(*poll) + (count + 1) * sizeof(poll->results[0]));
    struct examination *all;

    poll->count = count;
    poll->job =
        kmr_job_new(&ops, sizeof(*all) + count * sizeof(all->images[0]), NULL);
    all = kmr_job_data(poll->job);
    all->paths = g_strdupv((GStrv)paths);
    all->qemu = qemu;
    all->salt = salt;
    for (unsigned i = 0; i < count; i++) {
        all->images[i].result.path = all->paths[i];
        all->images[i].known = g_array_new(false, false, sizeof(uint64_t));
        poll->results[i].path = all->paths[i];
        poll->results[i].err = -ETIMEDOUT;
    }
    return poll;
}

void kmr_stamp_poll_add_known(struct kmr_stamp_poll *poll, unsigned index,
                              uint64_t stamp)
{
    struct examination *all = kmr_job_data(poll->job);

    g_array_append_val(all->images[index].known, stamp);
}

void kmr_stamp_poll_free(struct kmr_stamp_poll *poll)
{
    if (poll) {
        kmr_job_free(poll->job);
        g_free(poll);
    }
}

/* Takes the results, and returns true, unless an examination runs. */
static bool collect(struct kmr_stamp_poll *poll)
{
    const struct examination *all = kmr_job_data(poll->job);

    if (all && all->runs > 0) {
        for (unsigned i = 0; i < poll->count; i++) {
            poll->results[i] = all->images[i].result;
        }
        poll->known = true;
    }
    return all != NULL;
}

void kmr_stamp_poll_next(struct kmr_stamp_poll *poll)
{
    if (collect(poll)) {
        kmr_job_start(poll->job);
    }
}

bool kmr_stamp_poll_wait(struct kmr_stamp_poll *poll, uint32_t timeout_ms)
{
    return kmr_job_wait(poll->job, timeout_ms) && collect(poll);
}

const struct kmr_stamped *kmr_stamp_poll_results(struct kmr_stamp_poll *poll)
{
    collect(poll);
    return poll->known ||
                   kmr_job_running_ms(poll->job) >= KMR_FILEPOLL_TIMEOUT_MS
               ? poll->results
               : NULL;
}
