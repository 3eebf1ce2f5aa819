/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_REPLICA_INSPECT_H
#define KMR_KEMARICTL_DISK_REPLICA_INSPECT_H

/*
 * Compares the images that a definition names with those that the replica's
 * history records (replica_images.h), so that kemarid neither boots from nor
 * overwrites data that it does not know. The functions block.
 */

#include "common/info.h"
#include "core/replica.h"
#include "kemarictl/disk/replica_history.h"

struct kmr_ctl_inspection {
    struct kmr_ctl_image *found, *recorded;
    struct kmr_ctl_restore_mark restore;
    bool exclusive;  /* An image that a QEMU has locked is an error. */
    bool only_looks; /* A missing TPM state image is left out, not created. */
    /* These are the results. */
    const char *changed_path; /* of the image that is worst off, or NULL */
    const char *locked_path;  /* of an image that a process uses, or NULL */
};

/*
 * Gives `domain` its TPM state image, lists its images and those of `history`,
 * and sets `replica->defined_vm`.
 */
kmr_err kmr_ctl_replica_inspect_begin(
    struct kmr_ctl_inspection *inspection, struct kmr_ctl_domain *domain,
    const struct kmr_ctl_replica_history *history, struct kmr_replica *replica);

/*
 * Stamps the images that were found, and fills in `replica` except for `meta`
 * and `defined_vm`. If an image cannot be used, only `change` is set.
 */
kmr_err kmr_ctl_replica_inspect(struct kmr_ctl_inspection *inspection,
                                struct kmr_replica *replica);

/*
 * Says how each image differs from its record, also after an inspection that
 * has failed. Returns a new array of struct kmr_info_image.
 */
json_t *kmr_ctl_replica_inspect_findings(
    const struct kmr_ctl_inspection *inspection);

#endif
