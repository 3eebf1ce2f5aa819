/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_QCOW2_H
#define KMR_STORAGE_QCOW2_H

/*
 * Reads the header and the cluster tables of a qcow2 image. The input is not
 * trusted, so only the unprivileged child of image.c calls these functions.
 */

#include <stdbool.h>
#include <stdint.h>

struct kmr_qcow2 {
    bool encrypted;
    bool data_file;      /* The guest's data is in an external file. */
    bool lazy_refcounts; /* A killed QEMU causes a full image check. */
    bool bitmaps;        /* It has persistent dirty bitmaps. */
    bool has_backing;
    bool has_snapshots;
    bool extended_l2;
    bool unreadable; /* It is marked corrupt, or needs an unknown feature. */
    uint32_t cluster_bits;
    uint32_t l1_entries;
    uint64_t l1_offset;
    uint64_t virtual_bytes;
    char backing[1024]; /* the backing image as the header names it, or "" */
    char backing_format[16]; /* its format, if the header records that */
};

/* Reads the header. Returns 0, -EBADMSG if it is not qcow2, or -errno. */
int kmr_qcow2_read(int fd, struct kmr_qcow2 *ret_image);

/* Returns 1 if a byte in that range of the file is not zero, 0, or -errno. */
typedef int (*kmr_qcow2_search_fn)(int fd, uint64_t offset, uint64_t bytes);

/*
 * Returns 1 if the image itself holds data, 0 if it does not, -EBADMSG if its
 * tables are damaged, or another -errno. Zeroes count as data in an overlay,
 * where they hide the backing image. The caller has to limit the time.
 */
int kmr_qcow2_has_data(int fd, const struct kmr_qcow2 *image,
                       kmr_qcow2_search_fn search);

#endif
