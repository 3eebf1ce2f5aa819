/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Copies the differences between two disks over NBD; see disk_copy.h. qemu-nbd
 * serves the images, so this file knows no image format.
 *
 * One thread reads the source, another hashes, and the caller's compares and
 * writes. So a hung target leaves no reply of the source unread, for which a
 * drain in the guest's QEMU would wait.
 */
#include "kemarictl/disk/disk_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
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

#define CLUSTER_BYTES KMR_CTL_CLUSTER_BYTES /* the unit of comparison */
#define READ_BYTES (2u << 20)
#define CHUNKS 6                /* two for each thread */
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

static uint64_t round_up(uint64_t offset)
{
    return (offset + CLUSTER_BYTES - 1) / CLUSTER_BYTES * CLUSTER_BYTES;
}

/* A disk's last cluster counts as a whole one. */
static uint64_t round_down(const struct side *side, uint64_t offset)
{
    return offset >= side->bytes ? round_up(side->bytes)
                                 : offset / CLUSTER_BYTES * CLUSTER_BYTES;
}

/* A run is either a hole, or clusters that fit into one read. */
struct run {
    uint64_t start, end;
    bool is_hole;
};

/* Shortens `run` to what `side` has at its start. */
static kmr_err fit_run(struct side *side, struct run *run)
{
    TRY(seek(side, &side->allocation, run->start));
    TRY(seek(side, &side->confirmation, run->start));
    uint64_t end = MIN(side->allocation.end, side->confirmation.end);

    run->is_hole = (side->allocation.flags & side->confirmation.flags &
                    LIBNBD_STATE_ZERO) &&
                   round_down(side, end) > run->start;
    end = run->is_hole ? round_down(side, end)
                       : MIN(round_up(end), run->start + READ_BYTES);
    run->end = MIN(run->end, end);
    return 0;
}

/* Zeroes follow the end of the disk, up to that of its last cluster. */
static kmr_err read_run(struct side *side, const struct run *run, char *buffer)
{
    size_t bytes = MIN(run->end, side->bytes) - run->start;

    memset(buffer + bytes, 0, round_up(bytes) - bytes);
    return nbd_pread(side->nbd, buffer, bytes, run->start, 0) < 0
               ? fail(side, "read")
               : 0;
}

/* A chunk is a run of the source. An empty one ends each thread. */
struct chunk {
    struct run run;
    char data[READ_BYTES];
    struct kmr_ctl_digest_entry entries[READ_BYTES / CLUSTER_BYTES];
    int err;       /* Reading or hashing has failed, */
    char *message; /* for this reason. */
};

struct pipeline {
    struct kmr_ctl_copy *copy;
    struct side *from;
    struct side *to; /* Without it, a difference is only noted, or an error. */
    uint64_t bytes;  /* A smaller source continues with zeroes. */
    GAsyncQueue *empty, *read, *hashed; /* of struct chunk */
    atomic_bool has_failed;
    uint64_t compared; /* bytes */
    char *old;         /* READ_BYTES of the target */
};

static bool is_last(const struct chunk *chunk)
{
    return chunk->run.start == chunk->run.end;
}

/* ---- Reading and hashing the source ---- */

/* Reads the next run of `rest` that may differ, and takes it out of `rest`. */
static kmr_err read_next(struct side *from, struct kmr_ctl_disk_range *rest,
                         struct chunk *chunk)
{
    struct run *run = &chunk->run;

    *run = (struct run){ rest->start, rest->end, .is_hole = true };
    while (run->start < MIN(run->end, from->bytes)) {
        TRY(seek(from, &from->dirty, run->start));
        uint64_t next = round_down(from, from->dirty.end);

        /* Only whole clusters that are clean can be skipped. */
        if ((from->dirty.flags & STATE_DIRTY) || next <= run->start) {
            run->end = MIN(run->end, round_up(from->dirty.end));
            TRY(fit_run(from, run));
            break;
        }
        run->start = MIN(next, run->end);
    }
    rest->start = run->end;
    return run->is_hole ? 0 : read_run(from, run, chunk->data);
}

static void *read_source(void *data)
{
    struct pipeline *pipeline = data;
    const GArray *only = pipeline->from->disk->ranges;
    struct chunk *chunk = g_async_queue_pop(pipeline->empty);

    for (unsigned i = 0; i < (only ? only->len : 1); i++) {
        struct kmr_ctl_disk_range rest = { 0, UINT64_MAX };

        if (only) {
            rest = g_array_index(only, struct kmr_ctl_disk_range, i);
        }
        rest.end = MIN(rest.end, pipeline->bytes);
        while (rest.start < rest.end && !chunk->err && !pipeline->has_failed) {
            chunk->err =
                CATCH(&chunk->message, read_next(pipeline->from, &rest, chunk));
            if (!chunk->err && !is_last(chunk)) {
                g_async_queue_push(pipeline->read, chunk);
                chunk = g_async_queue_pop(pipeline->empty);
            }
        }
    }
    chunk->run = (struct run){};
    g_async_queue_push(pipeline->read, chunk);
    return NULL;
}

