/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Copies the differences between two disks over NBD; see disk_copy.h. qemu-nbd
 * serves the images, so this file knows no image format.
 */
#include "kemarictl/disk/disk_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <libnbd.h>

#include "common/safepath.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/program.h"

#define CLUSTER_BYTES (64u << 10) /* the unit of comparison, as in qcow2 */
#define READ_BYTES (4u << 20)
#define STATUS_BYTES (1u << 30) /* the range of one block status request */
#define STATE_DIRTY 1u          /* the flag of a qemu:dirty-bitmap context */
#define NVRAM_MAX_BYTES (16 << 20)
#define CREATE_TIMEOUT_MS 600000u
#define PROGRESS_US (5 * G_USEC_PER_SEC)

/* An extent is a range that has the same flags in one NBD metadata context. */
struct extent {
    const char *context;
    uint64_t end;
    uint32_t flags;
    /* The last reply has a length and flags for each of many extents. */
    uint32_t *reply;
    size_t count, next; /* its number of values, and the first unused one */
};

struct side {
    const struct kmr_ctl_disk *disk;
    struct nbd_handle *nbd;
    uint64_t bytes;
    char *bitmap_context;
    struct extent allocation, dirty;
    /*
     * The status of a backup's export is not atomic: the guest may zero a block
     * after QEMU has looked at the scratch image, and before it looks at the
     * disk. That happens only once to a block, so of two requests one is right.
     */
    struct extent confirmation;
    char *buffer; /* READ_BYTES */
};

static void close_side(struct side *side)
{
    if (side->nbd) {
        nbd_shutdown(side->nbd, 0);
        nbd_close(side->nbd);
    }
    g_free(side->bitmap_context);
    g_free(side->allocation.reply);
    g_free(side->dirty.reply);
    g_free(side->confirmation.reply);
    g_free(side->buffer);
}

#define SIDE_AUTO __attribute__((cleanup(close_side)))

static int fail(const struct side *side, const char *verb, char **ret_error)
{
    if (!side->disk->format) {
        return kmr_ctl_error_set(ret_error, -ECONNRESET,
                                 "cannot %s the export %s: %s", verb,
                                 side->disk->export, nbd_get_error());
    }
    return kmr_ctl_error_set(ret_error, -EIO, "cannot %s %s: %s", verb,
                             side->disk->path, nbd_get_error());
}

static int connect_side(struct side *side, bool writable)
{
    const struct kmr_ctl_disk *disk = side->disk;

    if (disk->format) {
        g_auto(GStrv) argv = kmr_ctl_program_child_argv(
            KMR_ARGV("qemu-nbd", "--format", disk->format,
                     writable ? "--detect-zeroes=on" : "--read-only",
                     disk->path));

        return nbd_connect_systemd_socket_activation(side->nbd, argv);
    }
    if (disk->bitmap) {
        side->bitmap_context =
            g_strconcat("qemu:dirty-bitmap:", disk->bitmap, NULL);
        nbd_add_meta_context(side->nbd, side->bitmap_context);
    }
    return nbd_set_export_name(side->nbd, disk->export) < 0
               ? -1
               : nbd_connect_unix(side->nbd, disk->path);
}

/* Without its context, an extent has the flags `unknown` on the whole disk. */
static struct extent first_extent(const struct side *side, const char *context,
                                  uint32_t unknown)
{
    return context && nbd_can_meta_context(side->nbd, context) == 1
               ? (struct extent){ .context = context }
               : (struct extent){ .end = side->bytes, .flags = unknown };
}

static int open_side(struct side *side, bool writable, char **ret_error)
{
    int64_t bytes;

    side->nbd = nbd_create();
    if (!side->nbd ||
        nbd_add_meta_context(side->nbd, LIBNBD_CONTEXT_BASE_ALLOCATION) < 0 ||
        connect_side(side, writable) < 0 ||
        (bytes = nbd_get_size(side->nbd)) < 0) {
        return fail(side, "open", ret_error);
    }
    side->bytes = (uint64_t)bytes;
    side->allocation = first_extent(side, LIBNBD_CONTEXT_BASE_ALLOCATION, 0);
    side->confirmation = side->disk->export
                             ? side->allocation
                             : first_extent(side, NULL, LIBNBD_STATE_ZERO);
    side->dirty = first_extent(side, side->bitmap_context, STATE_DIRTY);
    side->buffer = g_malloc(READ_BYTES);
    return 0;
}

