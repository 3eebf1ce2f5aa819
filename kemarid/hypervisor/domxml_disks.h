/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_DOMXML_DISKS_H
#define KMR_HYPERVISOR_DOMXML_DISKS_H

/*
 * Matches a domain's disks between the primary's and the standby's node.
 *
 * A path such as /dev/sdb may name different disks on two nodes, and a takeover
 * would destroy the wrong one. So the primary's node adds the identifiers of
 * its block devices to the XML that it sends, and the standby's node compares
 * them. The engine checks image files itself, with a lock.
 *
 * The standby is started from that XML. With replicated disks, each node has
 * its own copy of the images, a replica, so the standby's node substitutes its
 * own paths. The engine is Kemari's code in QEMU.
 */

#include <stddef.h>

#include "hypervisor/domxml.h"
#include "storage/shareddisk.h"

/*
 * Gets a block device's identifier and size. `sys` is the mount point of sysfs,
 * or NULL for /sys. This is kmr_shareddisk_find(), except in tests.
 */
typedef int (*kmr_disk_find_fn)(const char *path, const char *sys,
                                struct kmr_shareddisk *ret_disk);

/* Returns the bytes that the file of a disk occupies, or 0 for a device. */
typedef uint64_t (*kmr_disk_allocation_fn)(const char *target,
                                           const void *user);

/*
 * Adds the identifier and size of each block device to the metadata of a live
 * XML. For replicated disks it also adds each writable image's `allocation`,
 * and the text `sizes` (kemarictl/disk/image_size.h), which is otherwise NULL.
 * Returns 0 or -errno. The caller must free() `*ret_text`.
 */
int kmr_domxml_annotate_disks(const char *xml, kmr_disk_find_fn find,
                              const char *sizes,
                              kmr_disk_allocation_fn allocation,
                              const void *user, char **ret_text);

/* Returns those allocated sizes as ",vda=BYTES,vdb=BYTES", followed by
 * `sizes`. Free the result with g_free(). */
char *kmr_domxml_allocations(const struct kmr_domxml *dom);

/* Compares the annotated block devices with this node's. Returns 0, or -ESTALE
 * and a message about the first difference in `ret_why`. */
int kmr_domxml_compare_disks(const struct kmr_domxml *dom,
                             kmr_disk_find_fn find, char *ret_why, size_t size);

struct _xmlNode;

/* Returns true for a <disk> that is not read-only, a CD-ROM or a floppy. */
bool kmr_domxml_is_writable(const struct _xmlNode *disk);

/* Returns the writable <disk> that follows `after`, or the first one if `after`
 * is NULL. Returns NULL at the end. */
struct _xmlNode *kmr_domxml_next_writable(const struct kmr_domxml *dom,
                                          const struct _xmlNode *after);

/*
 * Points the primary's XML `dom` at this node's replicas. The source and format
 * of each writable disk, and the <nvram>, are copied from `local`. Returns 0,
 * or -ENOENT and a message in `ret_why` if `local` lacks a disk.
 */
int kmr_domxml_use_local_disks(struct kmr_domxml *dom,
                               const struct kmr_domxml *local, char *ret_why,
                               size_t size);

/*
 * Lists the writable disks in the result of kmr_domxml_derive() for
 * kemari-reserve(8), one per line. Returns 0 and a list that the caller must
 * g_free(), or -errno and a message in `ret_why`.
 */
int kmr_domxml_reservable(const char *xml, char **ret_list, char *ret_why,
                          size_t size);

/*
 * Returns one <disk>'s line of that list to g_free(), or NULL if the storage
 * cannot reserve such a disk for one writer.
 */
char *kmr_domxml_reservable_disk(const struct _xmlNode *disk);

#endif