static kmr_err hash_chunk(struct chunk *chunk)
{
    for (size_t at = 0; at < chunk->run.end - chunk->run.start;
         at += CLUSTER_BYTES) {
        TRY(kmr_ctl_digest_list_hash(chunk->data + at,
                                     &chunk->entries[at / CLUSTER_BYTES]));
    }
    return 0;
}

static void *hash_source(void *data)
{
    struct pipeline *pipeline = data;
    bool is_needed = pipeline->copy->known || pipeline->copy->writer;

    for (bool ended = false; !ended;) {
        struct chunk *chunk = g_async_queue_pop(pipeline->read);

        ended = is_last(chunk);
        if (is_needed && !ended && !chunk->run.is_hole) {
            chunk->err = CATCH(&chunk->message, hash_chunk(chunk));
        }
        g_async_queue_push(pipeline->hashed, chunk);
    }
    return NULL;
}

/* ---- Comparing and writing the target ---- */

static char zeroes[READ_BYTES];

static const char *data_at(const struct chunk *chunk, uint64_t offset)
{
    return chunk->run.is_hole ? zeroes
                              : chunk->data + (offset - chunk->run.start);
}

static struct kmr_ctl_digest_entry entry_at(const struct chunk *chunk,
                                            uint64_t offset)
{
    struct kmr_ctl_digest_entry entry = {};

    if (!chunk->run.is_hole) {
        entry = chunk->entries[(offset - chunk->run.start) / CLUSTER_BYTES];
    }
    entry.offset = offset;
    return entry;
}

static void note_range(GArray *all, uint64_t start, uint64_t end)
{
    struct kmr_ctl_disk_range range = { start, end };
    struct kmr_ctl_disk_range *last =
        all->len ? &g_array_index(all, struct kmr_ctl_disk_range, all->len - 1)
                 : NULL;

    if (last && start - last->end < GAP_BYTES) {
        last->end = end;
    } else {
        g_array_append_val(all, range);
    }
}

static kmr_err write_range(struct pipeline *pipeline, const struct chunk *chunk,
                           uint64_t start, uint64_t end)
{
    struct kmr_ctl_copy *copy = pipeline->copy;
    struct side *to = pipeline->to;

    if (start >= end) {
        return 0;
    }
    if (copy->differences) {
        note_range(copy->differences, start, end);
    }
    if (!to && copy->differences) {
        return 0;
    }
    if (!to) {
        return kmr_ctl_fail(-EBADMSG,
                            "%s is damaged: the disk's data at offset %" PRIu64
                            " has changed, there or in an earlier backup",
                            name_of(pipeline->from), start);
    }
    TRY(kmr_ctl_free_space_check(KMR_CTL_FD_PATH(to->disk->chain->fd),
                                 name_of(to), end - start));
    if (nbd_pwrite(to->nbd, data_at(chunk, start), end - start, start, 0) < 0) {
        return fail(to, "write");
    }
    for (uint64_t at = start; copy->writer && at < end; at += CLUSTER_BYTES) {
        struct kmr_ctl_digest_entry entry = entry_at(chunk, at);

        TRY(kmr_ctl_digest_list_add(copy->writer, &entry));
    }
    copy->written += end - start;
    return 0;
}

/* Compares the cluster at `offset` in the target's `run` with the source's. */
static kmr_err compare(struct pipeline *pipeline, const struct chunk *chunk,
                       const struct run *run, uint64_t offset, bool *ret_equal)
{
    struct kmr_ctl_digest_entry old;

    if (!pipeline->copy->known) {
        const char *data = run->is_hole ? zeroes : pipeline->old;

        *ret_equal =
            memcmp(data_at(chunk, offset), data + (offset - run->start),
                   MIN(run->end - offset, CLUSTER_BYTES)) == 0;
        return 0;
    }
    TRY(kmr_ctl_digest_list_seek(pipeline->copy->known, offset, &old));
    *ret_equal = memcmp(entry_at(chunk, offset).digest,
                        old.offset == offset ? old.digest : (uint8_t *)zeroes,
                        sizeof(old.digest)) == 0;
    return 0;
}

/* Writes neighboring clusters that differ at once, as direct I/O needs. */
static kmr_err write_differences(struct pipeline *pipeline,
                                 const struct chunk *chunk,
                                 const struct run *run)
{
    uint64_t start = run->start;

    if (!pipeline->copy->known && !run->is_hole) {
        TRY(read_run(pipeline->to, run, pipeline->old));
    }
    for (uint64_t at = start; at < run->end; at += CLUSTER_BYTES) {
        bool equal;

        TRY(compare(pipeline, chunk, run, at, &equal));
        if (equal) {
            TRY(write_range(pipeline, chunk, start, at));
            start = at + CLUSTER_BYTES;
        }
    }
    pipeline->compared += run->end - run->start;
    return write_range(pipeline, chunk, start, run->end);
}