static int on_extent(void *user, const char *context, uint64_t offset,
                     uint32_t *entries, size_t count, int *error)
{
    struct extent *extent = user;

    (void)error;
    if (strcmp(context, extent->context) == 0) {
        g_free(extent->reply);
        extent->reply = g_memdup2(entries, count * sizeof(*entries));
        extent->count = count;
        extent->next = 0;
        extent->end = offset;
    }
    return 0;
}

/* Returns true if the last reply reaches `offset`, and moves `extent` there. */
static bool advance(struct extent *extent, uint64_t offset)
{
    while (offset >= extent->end && extent->next + 1 < extent->count) {
        extent->end += extent->reply[extent->next++];
        extent->flags = extent->reply[extent->next++];
    }
    return offset < extent->end;
}

/*
 * Moves `extent` forward so that it includes `offset`. Requests must be rare:
 * QEMU scans the whole range, and with a shared disk waits for a checkpoint.
 */
static int seek(struct side *side, struct extent *extent, uint64_t offset,
                char **ret_error)
{
    nbd_extent_callback callback = { .callback = on_extent,
                                     .user_data = extent };

    if (!advance(extent, offset) &&
        nbd_block_status(side->nbd, MIN(side->bytes - offset, STATUS_BYTES),
                         offset, callback, 0) < 0) {
        return fail(side, "read", ret_error);
    }
    return advance(extent, offset)
               ? 0
               : kmr_ctl_error_set(ret_error, -EPROTO,
                                   "%s reports no block status",
                                   side->disk->path);
}

static bool is_zero(const struct side *side)
{
    return side->allocation.flags & side->confirmation.flags &
           LIBNBD_STATE_ZERO;
}

static int fill_buffer(struct side *side, uint64_t offset, size_t bytes,
                       char **ret_error)
{
    if (is_zero(side)) {
        memset(side->buffer, 0, bytes);
    } else if (nbd_pread(side->nbd, side->buffer, bytes, offset, 0) < 0) {
        return fail(side, "read", ret_error);
    }
    return 0;
}

struct progress {
    uint64_t offset, compared, written; /* bytes */
};

/* Handles the next range in which no extent changes. */
static int copy_next(struct side *from, struct side *to,
                     struct progress *progress, char **ret_error)
{
    uint64_t offset = progress->offset, end;
    size_t bytes;
    int err = seek(from, &from->dirty, offset, ret_error);

    if (err || !(from->dirty.flags & STATE_DIRTY)) {
        progress->offset = from->dirty.end;
        return err;
    }
    if ((err = seek(from, &from->allocation, offset, ret_error)) ||
        (err = seek(from, &from->confirmation, offset, ret_error)) ||
        (err = seek(to, &to->allocation, offset, ret_error))) {
        return err;
    }
    end = MIN(from->allocation.end, from->confirmation.end);
    end = MIN(end, MIN(from->dirty.end, to->allocation.end));
    if (is_zero(from) && is_zero(to)) {
        progress->offset = end;
        return 0;
    }
    bytes = MIN(end - offset, READ_BYTES);
    if ((err = kmr_ctl_free_space_check(to->disk->path, to->disk->path, bytes,
                                        ret_error)) ||
        (err = fill_buffer(from, offset, bytes, ret_error)) ||
        (err = fill_buffer(to, offset, bytes, ret_error))) {
        return err;
    }
    for (size_t at = 0, count; at < bytes; at += count) {
        count = MIN(bytes - at, CLUSTER_BYTES - (offset + at) % CLUSTER_BYTES);
        if (memcmp(from->buffer + at, to->buffer + at, count) == 0) {
            continue;
        }
        if (nbd_pwrite(to->nbd, from->buffer + at, count, offset + at, 0) < 0) {
            return fail(to, "write", ret_error);
        }
        progress->written += count;
    }
    progress->compared += bytes;
    progress->offset += bytes;
    return 0;
}

