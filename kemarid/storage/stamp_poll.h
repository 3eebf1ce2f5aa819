/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_STAMP_POLL_H
#define KMR_STORAGE_STAMP_POLL_H

/*
 * Follows the stamps (imagewatch.h) of read-only images in a thread, because
 * their storage may hang. A path may have got another file since a QEMU opened
 * it, so the file that this QEMU has open counts.
 */

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct kmr_stamped {
    const char *path;
    char elsewhere[48]; /* the open file in /proc, if `path` is another one */
    uint64_t stamp;     /* It changes with the content. 0 after an error. */
    int err;            /* 0 or -errno */
    bool device;
    bool settled; /* The last examination has found no change. */
};

struct kmr_stamp_poll;

/*
 * `paths` ends with NULL, and is copied. `qemu` may be 0. A write can bypass a
 * block device, so `salt` is part of its stamp: a new one voids the old stamps.
 */
struct kmr_stamp_poll *kmr_stamp_poll_new(const char *const *paths, pid_t qemu,
                                          uint64_t salt);

/*
 * Says that the file with `stamp` has the guest's content for the path number
 * `index`. That finds an open file which has lost its name. Call this only
 * before the first examination.
 */
void kmr_stamp_poll_add_known(struct kmr_stamp_poll *poll, unsigned index,
                              uint64_t stamp);

/* Does not wait for the thread. NULL is allowed. */
void kmr_stamp_poll_free(struct kmr_stamp_poll *poll);

/* Starts an examination, unless one runs. */
void kmr_stamp_poll_next(struct kmr_stamp_poll *poll);

/* Waits for it as kmr_job_wait() does, and returns true if it has ended. */
bool kmr_stamp_poll_wait(struct kmr_stamp_poll *poll, uint32_t timeout_ms);

/*
 * Returns the latest results at once, up to one without a path. Returns NULL
 * during the first examination, until that counts as hung.
 */
const struct kmr_stamped *kmr_stamp_poll_results(struct kmr_stamp_poll *poll);

#endif
