/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_REPLICA_IMAGES_H
#define KMR_KEMARICTL_DISK_REPLICA_IMAGES_H

/*
 * The images of a replica, which is this node's copy of a VM's disks. Each has
 * a stamp: a hash of its file attributes, or of sample blocks for a device. It
 * reveals a change while Kemari was not using the image (docs/design/disks.md).
 *
 * `recorded` is the list in the replica's history, and `found` is the list from
 * the present domain XML. A list is a scratch value (scratch.h), and NULL is an
 * empty one. A function that looks at an image blocks.
 */

#include <limits.h>

#include <jansson.h>

#include "kemarictl/disk/domain.h"
#include "storage/image.h"
#include "storage/imagewatch.h"

enum kmr_ctl_image_kind {
    KMR_CTL_IMAGE_DROPPED, /* a former disk, with the path "" */
    KMR_CTL_IMAGE_DISK,
    KMR_CTL_IMAGE_BASE,
    KMR_CTL_IMAGE_NVRAM,
};

struct kmr_ctl_image {
    const char *name; /* a target ("vda"), its base ("vda[1]"), or "nvram" */
    enum kmr_ctl_image_kind kind;
    const char *path;
    const char *format;   /* "" unless it is a disk */
    uint64_t id;          /* as in struct kmr_imagestat; 0 if it is missing */
    const char *identity; /* the same for people, or "" */
    bool stamped;         /* It is false if QEMU's exit has left no stamp. */
    uint64_t stamp;
    uint64_t mtime_ns;   /* at the last stamp; an earlier one is a rollback */
    uint64_t crashed_ns; /* after a crash, the latest ctime of QEMU's writes */
    uint64_t moved_ns;   /* if it had left its path, the latest such mtime */
    bool empty;          /* The disk had no data when it was inspected. */
    struct kmr_ctl_image *next;
};

/* Declares `image`, and loops over `list`. */
#define KMR_CTL_EACH_IMAGE(image, list) \
    for (struct kmr_ctl_image *image = (list); image; image = image->next)

/* This XPath selects the files of a <domain> that a host can get as copies. */
#define KMR_CTL_READ_ONLY_FILES                                          \
    "(devices/disk[readonly or @device='cdrom' or @device='floppy']"     \
    "/source/@file | "                                                   \
    "devices/disk//backingStore/source/@file | os/kernel | os/initrd | " \
    "os/acpi/table)"

/* ---- Lists ---- */

/*
 * Gets the images of `domain`, without stamps. Fails if a writable disk is not
 * a local, unshared file or block device.
 */
kmr_err kmr_ctl_replica_images_of(const struct kmr_ctl_domain *domain,
                                  struct kmr_ctl_image **ret_list);

/* These convert the stored object, whose keys are the names. */
struct kmr_ctl_image *kmr_ctl_replica_images_read(json_t *object);
json_t *kmr_ctl_replica_images_write(struct kmr_ctl_image *list);

/* Returns the image with this name, or NULL. */
struct kmr_ctl_image *kmr_ctl_replica_images_find(struct kmr_ctl_image *list,
                                                  const char *name);

/* Returns true for a disk that `list` lacks, and for its backing images. */
bool kmr_ctl_replica_images_lack_disk(struct kmr_ctl_image *list,
                                      const struct kmr_ctl_image *image);

/*
 * Adds the disks that were removed from the XML to `found`, as dropped ones.
 * Otherwise such a disk could return as a new, empty one, and replace the data
 * that another node still has.
 */
void kmr_ctl_replica_images_keep_dropped(struct kmr_ctl_image **found,
                                         struct kmr_ctl_image *recorded);

/* ---- Stamps ---- */

/*
 * Gives `image` the stamp of `path`, whose present status is `status`. With
 * `flush`, it calls fsync(2) first: QEMU's fdatasync(2) does not persist the
 * mtime, so a power failure could otherwise make the image look changed.
 */
void kmr_ctl_replica_images_stamp_at(struct kmr_ctl_image *image,
                                     const char *path,
                                     struct kmr_imagestat status, bool flush);

/* Returns the stamp that the image `path` has now. */
uint64_t kmr_ctl_replica_images_stamp(const char *path);

/* Continues the FNV-1a `hash` with all stamps. */
uint64_t kmr_ctl_replica_images_hash(struct kmr_ctl_image *list, uint64_t hash);

/*
 * Returns the path that a recorded image has now, or NULL. The search covers
 * its directory, where a file is moved aside, and devices swap their names.
 */
const char *kmr_ctl_replica_images_locate(const struct kmr_ctl_image *image);

/* Updates the stamps of the images that the running QEMU has written to. */
void kmr_ctl_replica_images_refresh(struct kmr_ctl_image *recorded);

/* Makes the recorded disks those of the running QEMU, after a hotplug. */
void kmr_ctl_replica_images_follow(struct kmr_ctl_image **recorded,
                                   struct kmr_ctl_image *live);

/* Takes the final stamps, right after QEMU has exited. */
void kmr_ctl_replica_images_close(struct kmr_ctl_image *recorded);

/*
 * Drops the stamps because QEMU's exit was not observed, and records that it
 * wrote nothing after `until_ns` (since 1970).
 */
void kmr_ctl_replica_images_mark_crashed(struct kmr_ctl_image *recorded,
                                         uint64_t until_ns);

/*
 * Stamps the crashed or moved images whose timestamps show that only QEMU has
 * modified them.
 */
void kmr_ctl_replica_images_recover_stamps(struct kmr_ctl_image *recorded);

#endif
