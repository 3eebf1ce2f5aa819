/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_RESERVED_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_RESERVED_H

/* The steps of `adopt` and `release` for reserved disks. See error.h. */

#include "kemarictl/vm/transfer.h"

/*
 * Returns true if all writable disks are RBD images, for which a reservation
 * needs no set-up. Shared UEFI variables could not be reserved.
 */
bool kmr_ctl_transfer_reserved_is_default(const char *xml);

/*
 * Lets plain libvirt write again. Pacemaker must have reported the resource as
 * stopped, because each former owner is then stopped or fenced.
 */
int kmr_ctl_transfer_reserved_release(const struct kmr_ctl_transfer *transfer,
                                      char **ret_error);

#endif
