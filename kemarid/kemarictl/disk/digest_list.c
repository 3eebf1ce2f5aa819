/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads and writes the digests of an image's clusters; see digest_list.h. */
#include "kemarictl/disk/digest_list.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include <gnutls/crypto.h>

#include "common/safepath.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"

#define MAGIC "KMRDGST1"
#define WRITE_BYTES (256u << 10)

/* The entries follow this. All numbers are big-endian. */
struct header {
    [[gnu::nonstring]] char magic[8];
    uint64_t bytes, has_backing;
};

static_assert(sizeof(struct header) == 24 &&
              sizeof(struct kmr_ctl_digest_entry) == 40);

kmr_err kmr_ctl_digest_list_hash(const void *data,
                                 struct kmr_ctl_digest_entry *entry)
{
    static char zeroes[KMR_CTL_CLUSTER_BYTES];

    memset(entry->digest, 0, sizeof(entry->digest));
    if (memcmp(data, zeroes, sizeof(zeroes)) != 0 &&
        gnutls_hash_fast(GNUTLS_DIG_SHA256, data, KMR_CTL_CLUSTER_BYTES,
                         entry->digest) != 0) {
        return kmr_ctl_fail(-ENOTSUP, "cannot compute a SHA-256");
    }
    return 0;
}

/* ---- Reading ---- */

kmr_err kmr_ctl_digest_list_open(int fd, struct kmr_ctl_digest_list **ret_list)
{
    struct header header;

    if (read(fd, &header, sizeof(header)) != sizeof(header) ||
        memcmp(header.magic, MAGIC, sizeof(header.magic)) != 0) {
        close(fd);
        return kmr_ctl_fail(-EPROTO, "a list of digests has an unknown format");
    }
    struct kmr_ctl_digest_list *list = g_new0(struct kmr_ctl_digest_list, 1);

    list->fd = fd;
    list->bytes = GUINT64_FROM_BE(header.bytes);
    list->has_backing = header.has_backing != 0;
    *ret_list = list;
    return 0;
}

void kmr_ctl_digest_list_cleanup(struct kmr_ctl_digest_list **variable)
{
    g_autofree struct kmr_ctl_digest_list *list = g_steal_pointer(variable);

    if (list) {
        kmr_ctl_digest_list_cleanup(&list->backing);
        close(list->fd);
    }
}

/* At the end of the file, the buffer gets the entry that stands for none. */
static kmr_err fill_buffer(struct kmr_ctl_digest_list *list)
{
    ssize_t bytes = read(list->fd, list->buffer, sizeof(list->buffer));

    if (bytes < 0 || (size_t)bytes % sizeof(*list->buffer) != 0) {
        return kmr_ctl_error_file("read", "a list of digests",
                                  bytes < 0 ? -errno : -EBADMSG);
    }
    if (bytes == 0) {
        list->buffer[0] = (struct kmr_ctl_digest_entry){ .offset = UINT64_MAX };
    }
    list->next = 0;
    list->count = MAX((size_t)bytes / sizeof(*list->buffer), 1);
    return 0;
}

kmr_err kmr_ctl_digest_list_seek(struct kmr_ctl_digest_list *list,
                                 uint64_t offset,
                                 struct kmr_ctl_digest_entry *ret_entry)
{
    struct kmr_ctl_digest_entry own, below = { .offset = UINT64_MAX };

    for (;; list->next++) {
        if (list->next == list->count) {
            TRY(fill_buffer(list));
        }
        own = list->buffer[list->next];
        own.offset = GUINT64_FROM_BE(own.offset);
        if (own.offset >= offset) {
            break;
        }
    }
    if (list->backing) {
        TRY(kmr_ctl_digest_list_seek(list->backing, offset, &below));
    }
    /* A disk that has shrunk and grown again has lost what was beyond. */
    *ret_entry = below.offset < MIN(own.offset, list->bytes) ? below : own;
    return 0;
}

/* ---- Writing ---- */

struct kmr_ctl_digest_writer {
    int handle;
    const char *name;
    size_t used;
    char buffer[WRITE_BYTES];
};

struct kmr_ctl_digest_writer *kmr_ctl_digest_list_begin(int handle,
                                                        const char *name,
                                                        uint64_t bytes,
                                                        bool has_backing)
{
    const struct header header = { MAGIC, GUINT64_TO_BE(bytes),
                                   GUINT64_TO_BE(has_backing) };
    auto writer = KMR_CTL_NEW(struct kmr_ctl_digest_writer);

    writer->handle = handle;
    writer->name = name;
    writer->used = sizeof(header);
    memcpy(writer->buffer, &header, sizeof(header));
    return writer;
}

kmr_err kmr_ctl_digest_list_add(struct kmr_ctl_digest_writer *writer,
                                const struct kmr_ctl_digest_entry *entry)
{
    struct kmr_ctl_digest_entry stored = *entry;

    if (writer->used + sizeof(stored) > sizeof(writer->buffer)) {
        TRY(kmr_ctl_digest_list_flush(writer));
    }
    stored.offset = GUINT64_TO_BE(stored.offset);
    memcpy(writer->buffer + writer->used, &stored, sizeof(stored));
    writer->used += sizeof(stored);
    return 0;
}

/* A file server may report a failed write only at the close. */
kmr_err kmr_ctl_digest_list_flush(struct kmr_ctl_digest_writer *writer)
{
    KMR_CTL_FD_AUTO int fd =
        kmr_safepath_reopen(writer->handle, O_WRONLY | O_APPEND);

    errno = ENOSPC; /* A short write sets none. */
    if (fd < 0 ||
        write(fd, writer->buffer, writer->used) != (ssize_t)writer->used) {
        return kmr_ctl_error_file("write", writer->name, fd < 0 ? fd : -errno);
    }
    writer->used = 0;
    return close(kmr_ctl_fd_steal(&fd)) == 0
               ? 0
               : kmr_ctl_error_file("write", writer->name, -errno);
}
