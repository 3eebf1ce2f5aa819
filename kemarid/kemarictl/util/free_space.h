/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_FREE_SPACE_H
#define KMR_KEMARICTL_UTIL_FREE_SPACE_H

/*
 * A full file system stops each guest that has an image on it. So a backup or a
 * restore leaves 1 GiB free, or 5 % of a small file system.
 */

#include <stdint.h>

#include "kemarictl/util/error.h"

/*
 * Returns 0 if `bytes` more may be written to the file system of `path`, or if
 * `path` is neither a file nor a directory. Otherwise returns -ENOSPC, and a
 * message to g_free() that calls the path `name`. This may block.
 */
kmr_err kmr_ctl_free_space_check(const char *path, const char *name,
                                 uint64_t bytes);

#endif
