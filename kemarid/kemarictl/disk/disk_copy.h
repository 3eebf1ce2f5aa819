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
    /* So do these optional ranges of the source, in ascending order. */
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

/*
 * Does the same, and gets a new array of ranges that cover all differences. The
 * sum of the bytes that were written goes to `ret_bytes`.
 */
kmr_err kmr_ctl_disk_copy_noting(const struct kmr_ctl_copy_end *source,
                                 const struct kmr_ctl_chain *target,
                                 const char *label, GArray **ret_ranges,
                                 uint64_t *ret_bytes);

/*
 * Copies a file of UEFI variables durably into the empty file `target_fd`.
 * QEMU's user can write to their directory, so its links are not followed.
 */
kmr_err kmr_ctl_disk_copy_nvram(const char *source, int target_fd);

#endif
