/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_FENCEWATCH_H
#define KMR_CLUSTER_FENCEWATCH_H

/*
 * Fencing confirmations from Pacemaker's fencer, by subscription.
 *
 * A thread of its own talks to the fencer (libstonithd blocks), and posts
 * into the loop. When the fencer goes away it connects again with back-off;
 * after each (re)connection the fencer's history is read, so that what was
 * confirmed meanwhile is not lost. The same completion is reported once only,
 * with whatever it came first (key: target, action, completion time).
 *
 * What counts: an action `reboot` or `off` that ended well. `on`, `unfence`,
 * `monitor` and failures don't count. It is Pacemaker's word that the whole
 * topology level succeeded; the fencer names no device, so whether power or
 * only a fabric was cut is the operator's knowledge: `power` is false when a
 * device that kemari.conf lists as fabric (`fabric_devices`) *could* have
 * fenced this target. A level of fence_kemari counts as power: it succeeds only
 * when the QEMUs' end was confirmed by their own kemarid, nothing can start
 * there any more, and the node is gone (docs/design/node-fencing.md).
 *
 * Which boot of the node was it (R3, R4: the node's *incarnation* was fenced)?
 * The fencer knows node names and wall-clock times only. So core/group.c notes
 * which boot was there when a fencing began (`begins`), and counts the
 * confirmation for that one. Where the beginning was not heard:
 *   (a) it was over within milliseconds: of the boot that is there; or
 *   (b) it was under way when we connected (`earlier`): of a boot before all
 *       that was heard; or
 *   (c) all of it happened while we were not connected, and it is read from
 *       history (`history` true): it counts only when `completed_us` is later
 *       than the time at which this node saw that boot leave, and no other
 *       fencing can have begun before it.
 * A notification arrives 5 to 7 ms after the completion (measured).
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_FENCEWATCH_HISTORY_MAX 256 /* completions remembered */

struct kmr_fencewatch;

struct kmr_fence_event {
    char target[256];      /* node name */
    char action[16];       /* "reboot", "off" */
    bool ok;               /* false: it failed (for the log) */
    bool power;            /* ok, and no fabric-only device took part */
    bool history;          /* read after a (re)connection, may be old */
    uint64_t completed_us; /* wall clock, us since 1970, of its end; for a
                            * notification: of its arrival */
};

struct kmr_fencewatch_ops {
    void (*connected)(bool up, const char *reason, void *user);
    void (*fenced)(const struct kmr_fence_event *event, void *user);
    /* Fencing (`reboot` or `off`) of this node begins; `earlier`: or it began
     * before we could hear of it. Not told if it is over within milliseconds.
     * May be NULL. */
    void (*begins)(const char *target, bool earlier, void *user);
};

/*
 * One watch at a time in a process (it runs GLib's default context).
 * `fabric`: the devices that don't cut power, with spaces or commas between
 * them. Returns at once: 0 or -errno.
 */
int kmr_fencewatch_start(const char *fabric,
                         const struct kmr_fencewatch_ops *ops, void *user,
                         struct kmr_fencewatch **ret_watch);

/* Ends it without a callback; never waits for a hung fencer. NULL allowed. */
void kmr_fencewatch_stop(struct kmr_fencewatch *watch);

#endif
