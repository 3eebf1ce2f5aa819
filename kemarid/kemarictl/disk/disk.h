/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_DISK_H
#define KMR_KEMARICTL_DISK_DISK_H

/*
 * A disk of a domain (domain.h), or one of its backing images, as the XML
 * describes it. Nothing here opens a file.
 */

#include <libxml/tree.h>

#define KMR_CTL_DISK_NBD_PORT "10809"                /* the default */
#define KMR_CTL_DISK_CEPH_CONF "/etc/ceph/ceph.conf" /* likewise */

enum kmr_ctl_disk_kind {
    KMR_CTL_DISK_EMPTY, /* a drive without a medium */
    KMR_CTL_DISK_FILE,
    KMR_CTL_DISK_BLOCK,
    KMR_CTL_DISK_NBD,
    KMR_CTL_DISK_RBD,
    KMR_CTL_DISK_NETWORK, /* another protocol, such as iSCSI */
    KMR_CTL_DISK_OTHER,   /* such as a pool's volume, or vhost-user */
};

struct kmr_ctl_disk {
    char *target; /* such as "vda", or ""; a backing image has its disk's */
    enum kmr_ctl_disk_kind kind;
    char *path;    /* of a file or a block device, as it is written, or NULL */
    char *format;  /* "raw" unless the XML names another */
    bool writable; /* It is not read-only, a CD-ROM, a floppy or a base. */
    bool replicated; /* It is writable, and each host has its own copy. */
    bool is_tpm;     /* It is the TPM's state image. */
    /*
     * These names, such as "the image /a.img", identify the image in any
     * domain. An export has one for each server. NULL ends the list.
     */
    char **identity;
    xmlNode *element;             /* <disk> or <backingStore> */
    struct kmr_ctl_disk *backing; /* the image below this one, or NULL */
    struct kmr_ctl_disk *next;    /* the domain's next disk, or NULL */
};

/* Declares `layer`, and loops over `disk` and its backing images. */
#define KMR_CTL_EACH_LAYER(layer, disk)                    \
    for (const struct kmr_ctl_disk *layer = (disk); layer; \
         layer = layer->backing)

/* Reads a <disk>, which must outlive the result. */
struct kmr_ctl_disk *kmr_ctl_disk_new(xmlNode *element);

/* Frees a disk with its backing images, but not `next`. NULL is allowed. */
void kmr_ctl_disk_free(struct kmr_ctl_disk *disk);

/* Reads a <disk> that is in no domain, as a scratch value (scratch.h). */
struct kmr_ctl_disk *kmr_ctl_disk_read(xmlNode *element);

/*
 * Returns the identity of the top image of `image` if `disk` or one of its
 * backing images is that image, or else NULL.
 */
const char *kmr_ctl_disk_uses(const struct kmr_ctl_disk *disk,
                              const struct kmr_ctl_disk *image);

/*
 * Points the disk and its element at the file or block device `path`, without
 * backing images. A NULL `format` keeps the format.
 */
void kmr_ctl_disk_set_source(struct kmr_ctl_disk *disk,
                             enum kmr_ctl_disk_kind kind, const char *path,
                             const char *format);

#endif
