/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_PROVISION_LVM_H
#define KMR_KEMARICTL_DEFINE_PROVISION_LVM_H

/* The part of kmr_ctl_provision() for raw replicas on logical volumes. */

#include <stdbool.h>

#include <jansson.h>

#include "kemarictl/util/error.h"

struct kmr_ctl_provision_lvm {
    const char *path;
    const json_t *size; /* the disk's entry in `sizes` (provision_node.h) */
    json_t *claimed;    /* the bytes that the disks so far need, by space */
    bool is_source, grow, apply;
};

/*
 * If `path` is a logical volume, adds its "group", "name" and "pool" to `size`,
 * and corrects the "room". Returns 0, or -errno and a message.
 */
kmr_err kmr_ctl_provision_lvm_measure(const char *path, json_t *size);

/*
 * Checks, creates or extends this node's volume. Returns 1 and an optional
 * action to print, 0 if it is to be checked like any other block device, or
 * -errno and a message. Free `ret_text` with g_free().
 */
int kmr_ctl_provision_lvm(const struct kmr_ctl_provision_lvm *disk,
                          char **ret_text);

#endif
