/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_FILE_COPY_NODE_H
#define KMR_KEMARICTL_DEFINE_FILE_COPY_NODE_H

/*
 * The nodes' part of file_copy.h. These are the steps:
 *
 *   offer    The sender describes the file, and names a free port.
 *   check    The receiver checks its directory.
 *   chunk    Both pass `length` bytes at `offset` into a hidden draft, and
 *            report the `sha256` of what is on their storage.
 *   commit   The receiver gives the draft its name, unless that exists.
 *   abort    The receiver deletes the draft.
 */

#include "kemarictl/vm/task.h"

/* A node reports each of these once, and the later requests repeat it. */
#define KMR_CTL_COPY_REPLY(X, OPTIONAL)                                    \
    OPTIONAL(bytes, INT)                                                   \
    OPTIONAL(room, INT)                                                    \
    OPTIONAL(mode, INT)                                                    \
    OPTIONAL(stamp, TEXT) /* of the file (imagewatch.h), in hexadecimal */ \
    OPTIONAL(addresses, TEXT)                                              \
    OPTIONAL(port, INT)                                                    \
    OPTIONAL(draft, TEXT) /* the draft's ID, likewise */                   \
    OPTIONAL(sha256, TEXT)

#define KMR_CTL_COPY_REQUEST(X, OPTIONAL) \
    X(step, TEXT)                         \
    X(path, TEXT)                         \
    X(from, TEXT)                         \
    X(to, TEXT)                           \
    X(key, TEXT)                          \
    X(offset, INT)                        \
    X(length, INT)                        \
    KMR_CTL_COPY_REPLY(X, OPTIONAL)

KMR_CTL_TASK_DECLARE(copy, KMR_CTL_COPY_REQUEST, KMR_CTL_COPY_REPLY);

#endif
