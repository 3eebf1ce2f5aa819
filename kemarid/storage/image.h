/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_IMAGE_H
#define KMR_STORAGE_IMAGE_H

/*
 * Inspects a disk image that a compromised QEMU may have written.
 *
 * The caller only opens the image. A child process without privileges reads it
 * through that descriptor, and opens nothing else.
 *
 * These calls block and fork: they are for kemarictl, not for kemarid.
 *
 * The main question is whether the image is empty, because Kemari must not
 * overwrite unknown data when it copies a VM's disks to this node.
 */

#include <stdbool.h>
#include <stdint.h>

#include "storage/qcow2.h"

#define KMR_IMAGE_WHY_MAX 512

/* The content of the image itself, without its backing images. */
enum kmr_image_data {
    KMR_IMAGE_UNKNOWN, /* No data was found before the time ran out. */
    KMR_IMAGE_EMPTY,   /* Only zeroes, or an overlay that was never written. */
    KMR_IMAGE_DATA,    /* Anything else, including an internal snapshot. */
};

struct kmr_image {
    uint64_t virtual_bytes;   /* The size that the guest sees. */
    uint64_t allocated_bytes; /* For a block device, its size. */
    enum kmr_image_data data;
    bool has_backing; /* The header names a backing image. */
    bool in_use;      /* A QEMU or one of its tools holds the write lock. */
};

/*
 * Inspects the file or block device `path`. `format` is "raw" or "qcow2", as
 * the domain's XML says; it is never probed. The search for data starts at the
 * beginning, skips holes, and ends after `scan_ms`. With 0 there is no search.
 *
 * Returns 0, or -errno and a line in `ret_why` that names the path:
 * -EBADMSG    the image is damaged, or does not have this format;
 * -ENOTSUP    another format, an external data file, or encryption;
 * -ELOOP      the path has a symbolic link that root does not own;
 * -ETIMEDOUT  the storage did not complete a read within 10 s;
 * or an error of open(2) or read(2).
 */
int kmr_image_inspect(const char *path, const char *format, uint32_t scan_ms,
                      struct kmr_image *ret_image,
                      char ret_why[KMR_IMAGE_WHY_MAX]);

/* Reads only the header, and refuses no feature. Returns 0, -EBADMSG if the
 * image is not qcow2, or another -errno as above. */
int kmr_image_qcow2_header(const char *path, struct kmr_qcow2 *ret_header);

/* Who makes QEMU's user the owner of an image, by libvirt's qemu.conf. */
enum kmr_image_ownership {
    KMR_IMAGE_OWNER_ANY,     /* QEMU runs as root, or the file is unreadable. */
    KMR_IMAGE_OWNER_DYNAMIC, /* libvirt does, while QEMU runs. */
    KMR_IMAGE_OWNER_STATIC,  /* Whoever creates the image must do it. */
};

#define KMR_IMAGE_QEMU_CONF "/etc/libvirt/qemu.conf"

enum kmr_image_ownership kmr_image_ownership(void);

/* Returns true if qemu.conf has libvirt lock the images. */
bool kmr_image_has_lock_manager(void);

/*
 * Replaces `name` by an empty, private file that QEMU will be able to open.
 * Returns a descriptor, or -1 with errno, as openat(2) does.
 */
int kmr_image_create_file(int directory, const char *name);

/*
 * Creates an empty raw image that only its owner can read, unless `path`
 * exists. Returns 0 or -errno.
 */
int kmr_image_ensure_raw(const char *path, uint64_t bytes);

#endif
