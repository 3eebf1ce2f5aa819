/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Copies the differences between two disks over NBD; see disk_copy.h. qemu-nbd
 * serves the images, so this file knows no image format.
 */
#include "kemarictl/disk/disk_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <libnbd.h>

#include "common/safepath.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/scratch.h"

#define CLUSTER_BYTES (64u << 10) /* the unit of comparison, as in qcow2 */
#define READ_BYTES (4u << 20)
#define STATUS_BYTES (1u << 30) /* the range of one block status request */
#define STATE_DIRTY 1u          /* the flag of a qemu:dirty-bitmap context */
#define GAP_BYTES (1u << 20)    /* Closer ranges are joined, to save memory. */
#define NVRAM_MAX_BYTES (16 << 20)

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
    const struct kmr_ctl_copy_end *disk;
    struct kmr_ctl_image_tool server; /* that of a chain */
    struct nbd_handle *nbd;
    uint64_t bytes;
    const char *bitmap_context;
    struct extent allocation, dirty;
    /*
     * The status of a backup's export is not atomic: the guest may zero a block
     * after QEMU has looked at the scratch image, and before it looks at the
     * disk. That happens only once to a block, so of two requests one is right.
     */
    struct extent confirmation;
    char *buffer; /* READ_BYTES */
};

/* The image is unlocked afterward. */
static kmr_err disconnect(struct side *side)
{
    if (side->nbd) {
        nbd_shutdown(side->nbd, 0);
        g_clear_pointer(&side->nbd, nbd_close);
    }
    return kmr_ctl_image_tool_finish(&side->server);
}

static void close_side(struct side *side)
{
    QUIETLY(disconnect(side));
    g_free(side->allocation.reply);
    g_free(side->dirty.reply);
    g_free(side->confirmation.reply);
    g_free(side->buffer);
}

#define SIDE_AUTO __attribute__((cleanup(close_side)))

static const char *name_of(const struct side *side)
{
    return side->disk->chain ? side->disk->chain->name : side->disk->export;
}

/* A server that has exited knows the reason better than its client. */
static kmr_err fail(struct side *side, const char *verb)
{
    g_autofree char *client = g_strdup(nbd_get_error()), *server = NULL;
    bool export = !side->disk->chain;

    CATCH(&server, disconnect(side));
    return kmr_ctl_fail(export ? -ECONNRESET : -EIO, "cannot %s %s%s: %s", verb,
                        export ? "the export " : "", name_of(side),
                        server ? server : client);
}

static int connect_export(struct side *side)
{
    const struct kmr_ctl_copy_end *disk = side->disk;

    if (disk->bitmap) {
        side->bitmap_context =
            kmr_ctl_text("qemu:dirty-bitmap:%s", disk->bitmap);
        nbd_add_meta_context(side->nbd, side->bitmap_context);
    }
    return nbd_set_export_name(side->nbd, disk->export) < 0
               ? -1
               : nbd_connect_unix(side->nbd, disk->socket);
}

/* Without its context, an extent has the flags `unknown` on the whole disk. */
static struct extent first_extent(const struct side *side, const char *context,
                                  uint32_t unknown)
{
    return context && nbd_can_meta_context(side->nbd, context) == 1
               ? (struct extent){ .context = context }
               : (struct extent){ .end = side->bytes, .flags = unknown };
}

