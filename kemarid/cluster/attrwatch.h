/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_ATTRWATCH_H
#define KMR_CLUSTER_ATTRWATCH_H

/*
 * Pacemaker's attribute manager forgets this node's transient attributes when
 * it is restarted (by pacemakerd, or with the whole cluster): somebody has to
 * notice. Watches the process; no other program's library is needed for that.
 */

#define KMR_ATTRWATCH_NAME "pacemaker-attrd" /* comm: 15 characters */
#define KMR_ATTRWATCH_POLL_MS \
    2000u /* between looks for one that is not there */
/* The same, just after one has ended: without a promotion score, Pacemaker may
 * well demote a primary. */
#define KMR_ATTRWATCH_FAST_POLL_MS 100u
#define KMR_ATTRWATCH_FAST_POLLS 100u
/* Until the new one takes values, and has those of its peers. */
#define KMR_ATTRWATCH_SETTLE_MS 200u
#define KMR_ATTRWATCH_REPEAT_MS 3000u

struct kmr_attrwatch;

/* `restarted` is called twice for each new process, since the first call may be
 * too early. `name`: NULL, or another program for tests. */
struct kmr_attrwatch *kmr_attrwatch_start(const char *name,
                                          void (*restarted)(void *user),
                                          void *user);
void kmr_attrwatch_stop(struct kmr_attrwatch *watch); /* NULL is allowed */

#endif
