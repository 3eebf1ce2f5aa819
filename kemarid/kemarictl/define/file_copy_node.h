/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_FILE_COPY_NODE_H
#define KMR_KEMARICTL_DEFINE_FILE_COPY_NODE_H

/*
 * The nodes' part of file_copy.h. A request names the "path", the
 * nodes "from" and "to", and a "step":
 *
 *   offer    The sender reports the file's "bytes", "room", "mode" and "stamp",
 *            and its "addresses" and a free "port". Later steps have these.
 *   check    The receiver checks its directory.
 *   chunk    Both pass "length" bytes at "offset" into a hidden draft, with the
 *            "key", and report the "sha256" of what is on their storage. The
 *            receiver identifies the "draft" for the later steps.
 *   commit   The receiver gives the draft its name, unless that exists.
 *   abort    The receiver deletes the draft.
 */

#include <jansson.h>

/* Runs the task. After a failure, the new result has an "error". */
json_t *kmr_ctl_file_copy_node(const char *node, const json_t *request);

#endif
