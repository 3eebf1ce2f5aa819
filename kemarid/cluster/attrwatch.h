/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_ATTRWATCH_H
#define KMR_CLUSTER_ATTRWATCH_H

/*
 * Detects restarts of pacemaker-attrd, which loses this node's transient
 * attributes each time. The process is found in /proc and watched through a
 * pidfd, so no Pacemaker library is needed.
 */

#define KMR_ATTRWATCH_NAME "pacemaker-attrd" /* as in /proc/PID/comm */
/* /proc is scanned at this interval while the process is not running. */
#define KMR_ATTRWATCH_POLL_MS 2000u
/* The first scans after an exit are faster, because Pacemaker may demote a
 * primary that has no promotion score. */
#define KMR_ATTRWATCH_FAST_POLL_MS 100u
#define KMR_ATTRWATCH_FAST_POLLS 100u
/* A new process needs time to accept updates and to synchronize with its peers.
 * These are the delays before the first and the second callback. */
#define KMR_ATTRWATCH_SETTLE_MS 200u
#define KMR_ATTRWATCH_REPEAT_MS 3000u

struct kmr_attrwatch;

/* Starts watching. `restarted` is called twice for each restart, because the
 * first call may be too early. `name` is NULL except in tests. */
struct kmr_attrwatch *kmr_attrwatch_start(const char *name,
                                          void (*restarted)(void *user),
                                          void *user);

/* Stops and frees the watch. NULL is allowed. */
void kmr_attrwatch_stop(struct kmr_attrwatch *watch);

#endif
