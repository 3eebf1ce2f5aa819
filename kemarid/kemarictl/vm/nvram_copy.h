/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_NVRAM_COPY_H
#define KMR_KEMARICTL_VM_NVRAM_COPY_H

/*
 * Each node's copy of the UEFI variables of a VM with shared or reserved disks,
 * in /var/lib/kemari/VM.nvram. It is an image (disk/nvram_file.h) with a label:
 *
 *   "uuid"        that of the VM
 *   "generation"  that of the ownership record when the copy was made
 *   "serial"      counts the copies, also within a generation
 *   "owner"       the node whose file is the original, or "" if unknown
 *   "path"        that file; absent if unknown
 *   "shared"      whether it is on a shared file system; absent if unknown
 *   "digest"      that of the image; "" if there is no file yet, and absent if
 *                 the file could not be copied
 *   "nodes"       an object whose keys are the nodes that keep such copies
 */

#include <jansson.h>

#define KMR_CTL_NVRAM_COPY_DIR KMR_LOCALSTATEDIR "/lib/kemari"

/* An image travels in pieces of this many characters. */
#define KMR_CTL_NVRAM_PIECE (160u * 1024)

/* Returns true if the label `a` is older than `b`. NULL is the oldest. */
bool kmr_ctl_nvram_copy_is_older(const json_t *a, const json_t *b);

/*
 * Runs the task "nvram" on `node`. The request has "vm", and "op" is one of:
 *
 *   "survey"  Gets the "label", and the "digest" of an optional "path".
 *   "read"    Gets the "piece" at "offset" of the file "path", or else of the
 *             copy, with the "size" and "digest" of the whole image.
 *   "store"   Takes the "piece" at "offset". The last one has the "label". It
 *             replaces only an older copy, unless "force" is set.
 *
 * The new result is one for kmr_ctl_nodes_run_on(), with JSON as its output.
 */
json_t *kmr_ctl_nvram_copy_node(const char *node, const json_t *request);

#endif
