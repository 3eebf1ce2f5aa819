/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_DIGEST_H
#define KMR_KEMARICTL_DISK_DIGEST_H

/* Computes and remembers SHA-256 digests of files. The functions block. */

#include <stdint.h>
#include <sys/types.h>

/*
 * Hashes up to `bytes` at `offset`, as they are on the storage. Returns 0 and a
 * text to g_free(), or -errno.
 */
int kmr_ctl_digest_range(int fd, off_t offset, off_t bytes, char **ret_text);

/*
 * Returns true if `kemarictl digest` has found the same content in the files
 * with these stamps (storage/imagewatch.h).
 */
bool kmr_ctl_digest_equal(uint64_t stamp, uint64_t other);

#endif
