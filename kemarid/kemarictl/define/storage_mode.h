/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_STORAGE_MODE_H
#define KMR_KEMARICTL_DEFINE_STORAGE_MODE_H

/* Chooses the storage mode of a new VM, if the user has not given one. */

#include <limits.h>

#include <libxml/tree.h>

#include "kemarictl/vm/definition.h"

/*
 * Returns replicated, unless all writable disks of the domain are known to be
 * on a network or a cluster storage. The call blocks.
 */
enum kmr_ctl_storage kmr_ctl_storage_mode_choose(xmlDoc *domain);

/* Gets the local path of a <disk> or <backingStore>, even of a volume. */
bool kmr_ctl_storage_mode_find_path(const xmlNode *disk,
                                    char ret_path[PATH_MAX]);

#endif
