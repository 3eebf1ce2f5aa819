/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_REPLICA_IMAGES_H
#define KMR_KEMARICTL_DISK_REPLICA_IMAGES_H

/*
 * Detects whether the disk images of a replica were modified or replaced while
 * Kemari was not using them, for example by restoring a backup. To that end,
 * each image has a stamp: a hash of its file attributes, or of sample blocks
 * for a block device. See docs/design/disks.md.
 *
 * A list of images is a JSON object. `recorded` is the list in the replica's
 * metadata, and `found` is the list from the current domain XML. The keys are
 * disk targets ("vda"), backing images ("vda[1]") and "nvram". Each value has:
 *
 *   kind     "disk", "base", "nvram", or "dropped" for a former disk
 *   path     the path in the XML; a disk also has a "format"
 *   id       the file's identity (struct kmr_imagestat); 0 if it is missing
 *   stamp    the stamp; absent if it could not be taken when QEMU exited
 *   mtime    the mtime at the last stamp (ns); an earlier one is a rollback
 *   empty    whether the disk had no data when it was inspected
 *   in_use   only in `found`: present if a process had the disk's write lock
 *   crashed  after a crash: the latest ctime that QEMU can have caused (ns)
 *   moved    if the image had left its path: the latest such mtime (ns)
 *
 * All functions block. One that returns false has put a message in `ret_why`.
 *
 * A replica is this node's copy of a VM's disks, and a resync overwrites it
 * with the data of the node that runs the guest. replica_store.c calls these
 * functions, so that kemarid neither boots from nor overwrites data that it
 * does not know.
 */

#include <limits.h>

#include <jansson.h>
#include <libxml/tree.h>

#include "core/replica.h"
#include "hypervisor/domxml.h"
#include "storage/image.h"

/* This XPath selects the files of a <domain> that a host can get as copies. */
#define KMR_CTL_READ_ONLY_FILES                                          \
    "(devices/disk[readonly or @device='cdrom' or @device='floppy']"     \
    "/source/@file | "                                                   \
    "devices/disk//backingStore/source/@file | os/kernel | os/initrd | " \
    "os/acpi/table)"

/*
 * Gets the local path in the <source> of `node`, such as a <disk>. Returns
 * false if there is none.
 */
bool kmr_ctl_replica_images_source_path(const xmlNode *node,
                                        char ret_path[PATH_MAX]);

/*
 * Adds the images of `dom` to `list`, without stamps. Fails if a writable disk
 * is not a local, unshared file or block device.
 */
bool kmr_ctl_replica_images_from_domain(const struct kmr_domxml *dom,
                                        json_t *list,
                                        char ret_why[KMR_IMAGE_WHY_MAX]);

/* Returns the path of the UEFI variables of `dom` to g_free(), or NULL. */
char *kmr_ctl_replica_images_nvram(const struct kmr_domxml *dom);

/* Updates the stamps of the images that the running QEMU has written to. */
void kmr_ctl_replica_images_refresh(json_t *recorded);

/*
 * Makes the disks in `recorded` those in `live`, the list of the running QEMU,
 * after a hotplug.
 */
void kmr_ctl_replica_images_follow(json_t *recorded, json_t *live);

/* Takes the final stamps, right after QEMU has exited. */
void kmr_ctl_replica_images_close(json_t *recorded);

/*
 * Drops the stamps because QEMU's exit was not observed, and records that it
 * wrote nothing after `until_ns` (since 1970).
 */
void kmr_ctl_replica_images_mark_crashed(json_t *recorded, uint64_t until_ns);

/*
 * Stamps the crashed or moved images whose timestamps show that only QEMU has
 * modified them.
 */
void kmr_ctl_replica_images_recover_stamps(json_t *recorded);

/*
 * Stamps `found`, compares it with `recorded`, and fills in `replica` except
 * for `meta` and `defined_vm`. On success, `ret_why` receives the path of a
 * changed image, if any. With `exclusive`, an image that a QEMU has locked is
 * an error.
 */
bool kmr_ctl_replica_images_inspect(json_t *found, json_t *recorded,
                                    bool exclusive, struct kmr_replica *replica,
                                    char ret_why[KMR_IMAGE_WHY_MAX]);

/*
 * Adds the disks that were removed from the XML to `found`, as "dropped".
 * Otherwise such a disk could return as a new, empty one, and replace the data
 * that another node still has.
 */
void kmr_ctl_replica_images_keep_dropped(json_t *found, json_t *recorded);

/*
 * Returns true if the images can receive a resync of the primary's disks. A
 * resync that runs out of space would destroy the old replica for nothing.
 * `sizes` has ",TARGET=BYTES" for each disk, from kmr_domxml_allocations().
 */
bool kmr_ctl_replica_images_fit(json_t *found, const char *sizes,
                                char ret_why[KMR_IMAGE_WHY_MAX]);

/* Returns the stamp that the image `path` has now. */
uint64_t kmr_ctl_replica_images_stamp(const char *path);

#endif
