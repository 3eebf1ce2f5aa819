/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_FILE_COPY_H
#define KMR_KEMARICTL_DEFINE_FILE_COPY_H

/* Copies a read-only file, such as a base image, to a host that lacks it. */

#include "kemarictl/util/error.h"

/*
 * Copies `path` between two nodes over a replication link, and prints the
 * progress. The copy gets its name only when it is verified, and never replaces
 * a file. Without `apply`, this only checks. It gets a scratch line about the
 * outcome. It blocks, works on any node, and follows error.h.
 */
kmr_err kmr_ctl_file_copy(const char *path, const char *from, const char *to,
                          bool apply, const char **ret_line);

#endif
