/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_STORAGE_MODE_H
#define KMR_KEMARICTL_DEFINE_STORAGE_MODE_H

/* Chooses the storage mode of a new VM, if the user has not given one. */

#include "kemarictl/disk/domain.h"
#include "kemarictl/vm/definition.h"

/*
 * Returns REPLICATED, unless all writable disks of the domain are known to be
 * on a network or a cluster storage. Then it is RESERVED, in which the storage
 * lets only the primary write, if they are all RBD images, and otherwise
 * SHARED. The call blocks.
 */
enum kmr_ctl_storage kmr_ctl_storage_mode_choose(
    const struct kmr_ctl_domain *domain);

/* Returns the absolute path of a local image, even of a volume, or NULL. */
const char *kmr_ctl_storage_mode_find_path(const struct kmr_ctl_disk *disk);

#endif
