/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_ALIAS_H
#define KMR_KEMARICTL_DISK_ALIAS_H

/*
 * Finds keys that all names of one image have in common on this node. The calls
 * block for a few seconds at most, and then go by the name.
 */

#include "kemarictl/disk/disk.h"

/*
 * Returns a scratch value, whatever links and mounts lead to the file or the
 * device. A missing file is known by its directory.
 */
const char *kmr_ctl_alias_of_path(const char *path);

/* Returns the keys of a network disk, for g_strfreev(). */
char **kmr_ctl_alias_of_export(const struct kmr_ctl_disk *image);

#endif
