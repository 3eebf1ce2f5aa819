/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_NVRAM_COPY_H
#define KMR_KEMARICTL_VM_NVRAM_COPY_H

/*
 * Each node's copy of the UEFI variables of a VM with shared or reserved disks,
 * in /var/lib/kemari/VM.nvram. It is an image (disk/nvram_file.h) with a label.
 */

#include "kemarictl/vm/task.h"

#define KMR_CTL_NVRAM_COPY_DIR KMR_LOCALSTATEDIR "/lib/kemari"

/* An image travels in pieces of this many characters. */
#define KMR_CTL_NVRAM_PIECE (160u * 1024)

/* The digest is "" if there is no file yet, and absent if it was not copied. */
#define KMR_CTL_NVRAM_LABEL(X, OPTIONAL)                                     \
    X(uuid, TEXT)          /* that of the VM */                              \
    X(generation, INT)     /* that of the ownership record at the copy */    \
    X(serial, INT)         /* counts the copies, also within a generation */ \
    X(owner, TEXT)         /* the node whose file is the original, or "" */  \
    X(nodes, KEYS)         /* those that keep such copies */                 \
    OPTIONAL(path, TEXT)   /* the owner's file */                            \
    OPTIONAL(shared, BOOL) /* It is on a shared file system. */              \
    OPTIONAL(digest, TEXT)
KMR_INFO_TYPE(nvram_label, KMR_CTL_NVRAM_LABEL);

/* Returns true if `a` is older than `b`. An absent label is the oldest. */
bool kmr_ctl_nvram_copy_is_older(const struct kmr_info_nvram_label *a,
                                 const struct kmr_info_nvram_label *b);

/*
 * The `op` is one of:
 *
 *   survey  Gets the `label`, and the `digest` of an optional `path`.
 *   read    Gets the `piece` at `offset` of the file `path`, or else of the
 *           copy, with the `size` and `digest` of the whole image.
 *   store   Takes the `piece` at `offset`. The last one has the `label`. It
 *           replaces only an older copy, unless `force` is set.
 */
#define KMR_CTL_NVRAM_REQUEST(X, OPTIONAL) \
    X(op, TEXT)                            \
    X(vm, TEXT)                            \
    X(path, TEXT)                          \
    X(offset, INT)                         \
    X(piece, TEXT)                         \
    X(force, BOOL)                         \
    OPTIONAL(label, OBJECT(nvram_label))
#define KMR_CTL_NVRAM_REPLY(X, OPTIONAL) \
    X(digest, TEXT)                      \
    X(size, INT)                         \
    X(piece, TEXT)                       \
    OPTIONAL(label, OBJECT(nvram_label))
KMR_CTL_TASK_DECLARE(nvram, KMR_CTL_NVRAM_REQUEST, KMR_CTL_NVRAM_REPLY);

/* Returns the digest of `image` as a scratch value, or "" for an empty one. */
const char *kmr_ctl_nvram_copy_digest(const char *image);

#endif
