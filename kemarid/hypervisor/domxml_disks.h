/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_DOMXML_DISKS_H
#define KMR_HYPERVISOR_DOMXML_DISKS_H

/*
 * Is a block device the same disk on two nodes? A name like /dev/sdb says
 * nothing about that, and a guest that goes on with another disk destroys it.
 * The primary's node adds to the domain's XML what its disks are, and the
 * standby's compares. Files are compared by the engine, by a lock.
 */

#include <stddef.h>

#include "hypervisor/domxml.h"
#include "storage/shareddisk.h"

/* kmr_shareddisk_find(), or a test's own. */
typedef int (*kmr_disk_find_fn)(const char *path, const char *sys,
                                struct kmr_shareddisk *ret_disk);

/* XML as libvirt gives it, with the identifiers of this node's disks, and the
 * room that own disks take. 0 or -errno; free() *ret_text. */
int kmr_domxml_annotate_disks(const char *xml, kmr_disk_find_fn find,
                              bool replicated, char **ret_text);

/* That room, as ",vda=BYTES,vdb=BYTES". For g_free(). */
char *kmr_domxml_allocations(const struct kmr_domxml *dom);

/* 0, or -ESTALE: `ret_why` says in a line which disk is another one here. */
int kmr_domxml_compare_disks(const struct kmr_domxml *dom,
                             kmr_disk_find_fn find, char *ret_why, size_t size);

struct _xmlNode;
bool kmr_domxml_is_writable(const struct _xmlNode *disk);
/* The next <disk> that the guest can write to; `after` NULL: the first one. */
struct _xmlNode *kmr_domxml_next_writable(const struct kmr_domxml *dom,
                                          const struct _xmlNode *after);

/* Own disks: `dom` gets the path and format of each writable disk, and its
 * <nvram>, from `ours`.
 * 0, or -ENOENT: `ret_why` names a disk that `ours` lacks. */
int kmr_domxml_use_local_disks(struct kmr_domxml *dom,
                               const struct kmr_domxml *ours, char *ret_why,
                               size_t size);

/* Reserved disks: the writable ones of a derived XML as kemari-reserve(8) names
 * them, a line each. 0, or -errno and `ret_why`. g_free() *ret_list. */
int kmr_domxml_reservable(const char *xml, char **ret_list, char *ret_why,
                          size_t size);

#endif