static kmr_err open_side(struct side *side, bool writable)
{
    const struct kmr_ctl_chain *chain = side->disk->chain;
    int fd = -1;

    side->nbd = nbd_create();
    if (!side->nbd ||
        nbd_add_meta_context(side->nbd, LIBNBD_CONTEXT_BASE_ALLOCATION) < 0) {
        return fail(side, "open");
    }
    /* With direct I/O, a file may end within a block. QEMU pads a request. */
    nbd_set_strict_mode(side->nbd, nbd_get_strict_mode(side->nbd) &
                                       ~(uint32_t)LIBNBD_STRICT_ALIGN);
    if (chain) {
        TRY(kmr_ctl_image_tool_serve(chain, writable, &side->server, &fd));
    }
    int connected =
        chain ? nbd_connect_socket(side->nbd, fd) : connect_export(side);
    int64_t bytes = connected < 0 ? -1 : nbd_get_size(side->nbd);

    if (bytes < 0) {
        return fail(side, "open");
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
                     uint32_t *entries, size_t count, int *)
{
    struct extent *extent = user;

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
static kmr_err seek(struct side *side, struct extent *extent, uint64_t offset)
{
    nbd_extent_callback callback = { .callback = on_extent,
                                     .user_data = extent };

    if (!advance(extent, offset) &&
        nbd_block_status(side->nbd, MIN(side->bytes - offset, STATUS_BYTES),
                         offset, callback, 0) < 0) {
        return fail(side, "read");
    }
    if (!advance(extent, offset)) {
        return kmr_ctl_fail(-EPROTO, "%s reports no block status",
                            name_of(side));
    }
    return 0;
}

static bool is_zero(const struct side *side)
{
    return side->allocation.flags & side->confirmation.flags &
           LIBNBD_STATE_ZERO;
}

static kmr_err fill_buffer(struct side *side, uint64_t offset, size_t bytes)
{
    if (is_zero(side)) {
        memset(side->buffer, 0, bytes);
    } else if (nbd_pread(side->nbd, side->buffer, bytes, offset, 0) < 0) {
        return fail(side, "read");
    }
    return 0;
}

struct progress {
    uint64_t offset, compared, written; /* bytes */
    uint64_t limit;                     /* the end of the present range */
    GArray *differences;                /* of struct kmr_ctl_disk_range */
};

static void note_write(struct progress *progress, uint64_t start, uint64_t end)
{
    GArray *all = progress->differences;
    struct kmr_ctl_disk_range range = { start, end };
    struct kmr_ctl_disk_range *last =
        all->len ? &g_array_index(all, struct kmr_ctl_disk_range, all->len - 1)
                 : NULL;

    progress->written += end - start;
    if (last && start - last->end < GAP_BYTES) {
        last->end = end;
    } else {
        g_array_append_val(all, range);
    }
}

/* Writes each run of differing clusters at once, as direct I/O needs. */
static kmr_err write_differences(const char *data, struct side *to,
                                 size_t bytes, struct progress *progress)
{
    uint64_t offset = progress->offset;

    for (size_t start = 0, at = 0, count; start < bytes; at += count) {
        count = MIN(bytes - at, CLUSTER_BYTES - (offset + at) % CLUSTER_BYTES);
        /* At the end, `count` is 0, and that ends the last run. */
        if (memcmp(data + at, to->buffer + at, count) != 0) {
            continue;
        }
        if (at > start) {
            if (nbd_pwrite(to->nbd, data + start, at - start, offset + start,
                           0) < 0) {
                return fail(to, "write");
            }
            note_write(progress, offset + start, offset + at);
        }
        start = at + count;
    }
    progress->compared += bytes;
    progress->offset += bytes;
    return 0;
}

/* Lets a disk continue with zeroes from its end to `end`. */
static void pad(struct side *side, uint64_t end)
{
    side->allocation.end = side->confirmation.end = side->dirty.end = end;
    side->allocation.flags = side->confirmation.flags = LIBNBD_STATE_ZERO;
    side->dirty.flags = STATE_DIRTY;
}

/* Handles the next range in which no extent changes. */
static kmr_err copy_next(struct side *from, struct side *to,
                         struct progress *progress)
{
    uint64_t offset = progress->offset, end;
    size_t bytes;

    TRY(seek(from, &from->dirty, offset));
    if (!(from->dirty.flags & STATE_DIRTY)) {
        progress->offset = from->dirty.end;
        return 0;
    }
    TRY(seek(from, &from->allocation, offset));
    TRY(seek(from, &from->confirmation, offset));
    TRY(seek(to, &to->allocation, offset));
    end = MIN(from->allocation.end, from->confirmation.end);
    end = MIN(end, MIN(from->dirty.end, to->allocation.end));
    end = MIN(end, progress->limit);
    if (is_zero(from) && is_zero(to)) {
        progress->offset = end;
        return 0;
    }
    bytes = MIN(end - offset, READ_BYTES);
    TRY(kmr_ctl_free_space_check(KMR_CTL_FD_PATH(to->disk->chain->fd),
                                 name_of(to), bytes));
    TRY(fill_buffer(from, offset, bytes));
    TRY(fill_buffer(to, offset, bytes));
    return write_differences(from->buffer, to, bytes, progress);
}

static kmr_err copy_ranges(struct side *from, struct side *to,
                           const char *label, struct progress *progress)
{
    const GArray *only = from->disk->ranges;
    const struct kmr_ctl_disk_range whole = { 0, MAX(from->bytes, to->bytes) };

    for (unsigned i = 0; i < (only ? only->len : 1); i++) {
        struct kmr_ctl_disk_range range =
            only ? g_array_index(only, struct kmr_ctl_disk_range, i) : whole;

        progress->offset = range.start;
        progress->limit = MIN(range.end, whole.end);
        while (progress->offset < progress->limit) {
            if (progress->offset >= from->bytes) {
                pad(from, to->bytes);
            }
            kmr_ctl_progress_bytes(label, progress->offset, whole.end);
            TRY(copy_next(from, to, progress));
        }
    }
    return 0;
}

kmr_err kmr_ctl_disk_copy(const struct kmr_ctl_copy_end *source,
                          const struct kmr_ctl_chain *target, const char *label)
{
    g_autoptr(GArray) ranges = NULL;
    uint64_t bytes;

    return kmr_ctl_disk_copy_noting(source, target, label, &ranges, &bytes);
}

kmr_err kmr_ctl_disk_copy_noting(const struct kmr_ctl_copy_end *source,
                                 const struct kmr_ctl_chain *target,
                                 const char *label, GArray **ret_ranges,
                                 uint64_t *ret_bytes)
{
    g_autoptr(GArray) ranges =
        g_array_new(false, false, sizeof(struct kmr_ctl_disk_range));
    const struct kmr_ctl_copy_end result = { .chain = target };
    SIDE_AUTO struct side from = { .disk = source };
    SIDE_AUTO struct side to = { .disk = &result };
    struct progress progress = { .differences = ranges };

    TRY(open_side(&from, false));
    TRY(open_side(&to, true));
    TRY(copy_ranges(&from, &to, label, &progress));
    if (nbd_flush(to.nbd, 0) < 0) {
        return fail(&to, "flush");
    }
    printf("%s: %.1f MiB compared, %.1f MiB written\n", label,
           (double)progress.compared / (1 << 20),
           (double)progress.written / (1 << 20));
    *ret_ranges = g_steal_pointer(&ranges);
    *ret_bytes = progress.written;
    return 0;
}

kmr_err kmr_ctl_disk_copy_size(const struct kmr_ctl_copy_end *disk,
                               uint64_t *ret_bytes)
{
    SIDE_AUTO struct side side = { .disk = disk };

    TRY(open_side(&side, false));
    *ret_bytes = side.bytes;
    return 0;
}

kmr_err kmr_ctl_disk_copy_read(const struct kmr_ctl_copy_end *disk,
                               uint32_t bytes, void *ret_data)
{
    SIDE_AUTO struct side side = { .disk = disk };

    TRY(open_side(&side, false));
    return nbd_pread(side.nbd, ret_data, bytes, 0, 0) < 0 ? fail(&side, "read")
                                                          : 0;
}

kmr_err kmr_ctl_disk_copy_zero(const struct kmr_ctl_copy_end *disk,
                               uint32_t bytes)
{
    SIDE_AUTO struct side side = { .disk = disk };

    TRY(open_side(&side, true));
    if (nbd_zero(side.nbd, bytes, 0, 0) < 0 || nbd_flush(side.nbd, 0) < 0) {
        return fail(&side, "write");
    }
    return 0;
}

kmr_err kmr_ctl_disk_copy_nvram(const char *source, int target_fd)
{
    g_autofree char *data = g_malloc(NVRAM_MAX_BYTES);
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(source, O_RDONLY | O_NONBLOCK);

    if (fd < 0) {
        return kmr_ctl_error_file("copy", source, fd);
    }
    ssize_t bytes = read(fd, data, NVRAM_MAX_BYTES);

    if (bytes < 0 || bytes == NVRAM_MAX_BYTES) {
        return kmr_ctl_error_file("copy", source, bytes < 0 ? -errno : -EFBIG);
    }
    errno = ENOSPC; /* A short write sets none. */
    if (write(target_fd, data, (size_t)bytes) != bytes ||
        fsync(target_fd) != 0) {
        return kmr_ctl_error_file("copy", source, -errno);
    }
    return 0;
}
