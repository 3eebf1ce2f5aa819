/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_PROVISION_LVM_H
#define KMR_KEMARICTL_DEFINE_PROVISION_LVM_H

/* The part of kmr_ctl_provision() for raw replicas on logical volumes. */

#include "kemarictl/define/provision_node.h"

struct kmr_ctl_provision_lvm {
    const char *path;
    const struct kmr_info_disk_size *size;
    json_t *claimed; /* the bytes that the disks so far need, by space */
    bool is_source, grow, apply;

    /* These are the results. */
    bool provided;      /* It needs no check like any other block device. */
    const char *action; /* a line to print, or NULL */
};

/* If `path` is a logical volume, sets its names, and corrects the `room`. */
kmr_err kmr_ctl_provision_lvm_measure(const char *path,
                                      struct kmr_info_disk_size *size);

/* Checks, creates or extends this node's volume. */
kmr_err kmr_ctl_provision_lvm(struct kmr_ctl_provision_lvm *disk);

#endif