int kmr_ctl_disk_copy(const struct kmr_ctl_disk *source,
                      const struct kmr_ctl_disk *target, const char *label,
                      char **ret_error)
{
    SIDE_AUTO struct side from = { .disk = source };
    SIDE_AUTO struct side to = { .disk = target };
    struct progress progress = { 0 };
    int64_t report_us = 0;
    int err = open_side(&from, false, ret_error);

    err = err ? err : open_side(&to, true, ret_error);
    while (!err && progress.offset < from.bytes) {
        if (g_get_monotonic_time() >= report_us) {
            report_us = g_get_monotonic_time() + PROGRESS_US;
            printf("%s: %" PRIu64 " %%\n", label,
                   progress.offset * 100 / from.bytes);
        }
        err = copy_next(&from, &to, &progress, ret_error);
    }
    if (err) {
        return err;
    }
    if (nbd_flush(to.nbd, 0) < 0) {
        return fail(&to, "flush", ret_error);
    }
    printf("%s: %.1f MiB compared, %.1f MiB written\n", label,
           (double)progress.compared / (1 << 20),
           (double)progress.written / (1 << 20));
    return 0;
}

int kmr_ctl_disk_copy_size(const struct kmr_ctl_disk *disk, uint64_t *ret_bytes,
                           char **ret_error)
{
    SIDE_AUTO struct side side = { .disk = disk };
    int err = open_side(&side, false, ret_error);

    if (!err) {
        *ret_bytes = side.bytes;
    }
    return err;
}

int kmr_ctl_disk_copy_read(const struct kmr_ctl_disk *disk, uint32_t bytes,
                           void *ret_data, char **ret_error)
{
    SIDE_AUTO struct side side = { .disk = disk };
    int err = open_side(&side, false, ret_error);

    if (!err && nbd_pread(side.nbd, ret_data, bytes, 0, 0) < 0) {
        return fail(&side, "read", ret_error);
    }
    return err;
}

int kmr_ctl_disk_copy_zero(const struct kmr_ctl_disk *disk, uint32_t bytes,
                           char **ret_error)
{
    SIDE_AUTO struct side side = { .disk = disk };
    int err = open_side(&side, true, ret_error);

    if (!err &&
        (nbd_zero(side.nbd, bytes, 0, 0) < 0 || nbd_flush(side.nbd, 0) < 0)) {
        return fail(&side, "write", ret_error);
    }
    return err;
}

int kmr_ctl_disk_copy_create(const struct kmr_ctl_disk *image, uint64_t bytes,
                             const struct kmr_ctl_disk *backing,
                             char **ret_error)
{
    g_autofree char *size = g_strdup_printf("%" PRIu64, bytes);

    return kmr_ctl_program_run(
        backing
            ? KMR_ARGV("qemu-img", "create", "-f", image->format, "-b",
                       backing->path, "-F", backing->format, image->path, size)
            : KMR_ARGV("qemu-img", "create", "-f", image->format, image->path,
                       size),
        NULL, CREATE_TIMEOUT_MS, NULL, ret_error);
}

int kmr_ctl_disk_copy_nvram(const char *source, const char *target,
                            char **ret_error)
{
    g_autofree char *data = g_malloc(NVRAM_MAX_BYTES);
    g_autoptr(GError) error = NULL;
    int fd = kmr_safepath_open(source, O_RDONLY | O_NONBLOCK);
    ssize_t bytes = fd < 0 ? 0 : read(fd, data, NVRAM_MAX_BYTES);
    int err = bytes < 0                  ? -errno
              : bytes == NVRAM_MAX_BYTES ? -EFBIG
                                         : MIN(fd, 0);

    if (fd >= 0) {
        close(fd);
    }
    if (err) {
        return kmr_ctl_error_set(ret_error, err, "cannot read %s: %s", source,
                                 strerror(-err));
    }
    if (!g_file_set_contents_full(target, data, bytes,
                                  G_FILE_SET_CONTENTS_CONSISTENT |
                                      G_FILE_SET_CONTENTS_DURABLE,
                                  0600, &error)) {
        return kmr_ctl_error_set(ret_error, -EIO, "%s", error->message);
    }
    return 0;
}