/* Does for the target what fit_run() does, by its digests if possible. */
static kmr_err fit_target(struct pipeline *pipeline, struct run *run)
{
    struct kmr_ctl_digest_entry next;

    if (!pipeline->copy->known) {
        return fit_run(pipeline->to, run);
    }
    TRY(kmr_ctl_digest_list_seek(pipeline->copy->known, run->start, &next));
    run->is_hole = next.offset >= run->start + CLUSTER_BYTES;
    run->end =
        MIN(run->end, run->is_hole ? next.offset / CLUSTER_BYTES * CLUSTER_BYTES
                                   : run->start + READ_BYTES);
    return 0;
}

static kmr_err write_chunk(struct pipeline *pipeline, const struct chunk *chunk)
{
    if (chunk->err) {
        return kmr_ctl_fail(chunk->err, "%s", chunk->message);
    }
    for (struct run run = chunk->run; run.start < chunk->run.end;
         run.start = run.end) {
        kmr_ctl_progress_bytes(pipeline->copy->label, run.start,
                               pipeline->bytes);
        run.end = chunk->run.end;
        TRY(fit_target(pipeline, &run));
        if (!run.is_hole || !chunk->run.is_hole) {
            TRY(write_differences(pipeline, chunk, &run));
        }
    }
    return 0;
}

static kmr_err run_pipeline(struct pipeline *pipeline)
{
    g_autoptr(GAsyncQueue) empty = pipeline->empty = g_async_queue_new();
    g_autoptr(GAsyncQueue) read = pipeline->read = g_async_queue_new();
    g_autoptr(GAsyncQueue) hashed = pipeline->hashed = g_async_queue_new();
    g_autofree char *old = pipeline->old = g_malloc(READ_BYTES);
    g_autofree struct chunk *chunks = g_new0(struct chunk, CHUNKS);
    int err = 0;

    for (unsigned i = 0; i < CHUNKS; i++) {
        g_async_queue_push(empty, &chunks[i]);
    }
    GThread *reader = g_thread_new("read", read_source, pipeline);
    GThread *hasher = g_thread_new("hash", hash_source, pipeline);

    /* After a failure, the chunks still go round until the threads end. */
    for (bool ended = false; !ended;) {
        struct chunk *chunk = g_async_queue_pop(hashed);

        ended = is_last(chunk);
        err = err ? err : write_chunk(pipeline, chunk);
        pipeline->has_failed = err != 0;
        g_clear_pointer(&chunk->message, g_free);
        g_async_queue_push(empty, chunk);
    }
    g_thread_join(reader);
    g_thread_join(hasher);
    return err;
}

kmr_err kmr_ctl_disk_copy(const struct kmr_ctl_copy_end *source,
                          const struct kmr_ctl_chain *target, const char *label)
{
    return kmr_ctl_disk_copy_with(source, target,
                                  &(struct kmr_ctl_copy){ .label = label });
}

kmr_err kmr_ctl_disk_copy_with(const struct kmr_ctl_copy_end *source,
                               const struct kmr_ctl_chain *target,
                               struct kmr_ctl_copy *copy)
{
    const struct kmr_ctl_copy_end result = { .chain = target };
    SIDE_AUTO struct side from = { .disk = source };
    SIDE_AUTO struct side to = { .disk = &result };
    struct pipeline pipeline = { .copy = copy, .from = &from, .to = &to };

    TRY(open_side(&from, false));
    TRY(open_side(&to, true));
    if (from.bytes > to.bytes) {
        return kmr_ctl_fail(-ENOSPC, "%s is smaller than %s", name_of(&to),
                            name_of(&from));
    }
    pipeline.bytes = to.bytes;
    copy->is_by_digests = copy->known;
    TRY(run_pipeline(&pipeline));
    if (nbd_flush(to.nbd, 0) < 0) {
        return fail(&to, "flush");
    }
    printf("%s: %.1f MiB compared, %.1f MiB written\n", copy->label,
           (double)pipeline.compared / (1 << 20),
           (double)copy->written / (1 << 20));
    return 0;
}

kmr_err kmr_ctl_disk_copy_verify(const struct kmr_ctl_copy_end *disk,
                                 struct kmr_ctl_digest_list *known,
                                 const char *label)
{
    SIDE_AUTO struct side from = { .disk = disk };
    struct kmr_ctl_copy copy = { .label = label, .known = known };
    struct pipeline pipeline = { .copy = &copy, .from = &from };

    TRY(open_side(&from, false));
    if (from.bytes != known->bytes) {
        return kmr_ctl_fail(-EBADMSG, "%s is damaged: its size has changed",
                            name_of(&from));
    }
    pipeline.bytes = from.bytes;
    return run_pipeline(&pipeline);
}

kmr_err kmr_ctl_disk_copy_compare(const struct kmr_ctl_copy_end *disk,
                                  struct kmr_ctl_copy *copy)
{
    SIDE_AUTO struct side from = { .disk = disk };
    struct pipeline pipeline = { .copy = copy, .from = &from };

    TRY(open_side(&from, false));
    pipeline.bytes = from.bytes;
    return run_pipeline(&pipeline);
}

bool kmr_ctl_disk_copy_has_bitmap(const struct kmr_ctl_copy_end *disk)
{
    SIDE_AUTO struct side side = { .disk = disk };

    return disk->export && disk->bitmap &&
           QUIETLY(open_side(&side, false)) == 0 && side.dirty.context;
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
