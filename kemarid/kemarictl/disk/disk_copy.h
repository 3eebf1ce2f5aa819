/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_DISK_COPY_H
#define KMR_KEMARICTL_DISK_DISK_COPY_H

/*
 * Makes one disk equal to another, and writes only the blocks that differ. If
 * the target is a qcow2 overlay, it therefore ends up as an increment of its
 * backing image.
 *
 * The functions block, and follow error.h.
 */

#include <stdint.h>

#include "kemarictl/disk/chain.h"
#include "kemarictl/disk/digest_list.h"
#include "kemarictl/util/error.h"

/* A disk is either a chain of images, or an export of a running NBD server. */
struct kmr_ctl_copy_end {
    const struct kmr_ctl_chain *chain;
    const char *socket, *export; /* the server's Unix socket, and a name */
    /*
     * This optional dirty bitmap of the source's export covers all differences.
     * If the server lacks it, the whole disk is compared.
     */
    const char *bitmap;
    /* So do these optional ranges of the source: whole clusters, in order. */
    const GArray *ranges;
};

struct kmr_ctl_disk_range {
    uint64_t start, end;
};

#define KMR_CTL_COPY_END(images) \
    (&(const struct kmr_ctl_copy_end){ .chain = (images) })

/* Gets the size of `disk` as a guest sees it. */
kmr_err kmr_ctl_disk_copy_size(const struct kmr_ctl_copy_end *disk,
                               uint64_t *ret_bytes);

/* Returns true if the server of `disk` has its `bitmap`. */
bool kmr_ctl_disk_copy_has_bitmap(const struct kmr_ctl_copy_end *disk);

/* Reads the first `bytes` of `disk`. */
kmr_err kmr_ctl_disk_copy_read(const struct kmr_ctl_copy_end *disk,
                               uint32_t bytes, void *ret_data);

/* Zeroes the first `bytes` of `disk`, and flushes it. */
kmr_err kmr_ctl_disk_copy_zero(const struct kmr_ctl_copy_end *disk,
                               uint32_t bytes);

/*
 * Copies `source` to the start of `target`, zeroes the rest, and flushes it.
 * Each line of progress begins with `label`. Returns -ECONNRESET if an export
 * has failed, and -ENOSPC before the file system of `target` is full
 * (free_space.h).
 */
kmr_err kmr_ctl_disk_copy(const struct kmr_ctl_copy_end *source,
                          const struct kmr_ctl_chain *target,
                          const char *label);

/* These are the further arguments and the results of a copy. */
struct kmr_ctl_copy {
    const char *label;
    struct kmr_ctl_digest_list *known;    /* If set, the target is not read. */
    struct kmr_ctl_digest_writer *writer; /* If set, it gets what is written. */
    GArray *differences; /* If set, it gets ranges that cover all writes. */
    uint64_t written;    /* bytes */
    bool is_by_digests;  /* The copy has had `known`. */
};

/* Does the same, with those. */
kmr_err kmr_ctl_disk_copy_with(const struct kmr_ctl_copy_end *source,
                               const struct kmr_ctl_chain *target,
                               struct kmr_ctl_copy *copy);

/* Writes nothing, but gets the `differences` between `disk` and `known`. */
kmr_err kmr_ctl_disk_copy_compare(const struct kmr_ctl_copy_end *disk,
                                  struct kmr_ctl_copy *copy);

/* Reads `disk`, and fails with -EBADMSG unless it has the digests `known`. */
kmr_err kmr_ctl_disk_copy_verify(const struct kmr_ctl_copy_end *disk,
                                 struct kmr_ctl_digest_list *known,
                                 const char *label);

/*
 * Copies a file of UEFI variables durably into the empty file `target_fd`.
 * QEMU's user can write to their directory, so its links are not followed.
 */
kmr_err kmr_ctl_disk_copy_nvram(const char *source, int target_fd);

#endif
