/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_CHAIN_H
#define KMR_KEMARICTL_DISK_CHAIN_H

/*
 * A chain is an image with its backing images, as image_tool.h takes it. It
 * comes from a domain XML or from a backup store, never from an image's header.
 *
 * A `layer` is a disk or a backing image. The functions block.
 */

#include <glib.h>

#include "kemarictl/disk/disk.h"
#include "kemarictl/util/error.h"
#include "storage/image.h"

enum kmr_ctl_chain_kind {
    KMR_CTL_CHAIN_FILE,
    KMR_CTL_CHAIN_DEVICE,
    KMR_CTL_CHAIN_NBD,
    KMR_CTL_CHAIN_RBD,
};

struct kmr_ctl_chain {
    enum kmr_ctl_chain_kind kind;
    char *name;         /* a URI, or a path that is not opened again */
    const char *format; /* a static text */
    int fd;             /* the file, the device, RBD's key, or -1 */
    bool direct; /* Another node may write it, so the page cache is bypassed. */
    struct kmr_ctl_chain *backing; /* owned by this image, or NULL */
};

/* Returns a chain of one file, which takes over `fd`. */
struct kmr_ctl_chain *kmr_ctl_chain_new(int fd, const char *name,
                                        const char *format);

/* Frees a chain, if any, when its variable goes out of scope. */
void kmr_ctl_chain_cleanup(struct kmr_ctl_chain **variable);
#define KMR_CTL_CHAIN_AUTO __attribute__((cleanup(kmr_ctl_chain_cleanup)))

/* Calls kmr_image_inspect() in the convention of error.h. */
kmr_err kmr_ctl_chain_inspect(const char *path, const char *format,
                              uint32_t scan_ms, struct kmr_image *ret_image);

/* Returns the absolute path or the NBD URI of `layer`, or NULL. */
const char *kmr_ctl_chain_location(const struct kmr_ctl_disk *layer);

/* Opens only the image of `layer`, whatever its content is. */
kmr_err kmr_ctl_chain_open_top(const struct kmr_ctl_disk *layer,
                               struct kmr_ctl_chain **ret_chain);

/*
 * Opens `layer` and those below it, or gets NULL without a source. As at a
 * boot, a local image is refused if it needs a file that the XML lacks.
 */
kmr_err kmr_ctl_chain_open(const struct kmr_ctl_disk *layer,
                           struct kmr_ctl_chain **ret_chain);

#endif
