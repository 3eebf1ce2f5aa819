/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_FENCEWATCH_H
#define KMR_CLUSTER_FENCEWATCH_H

/*
 * Reports when Pacemaker's fencer starts and completes fencing a node. Only the
 * actions `reboot` and `off` are reported.
 *
 * A dedicated thread talks to the fencer, because libstonithd blocks. The
 * thread reconnects with back-off and then reads the fencing history, so that
 * no completion is missed. Each completion is reported once. A notification was
 * measured to arrive 5 to 7 ms after the completion.
 *
 * The fencer does not say which device it used. A success counts as power
 * fencing unless it may have come from devices that do not verify a power cut
 * (fence_devices.h). An administrator's confirmation always counts.
 * fence_kemari counts as power fencing: it succeeds only after the target's
 * QEMUs are dead and the node is gone (docs/design/ownership.md).
 *
 * Rules R3 and R4 need to know which boot of a node was fenced, but the fencer
 * knows only names and wall-clock times. So core/group.c records the node's
 * boot ID at the `begins` callback. If the start was not observed:
 *
 *   - Fencing that took only milliseconds applies to the current boot.
 *   - Fencing in progress at connection time (`earlier`) applies to a boot
 *     older than any that this node has seen.
 *   - Fencing known only from the history counts if it completed after this
 *     node saw that boot leave, and no other fencing can have begun before.
 *
 * Safety rules R3 and R4 are defined in docs/design/ownership.md.
 *
 * kemarid needs these reports as proof that a lost node's QEMUs are dead, for
 * example before a standby resumes a guest on shared disks.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_FENCEWATCH_HISTORY_MAX 256 /* completions remembered */

struct kmr_fencewatch;

struct kmr_fence_event {
    char target[256]; /* node name */
    char action[16];  /* "reboot", "off" */
    bool ok;          /* Failures are reported only for the log. */
    bool power;       /* ok, and the target is certainly dead */
    bool history;     /* found in the history; may be old */
    /* The wall-clock time of the completion, or of the notification. */
    uint64_t completed_us;
};

struct kmr_fencewatch_ops {
    void (*connected)(bool up, const char *reason, void *user);
    void (*fenced)(const struct kmr_fence_event *event, void *user);
    /* Fencing of `target` has started; with `earlier`, at an unknown time in
     * the past. Very short operations are missed. May be NULL. */
    void (*begins)(const char *target, bool earlier, void *user);
};

/*
 * Starts the watch without blocking. A process can have only one, because the
 * thread runs GLib's default context. `fabric` lists further fabric fencing
 * devices, separated by spaces or commas. `ops` is copied, and its callbacks
 * run in the event loop. Returns 0 or -errno.
 */
int kmr_fencewatch_start(const char *fabric,
                         const struct kmr_fencewatch_ops *ops, void *user,
                         struct kmr_fencewatch **ret_watch);

/* Suppresses further callbacks, and frees the watch once its thread has exited.
 * The call does not wait for a hung fencer. NULL is allowed. */
void kmr_fencewatch_stop(struct kmr_fencewatch *watch);

#endif
