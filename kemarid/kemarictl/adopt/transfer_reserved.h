/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_RESERVED_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_RESERVED_H

/* The steps of `adopt` and `release` for reserved disks. See error.h. */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/transfer.h"

/*
 * Lets plain libvirt write again. Pacemaker must have reported the resource as
 * stopped, because each former owner is then stopped or fenced.
 */
kmr_err kmr_ctl_transfer_reserved_release(
    const xmlNode *config, const struct kmr_ctl_transfer *transfer);

#endif
