/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_DIGEST_LIST_H
#define KMR_KEMARICTL_DISK_DIGEST_LIST_H

/*
 * A list has a digest of each cluster that one image of a backup has, so that a
 * comparison need not read the image. Lists are layered like their images, and
 * a cluster that none of them has is zero. backup/README.md has the format.
 *
 * The functions block, and follow error.h.
 */

#include <stdint.h>

#include "kemarictl/util/error.h"

#define KMR_CTL_CLUSTER_BYTES (UINT64_C(64) << 10) /* as in qcow2 */
#define KMR_CTL_DIGEST_BYTES 32

struct kmr_ctl_digest_entry {
    uint64_t offset; /* of the cluster */
    /* This is its SHA-256, or all zero for a cluster of zeroes. */
    uint8_t digest[KMR_CTL_DIGEST_BYTES];
};

/* Computes the digest of the whole cluster `data`. */
kmr_err kmr_ctl_digest_list_hash(const void *data,
                                 struct kmr_ctl_digest_entry *entry);

/* ---- Reading ---- */

struct kmr_ctl_digest_list {
    int fd;
    bool has_backing;                    /* The caller then adds the next. */
    struct kmr_ctl_digest_list *backing; /* owned by this list, or NULL */
    uint64_t bytes;                      /* the disk's size */

    /* These are private. */
    struct kmr_ctl_digest_entry buffer[1024];
    size_t next, count;
};

/* Reads the header of the file `fd`, which it takes over. */
kmr_err kmr_ctl_digest_list_open(int fd, struct kmr_ctl_digest_list **ret_list);

/* Frees the lists, if any, when their variable goes out of scope. */
void kmr_ctl_digest_list_cleanup(struct kmr_ctl_digest_list **variable);
#define KMR_CTL_DIGEST_LIST_AUTO \
    __attribute__((cleanup(kmr_ctl_digest_list_cleanup)))

/*
 * Gets the first entry at or after `offset`, or one with the offset UINT64_MAX.
 * `offset` must not decrease between the calls.
 */
kmr_err kmr_ctl_digest_list_seek(struct kmr_ctl_digest_list *list,
                                 uint64_t offset,
                                 struct kmr_ctl_digest_entry *ret_entry);

/* ---- Writing ---- */

struct kmr_ctl_digest_writer;

/*
 * Begins a list in the empty file `name`, of which `handle` is an O_PATH
 * descriptor. Both must outlast the result, which is a scratch value.
 */
struct kmr_ctl_digest_writer *kmr_ctl_digest_list_begin(int handle,
                                                        const char *name,
                                                        uint64_t bytes,
                                                        bool has_backing);

/* Adds an entry. The offsets must ascend. */
kmr_err kmr_ctl_digest_list_add(struct kmr_ctl_digest_writer *writer,
                                const struct kmr_ctl_digest_entry *entry);

/* Writes what is buffered, but not durably. */
kmr_err kmr_ctl_digest_list_flush(struct kmr_ctl_digest_writer *writer);

#endif
