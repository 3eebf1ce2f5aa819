/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_PATHPROBE_H
#define KMR_STORAGE_PATHPROBE_H

/* Tests this node's path to a disk again and again, in a thread. */

#include <stdbool.h>
#include <stdint.h>

struct kmr_pathprobe;

enum kmr_pathprobe_state {
    KMR_PATHPROBE_WORKS,
    KMR_PATHPROBE_HANGS, /* The test may only be at the end of a long queue. */
    KMR_PATHPROBE_FAILS
};

/* `done` is called after each test. The thread may outlive its probe. */
struct kmr_pathprobe_listener {
    void (*done)(void *user);
    void *user;
};

/*
 * `target` is a path, or a list of URIs such as "nbd://HOST:PORT/EXPORT" that
 * are separated by spaces. A device or a file must be readable, and the file
 * system of a directory must answer. Of the servers, one must accept a
 * connection. With `reads_nbd`, an NBD server must also complete a read.
 * `listener` must never be freed.
 */
struct kmr_pathprobe *kmr_pathprobe_new(
    const char *target, bool reads_nbd,
    struct kmr_pathprobe_listener *listener);

/* Does not wait for the thread. */
void kmr_pathprobe_free(struct kmr_pathprobe *probe);

/*
 * Starts a test if one is due. Returns true if one has passed that began after
 * the monotonic time `since_us`. Unless that is 0, one is due until then.
 */
bool kmr_pathprobe_poll(struct kmr_pathprobe *probe, uint64_t since_us);

/* Returns the state at the last poll. */
enum kmr_pathprobe_state kmr_pathprobe_state(const struct kmr_pathprobe *probe);

/*
 * Returns when the target was last seen to work off a queue, or 0 for never:
 * its block device has completed a write since the previous call, or a test
 * has passed that took seconds. Call it at least every second while it matters.
 */
uint64_t kmr_pathprobe_progress_ms(struct kmr_pathprobe *probe);

#endif
