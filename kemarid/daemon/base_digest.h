/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_BASE_DIGEST_H
#define KMR_DAEMON_BASE_DIGEST_H

/*
 * This module knows the content of base images and other read-only images. A
 * few child processes hash them for all VMs, once for each stamp.
 */

#include <stdint.h>

#include <glib.h>

#include "daemon/context.h"

/* Reads the stored digests, which may block. */
void kmr_base_digest_start(struct kmr_daemon *daemon);

/*
 * Returns the digest of the file that has or had `stamp` (storage/imagewatch.h)
 * at `path`, or "" if that cannot be found out. The text is valid until the
 * loop runs again. NULL means that the caller has to ask again, about every
 * second: the hashing ends when nobody asks any more.
 */
const char *kmr_base_digest_get(struct kmr_daemon *daemon, const char *path,
                                uint64_t stamp);

/* Returns a new array of the uint64_t stamps whose content has `digest`. */
GArray *kmr_base_digest_stamps(const struct kmr_daemon *daemon,
                               const char *digest);

/* Returns for how long the result for `stamp` has been "". */
uint64_t kmr_base_digest_failed_ms(const struct kmr_daemon *daemon,
                                   uint64_t stamp);

/* Returns a number that grows with each new result. */
unsigned kmr_base_digest_serial(const struct kmr_daemon *daemon);

/* Kills the child processes, and frees the results. */
void kmr_base_digest_stop(struct kmr_daemon *daemon);

#endif
