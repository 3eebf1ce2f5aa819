/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_CHECKSUM_H
#define KMR_KEMARICTL_DEFINE_CHECKSUM_H

/*
 * Kemari does not replicate read-only disks, ISO images, or the backing images
 * of a shared disk. If the hosts' copies differ, a takeover changes what the
 * guest reads. So these functions compare the files. They only warn of a host
 * that is offline or has no copy. They also refuse a shared disk that is
 * another one on some host. They block, and follow error.h.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/definition.h"

/* Compares one file on `hosts`, which is a list from nodes.h. */
kmr_err kmr_ctl_checksum_compare_file(const char **hosts, const char *path);

/* Compares the images of a <disk> for the VM that has `definition`. */
kmr_err kmr_ctl_checksum_compare_disk(
    const char **hosts, const struct kmr_ctl_definition *definition,
    xmlNode *disk);

/*
 * Compares all images of `definition` that the optional `old` has not compared.
 */
kmr_err kmr_ctl_checksum_compare(const char **hosts,
                                 const struct kmr_ctl_definition *definition,
                                 const struct kmr_ctl_definition *old);

#endif
